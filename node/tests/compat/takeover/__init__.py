"""Takeovers of real ZooKeeper ensembles. `test_guide.py` runs docs/migrating/takeover.md on simulated servers."""
