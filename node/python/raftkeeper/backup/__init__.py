"""Backup, restore and inspection of data directories.

This package is independent of `migration`.
"""
