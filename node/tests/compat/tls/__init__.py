"""TLS tests with third-party clients: kazoo and ZooKeeper's C client."""
