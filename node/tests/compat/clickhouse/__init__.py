"""Tests that run ClickHouse's replicated tables against the server under test."""
