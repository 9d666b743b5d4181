"""Reporting of each reconcile through the status, conditions, events and metrics."""
