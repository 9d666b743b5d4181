"""Measurements for the documentation: a cluster's lifecycle and the operator's resource usage."""
