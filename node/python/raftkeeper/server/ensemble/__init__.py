"""Cluster-level behavior: bootstrap, leadership, membership changes and consistency checks.

Except for `bootstrap` and `operations`, these modules are synchronous and get their network, clock
and randomness through `write_path.interfaces`, so the simulator runs the same code.
"""
