"""Benchmarks of how long clients are interrupted when a member of a three-node ensemble fails.

`make bench NAME=failover` compares the loss of a leader in RaftKeeper and ZooKeeper.
`make bench NAME=availability` runs the `availability` package. Both print a table, and save their raw data.
"""
