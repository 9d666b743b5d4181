"""Fault injection against real node processes. `python -m harness.faults --help` lists the available tests."""
