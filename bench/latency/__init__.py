"""Compares the latency and CPU cost of RaftKeeper and ZooKeeper under realistic workloads."""
