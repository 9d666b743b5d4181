"""Clients for the Kubernetes API server and the members' admin API."""
