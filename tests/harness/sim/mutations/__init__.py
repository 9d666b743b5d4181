"""Injected bugs that the checkers must detect."""
