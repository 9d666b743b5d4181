"""Faults that the simulator injects."""
