"""Runs kazoo's own test suite against ZooKeeper and RaftKeeper."""
