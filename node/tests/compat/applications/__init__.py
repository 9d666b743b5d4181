"""ClickHouse, HBase and Kafka before and after a migration from ZooKeeper."""
