"""A map from znode paths to values, which finds the values of a path's ancestors in linear time."""

from collections.abc import Iterator


class _Node[T]:
    __slots__ = ("children", "value")

    def __init__(self) -> None:
        self.children: dict[str, _Node[T]] = {}
        self.value: T | None = None

    @property
    def is_empty(self) -> bool:
        return self.value is None and not self.children


class PathMap[T]:
    """A trie of names. Looking up each ancestor in a dictionary would copy and hash every prefix of a deep path."""

    def __init__(self) -> None:
        self._root = _Node[T]()
        self._values: dict[str, T] = {}

    def __getitem__(self, path: str) -> T:
        return self._values[path]

    def get(self, path: str) -> T | None:
        return self._values.get(path)

    def add(self, path: str, value: T) -> T:
        """Set the value of a path, and return it."""
        node = self._root
        for name in _names(path):
            if (child := node.children.get(name)) is None:
                child = node.children[name] = _Node()
            node = child
        node.value = self._values[path] = value
        return value

    def pop(self, path: str) -> T | None:
        """Remove a path, and return its value if it had one."""
        if path not in self._values:
            return None
        names, nodes = _names(path), [self._root]
        for name in names:
            nodes.append(nodes[-1].children[name])
        nodes[-1].value = None
        while names and nodes.pop().is_empty:
            del nodes[-1].children[names.pop()]
        return self._values.pop(path)

    def above(self, path: str) -> Iterator[T]:
        """Yield the values of a path's ancestors, from the root down."""
        node = self._root
        for name in _names(path):
            if node.value is not None:
                yield node.value
            if (child := node.children.get(name)) is None:
                return
            node = child


def _names(path: str) -> list[str]:
    return [] if path == "/" else path.split("/")[1:]
