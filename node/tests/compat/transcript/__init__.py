"""Differential tests that send the same scripted requests to ZooKeeper and RaftKeeper and compare the responses."""
