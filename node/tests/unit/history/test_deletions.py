"""Tests that individual znode deletes are grouped into recursive deletions."""

import pytest

from raftkeeper.history import Actor, Change
from raftkeeper.history.deletions import DELETIONS_MAX, PAUSE_MS_MAX, RETRY_MS_MAX, DeletionFinder
from raftkeeper.history.model import Cause, Operation


class Changes:
    """A test helper that feeds changes to a `DeletionFinder`, with consecutive zxids starting at 1."""

    def __init__(self) -> None:
        self.now_ms = self._zxid = 0
        self.finder = DeletionFinder()

    def add(
        self,
        *paths: str,
        operation: Operation = "delete",
        session: int = 1,
        ephemeral: bool = False,
        user: str = "",
        cause: Cause = "request",
    ) -> None:
        for path in paths:
            self._zxid += 1
            actor = Actor(session, "", (f"digest:{user}",) if user else ())
            self.finder.add(
                Change(
                    self.now_ms,
                    self._zxid,
                    operation,
                    path,
                    cause,
                    ephemeral,
                    actor,
                    self._zxid - 1,
                )
            )

    def deletions(self) -> list[tuple[str, bool, int, int]]:
        """Return a tuple for each deletion: (path, whether the root was deleted, znode count, zxid to restore)."""
        found = self.found = [group.summarize() for group in self.finder.finish()]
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


def jobs(first: int, last: int) -> list[str]:
    return [f"/app/jobs/job-{number:010}" for number in range(first, last)]


def test_deletes_separated_by_a_long_pause_are_reported_separately() -> None:
    changes = Changes()
    changes.add("/app/first")
    changes.now_ms += RETRY_MS_MAX + 1
    changes.add("/app/second")
    changes.add("/app", operation="set")
    changes.add("/app/third", "/app")
    assert changes.deletions() == [("/app", True, 3, 1), ("/app/first", True, 1, 0)]
    assert changes.found[0].guess == ""


@pytest.mark.parametrize(("session", "user"), [(1, ""), (2, ""), (2, "deploy")])
def test_delete_that_the_same_client_finishes_later_is_joined_as_a_guess(
    session: int, user: str
) -> None:
    changes = Changes()
    changes.add("/app/a/1", "/app/a", "/app/b/1", user=user)
    changes.now_ms += PAUSE_MS_MAX + 1
    changes.add("/app/b/2", "/app/b", "/app", session=session, user=user)
    assert changes.deletions() == [("/app", True, 6, 0)]
    assert "joins deletes" in changes.found[0].guess


@pytest.mark.parametrize(
    ("finished", "worker", "deleter"),
    [
        (jobs(0, 2), "", ""),
        (["/app/jobs/a", "/app/jobs/b"], "", ""),
        (jobs(0, 10), "app", "app"),
        (["/app/jobs/a", "/app/jobs/b"], "worker", "intern"),
    ],
)
def test_finished_jobs_under_a_deleted_root_are_not_joined(
    finished: list[str], worker: str, deleter: str
) -> None:
    changes = Changes()
    changes.add(*finished, session=2, user=worker)
    changes.add("/app/jobs", "/app", user=deleter)
    total = len(finished)
    assert changes.deletions() == [("/app", True, 2, total), ("/app/jobs", False, total, 0)]
    assert f"excludes {total} znodes" in changes.found[0].guess


def test_container_that_the_leader_removes_does_not_split_a_recursive_delete() -> None:
    changes = Changes()
    changes.add("/app/box/1", "/app/box/2")
    changes.add("/app/box", session=0, cause="cleanup")
    changes.add("/app")
    assert changes.deletions() == [("/app", True, 3, 0)]


def test_few_siblings_are_listed_separately_and_many_together() -> None:
    changes = Changes()
    changes.add("/a/1", "/a", "/b/1", "/b")
    for number in range(20):
        changes.add(f"/tenants/{number}/config", f"/tenants/{number}", session=2)
    assert changes.deletions() == [
        ("/b", True, 2, 2),
        ("/a", True, 2, 0),
        ("/tenants", False, 40, 4),
    ]


def test_deletes_of_an_anonymous_application_are_not_joined_with_an_accident() -> None:
    changes = Changes()
    changes.add("/app/a", "/app/b", "/app/c", operation="create", session=2)
    changes.add("/app/a", session=2)
    changes.add("/app/b", "/app/c", "/app")
    assert changes.deletions() == [("/app", True, 3, 4), ("/app/a", True, 1, 3)]


@pytest.mark.parametrize("cut", range(4, 10))
@pytest.mark.parametrize("order", ["depth first", "by level"])
def test_anonymous_delete_is_joined_wherever_it_was_interrupted(order: str, cut: int) -> None:
    paths = ["/app/a/1", "/app/a/2", "/app/a", "/app/b/1", "/app/b/2", "/app/b"]
    paths += [*jobs(0, 2), "/app/jobs", "/app"]
    if order == "by level":
        paths.sort(key=lambda path: -path.count("/"))
    changes = Changes()
    changes.add(*paths[:cut])
    changes.add(*paths[cut:], session=2)
    assert changes.deletions() == [("/app", True, 10, 0)]


def test_znode_that_the_deleting_session_recreates_does_not_split_its_delete() -> None:
    changes = Changes()
    changes.add("/app/a/1", "/app/a/2", "/app/a")
    changes.add("/app/heartbeat", operation="create")
    changes.add("/app/heartbeat", "/app")
    assert changes.deletions() == [("/app", True, 5, 0)]


def test_delete_before_the_session_went_on_building_the_subtree_is_not_joined() -> None:
    changes = Changes()
    changes.add("/app/obsolete")
    changes.add("/app/config/new", operation="create")
    changes.add("/app/config/new", "/app/config", "/app")
    assert changes.deletions() == [("/app", True, 3, 2), ("/app/obsolete", True, 1, 0)]


def test_queue_that_its_own_consumer_deletes_is_a_guess() -> None:
    changes = Changes()
    for job in jobs(0, 5):
        changes.add(job, operation="create", session=2)
        changes.add(job)
    changes.add("/app/jobs")
    changes.deletions()
    assert "may include finished work" in changes.found[0].guess


def test_consumers_of_jobs_with_children_do_not_hide_an_accident() -> None:
    changes = Changes()
    changes.add("/app/settings")
    for session in range(2, 50):
        changes.add(f"/app/jobs/{session}/input", f"/app/jobs/{session}", session=session)
    assert ("/app/settings", True, 1, 0) in changes.deletions()


def test_consumers_do_not_hide_a_smaller_accident() -> None:
    changes = Changes()
    changes.add("/app/config/a", "/app/config", "/settings")
    for session in range(2, 100):
        changes.add(*jobs(10 * session, 10 * session + 10), session=session)
    found = changes.deletions()
    assert found[:2] == [("/app/config", True, 2, 0), ("/settings", True, 1, 2)]
    assert (len(found), changes.finder.total) == (DELETIONS_MAX, 100)
