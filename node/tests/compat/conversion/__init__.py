"""Round-trip conversion tests with data from real ZooKeeper servers."""
