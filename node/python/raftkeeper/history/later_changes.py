"""Records what happened to the znodes of an earlier state afterward."""

from collections.abc import Container
from functools import lru_cache

from raftkeeper.history.model import Change
from raftkeeper.protocol.paths import parent_of


class LaterChanges:
    """The later changes that a restore must take into account. `EarlierTree` describes the fields."""

    def __init__(self, deleted: Container[str] = ()) -> None:
        """Pass as `deleted` the znodes of the earlier state whose first delete `add` will not see."""
        self.modified: set[str] = set()
        self.acls: dict[str, frozenset[bytes]] = {}
        self._deleted = deleted
        self._new: set[str] = set()
        """Live znodes that the earlier state lacks. They are ignored, so that a busy queue uses no memory."""

    def add(self, change: Change) -> None:
        path = change.path
        if change.operation == "create":
            if parent_of(path) not in self._new:
                self.modified.add(parent_of(path))
            existed = path in self.acls or path in self._deleted
            (self.modified if existed else self._new).add(path)
        elif path in self._new:
            if change.operation == "delete":
                self._new.remove(path)
        elif change.operation == "delete":
            self.acls[path] = _with_acl(self.acls.get(path, frozenset()), change.deleted_acl)
        else:
            self.modified.add(path)

    def forget(self, path: str) -> None:
        self.modified.discard(path)
        self._new.discard(path)
        self.acls.pop(path, None)


@lru_cache(maxsize=4096)
def _with_acl(acls: frozenset[bytes], acl: bytes) -> frozenset[bytes]:
    """Return a set that znodes with the same ACLs share. One set for each would be larger than the znode."""
    return acls | {acl}
