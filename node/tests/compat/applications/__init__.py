"""Tests that ClickHouse, HBase and Kafka keep working after a migration from ZooKeeper."""
