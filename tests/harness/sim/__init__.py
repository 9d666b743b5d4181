"""Deterministic simulator for Raft cores and complete nodes. Run it with `python -m harness.sim`."""
