"""The load generator behind `raftkeeper bench`. It works with any ZooKeeper-compatible server."""
