"""Compares the latency and CPU cost of RaftKeeper and ZooKeeper under the loads that users run."""
