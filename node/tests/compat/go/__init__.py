"""Tests with the Go ZooKeeper client."""
