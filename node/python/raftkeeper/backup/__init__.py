"""Backup, restore and inspection of data directories."""
