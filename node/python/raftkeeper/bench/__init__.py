"""The load generator behind `raftkeeper bench`. It works with any ZooKeeper-compatible server.

`runs` is the entry point. It opens sessions, prepares and deletes the subtree, and collects the results from the
threads of `node/crates/load`. A run changes only znodes that it created, and uses only operations of ZooKeeper 3.9.
"""
