"""The operator process: startup, kopf integration, leader election, health checks and reconcile triggers."""
