"""Runs docs/migrating/takeover.md on simulated servers."""
