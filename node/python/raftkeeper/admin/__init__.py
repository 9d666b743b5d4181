"""Monitoring endpoints (four-letter commands, metrics, health checks) and the admin API.

Apart from `reconfig`, no ZooKeeper client request is handled in this package.
"""
