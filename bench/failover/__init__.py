"""Benchmarks of how long clients are interrupted when a member of a three-node ensemble fails.

`make failover` compares the loss of a leader in RaftKeeper and ZooKeeper, and writes docs/internals/failover.md.
`make bench-availability` runs the `availability` package, and writes docs/internals/availability-budget.md.
"""
