"""Backup, restore and inspection of data directories.

This package creates, stores, verifies and restores backups. It is independent of `migration`.
"""
