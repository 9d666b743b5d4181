"""Monitoring endpoints (four-letter commands, metrics, health checks) and the admin API.

Nothing in this package runs on the path of a client request.
"""
