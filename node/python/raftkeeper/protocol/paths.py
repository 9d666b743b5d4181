"""Operations on absolute znode paths."""

from collections.abc import Iterator


def child_path(parent: str, name: str) -> str:
    return f"{parent.rstrip('/')}/{name}"


def parent_of(path: str) -> str:
    """Return the parent's path. The root is its own parent."""
    return path.rpartition("/")[0] or "/"


def ancestors_of(path: str) -> Iterator[str]:
    """Yield the paths of a znode's ancestors, from its parent up to the root."""
    while path != "/":
        path = parent_of(path)
        yield path


def describe_missing_parent(path: str) -> str:
    """Explain why creating `path` failed with NONODE. That code refers to the parent, although it names `path`."""
    return f"its parent {parent_of(path)} does not exist"


def is_within(path: str, root: str) -> bool:
    """Return whether `path` is `root` or one of its descendants."""
    return f"{path}/".startswith(f"{root.rstrip('/')}/")


def has_sequence_number(path: str) -> bool:
    """Return whether a path ends like that of a sequential znode."""
    return len(path) > 10 and path[-10:].isdecimal()
