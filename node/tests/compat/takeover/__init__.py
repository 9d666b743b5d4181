"""Runs docs/migrating/takeover.md on three simulated servers."""
