"""Which feature levels the releases of the model support, and which of them can work together."""

from collections.abc import Iterable

LEVELS = {"next": 2, "far": 4}
"""By the beginning of a revision's name; all others have the first level."""


def level_of(revision: str) -> int:
    """The feature level of a revision's nodes."""
    return next((level for name, level in LEVELS.items() if revision.startswith(name)), 1)


def key_matches(revision: str, used: int) -> bool:
    """Whether its nodes can work where this level is in use. 0 means that no level is in use yet."""
    return not used or used <= level_of(revision) <= used + 1


def can_meet(revisions: Iterable[str]) -> bool:
    """Nodes refuse connections if their levels differ by more than one."""
    levels = {level_of(revision) for revision in revisions}
    return max(levels) - min(levels) <= 1


def fitting(used: int, number: int) -> str:
    """A new revision whose nodes can work with this level."""
    name = next((name for name, level in LEVELS.items() if level == used), "v")
    return f"{name}{number}"
