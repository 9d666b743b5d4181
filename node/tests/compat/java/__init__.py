"""Tests with Java clients: ZooKeeper's shell, Curator and Flink."""
