"""The operator process: wiring, kopf, leader election, health, metrics and reconcile triggers."""
