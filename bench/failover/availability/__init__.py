"""Measure how many upgrades and failures per year an ensemble can absorb at 99.999% availability."""
