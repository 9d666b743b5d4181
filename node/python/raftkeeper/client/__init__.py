"""Clients for the ZooKeeper protocol (wire codec and pipelined session), the admin API and health checks."""
