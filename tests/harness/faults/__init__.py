"""Fault injection against real node processes. Run `python -m harness.faults --help` for the schedules."""
