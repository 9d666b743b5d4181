"""Decisions for backups and their schedules, which are reconciled apart from the cluster."""
