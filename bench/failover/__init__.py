"""The failover benchmark: how long writes are unavailable after a three-node ensemble loses its leader.

`make failover` runs it for RaftKeeper and ZooKeeper, and writes docs/internals/failover.md.
"""
