"""Helpers that define the feature level of each modeled release and check which releases are compatible."""

from collections.abc import Iterable

LEVELS = {"next": 2, "far": 4}
"""Feature levels by revision name prefix. All other revisions have level 1."""


def level_of(revision: str) -> int:
    """Return the feature level that a revision supports."""
    return next((level for name, level in LEVELS.items() if revision.startswith(name)), 1)


def is_compatible(revision: str, used: int) -> bool:
    """Return whether a revision can run while feature level `used` is active. 0 means that no level is active yet."""
    return not used or used <= level_of(revision) <= used + 1


def can_interoperate(revisions: Iterable[str]) -> bool:
    """Return whether the revisions' feature levels differ by at most one."""
    levels = {level_of(revision) for revision in revisions}
    return max(levels) - min(levels) <= 1


def fitting(used: int, number: int) -> str:
    """Return the name of a new revision that supports feature level `used`."""
    name = next((name for name, level in LEVELS.items() if level == used), "v")
    return f"{name}{number}"
