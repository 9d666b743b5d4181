"""Tests that individual znode deletes are grouped into recursive deletions."""

from raftkeeper.history import Actor, Change
from raftkeeper.history.deletions import DELETIONS_MAX, PAUSE_MS_MAX, DeletionFinder
from raftkeeper.history.model import Operation


class Changes:
    """A test helper that feeds changes to a `DeletionFinder`, with consecutive zxids starting at 1."""

    def __init__(self) -> None:
        self.now_ms = self._zxid = 0
        self._finder = DeletionFinder()

    def add(
        self,
        *paths: str,
        operation: Operation = "delete",
        session: int = 1,
        ephemeral: bool = False,
    ) -> None:
        for path in paths:
            self._zxid += 1
            actor = Actor(session, "", ())
            self._finder.add(
                Change(self.now_ms, self._zxid, operation, path, "request", ephemeral, actor)
            )

    def deletions(self) -> list[tuple[str, bool, int, int]]:
        """Return a tuple for each deletion: (path, whether the root was deleted, znode count, zxid to restore)."""
        found = self._finder.finish()
        return [(one.path, one.includes_root, one.znodes, one.restore_zxid) for one in found]


def test_interleaved_writes_do_not_split_a_recursive_delete() -> None:
    changes = Changes()
    changes.add("/app/a/1", "/app/a/2")
    changes.add("/other", operation="create", session=2)
    changes.add("/app/lock", ephemeral=True)
    changes.add("/app/b/1", "/app/a", "/app/b", "/app")
    assert changes.deletions() == [("/app", True, 6, 0)]


def test_interrupted_recursive_delete_is_reported_under_its_topmost_parent() -> None:
    changes = Changes()
    changes.add("/app/a/1", "/app/a", "/app/b/c/1")
    assert changes.deletions() == [("/app", False, 3, 0)]


def test_deletes_separated_by_a_pause_or_another_write_are_reported_separately() -> None:
    changes = Changes()
    changes.add("/app/first")
    changes.now_ms += PAUSE_MS_MAX + 1
    changes.add("/app/second")
    changes.add("/app", operation="set")
    changes.add("/app/third", "/app")
    assert changes.deletions() == [
        ("/app", True, 2, 3),
        ("/app/second", True, 1, 1),
        ("/app/first", True, 1, 0),
    ]


def test_many_small_deletions_do_not_hide_a_large_one() -> None:
    changes = Changes()
    changes.add("/app/a", "/app")
    for session in range(2, 100):
        changes.add(f"/queue/{session}", session=session)
    found = changes.deletions()
    assert (len(found), found[0][0], found[-1]) == (
        DELETIONS_MAX,
        "/queue/99",
        ("/app", True, 2, 0),
    )
