"""Tests that individual znode deletes are grouped into recursive deletions."""

import time

import pytest

from raftkeeper.history.deletions import DELETIONS_MAX, LESSER_MAX, RETRY_MS_MAX, DeletionFinder
from raftkeeper.history.model import Actor, Cause, Change, Operation
from raftkeeper.history.starts import PAUSE_MS_MAX, RUNS_MAX, STARTS_MAX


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

    def multi(self, *paths: str) -> None:
        zxid = self._zxid
        for path in paths:
            self._zxid = zxid
            self.add(path, cause="multi")

    def deletions(self) -> list[tuple[str, bool, int, int]]:
        """Return for each deletion: its path, whether that was deleted, and the size and zxid of its earliest start."""
        self.found = [group.summarize(lambda _: False) for group in self.finder.finish()]
        return [
            (one.path, one.includes_root, one.starts[-1].znodes, one.starts[-1].restore_zxid)
            for one in self.found
        ]

    def starts(self) -> list[int]:
        """Return the zxid of each start of the first deletion, the latest first."""
        self.deletions()
        return [start.restore_zxid for start in self.found[0].starts]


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


def test_earlier_deletes_of_the_session_are_a_start_however_long_ago() -> None:
    changes = Changes()
    changes.add("/app/first")
    changes.now_ms += 10 * RETRY_MS_MAX
    changes.add("/app/second")
    changes.add("/app", operation="set")
    changes.add("/app/third", "/app")
    assert changes.starts() == [1, 0]
    assert [one.znodes for one in changes.found[0].starts] == [3, 4]


def test_deletes_of_an_earlier_session_are_reported_separately_after_a_long_pause() -> None:
    changes = Changes()
    changes.add("/app/first")
    changes.now_ms += RETRY_MS_MAX + 1
    changes.add("/app/second", "/app", session=2)
    assert changes.deletions() == [("/app", True, 2, 1), ("/app/first", True, 1, 0)]
    assert changes.found[0].guess == ""


@pytest.mark.parametrize("rest", [[], ["/app/jobs", "/app"]])
def test_delete_of_a_queue_that_pauses_is_offered_whole(rest: list[str]) -> None:
    changes = Changes()
    changes.add(*jobs(0, 15))
    changes.now_ms += PAUSE_MS_MAX + 1
    changes.add(*jobs(15, 20), *rest)
    assert changes.starts() == [15, 0]
    assert [one.starts[-1].znodes for one in changes.found] == [20 + len(rest)]


@pytest.mark.parametrize(
    ("paths", "root"),
    [
        (["/app/a/1", "/app/a", "/app/b/1", "/app/b"], "/app"),
        (["/app/heartbeat", *jobs(0, 50), "/app/settings/s/value", "/app/settings/s"], "/app"),
        (["/a/x", "/b/y"], "/"),
    ],
)
def test_transaction_is_never_split(paths: list[str], root: str) -> None:
    changes = Changes()
    changes.multi(*paths)
    assert changes.deletions() == [(root, False, len(paths), 0)]
    assert len(changes.found[0].starts) == 1


@pytest.mark.parametrize("fragments_max", [3, 1000])
def test_transactions_that_share_no_parent_are_one_deletion(
    fragments_max: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("raftkeeper.history.deletions.FRAGMENTS_MAX", fragments_max)
    changes = Changes()
    for parents in (["a/1", "a/2"], ["a/3", "b", "c"], ["d", "e"], ["f"]):
        changes.multi(*(f"/app/{parent}/job" for parent in parents))
    assert changes.deletions() == [("/app", False, 8, 0)]
    assert changes.starts() == [0]


def test_scattered_transaction_before_a_pause_is_a_start_of_its_own() -> None:
    changes = Changes()
    changes.multi("/app/a/job", "/app/b/job")
    changes.now_ms += PAUSE_MS_MAX + 1
    changes.multi("/app/c/job", "/app/d/job")
    assert changes.starts() == [1, 0]


@pytest.mark.parametrize(("session", "user"), [(1, ""), (2, ""), (2, "deploy")])
def test_delete_that_the_same_client_finishes_later_is_offered_with_both_starts(
    session: int, user: str
) -> None:
    changes = Changes()
    changes.add("/app/a/1", "/app/a", "/app/b/1", user=user)
    changes.now_ms += PAUSE_MS_MAX + 1
    changes.add("/app/b/2", "/app/b", "/app", session=session, user=user)
    assert changes.deletions() == [("/app", True, 6, 0)]
    assert [(one.restore_zxid, one.znodes) for one in changes.found[0].starts] == [(3, 3), (0, 6)]


@pytest.mark.parametrize("session", [1, 2])
@pytest.mark.parametrize("earlier", [["/app/old"], ["/app/x", "/app/y"], ["/app/x/1", "/app/x"]])
def test_siblings_that_were_deleted_by_hand_are_a_start_of_their_own(
    earlier: list[str], session: int
) -> None:
    changes = Changes()
    changes.add(*earlier)
    changes.now_ms += PAUSE_MS_MAX + 1
    changes.add("/app/db", "/app", session=session)
    assert changes.starts() == [len(earlier), 0]


@pytest.mark.parametrize(
    ("earlier", "creator", "finisher", "starts"),
    [
        (["/app/db"], 2, 1, [2, 0]),
        (["/app/a", "/app/db"], 2, 3, [3, 0]),
        (["/app/db"], 2, 3, [2, 0]),
        (["/app/a", "/app/db"], 1, 1, [3, 0]),
    ],
    ids=["during the delete", "before it is run again", "by separate commands", "by the deleter"],
)
def test_recreated_znode_gives_two_starts(
    earlier: list[str], creator: int, finisher: int, starts: list[int]
) -> None:
    changes = Changes()
    changes.add(*earlier)
    changes.add("/app/db", operation="create", session=creator)
    changes.add("/app/db", "/app", session=finisher)
    assert changes.starts() == starts
    assert len(changes.found) == 1


def test_recreation_elsewhere_gives_no_second_start() -> None:
    changes = Changes()
    changes.add("/other", "/app/db", session=2, user="app")
    changes.add("/app/a")
    changes.add("/other", "/app/db", operation="create", session=2, user="app")
    changes.add("/app/db", "/app")
    assert changes.deletions()[0] == ("/app", True, 3, 2)
    assert len(changes.found[0].starts) == 1


def test_script_with_a_session_for_each_delete_is_offered_whole() -> None:
    changes = Changes()
    for session in range(1, 3 * RUNS_MAX):
        changes.add(f"/app/{session}", session=session, user="script")
    changes.add("/app", session=3 * RUNS_MAX, user="script")
    assert changes.deletions() == [("/app", True, 3 * RUNS_MAX, 0)]
    assert len(changes.found[0].starts) == STARTS_MAX


@pytest.mark.parametrize(
    ("finished", "worker", "deleter"),
    [
        (jobs(0, 2), "worker", ""),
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


@pytest.mark.parametrize(("finished", "user"), [(jobs(0, 2), ""), (jobs(0, 10), "app")])
def test_jobs_that_the_same_client_may_have_finished_return_only_by_choice(
    finished: list[str], user: str
) -> None:
    changes = Changes()
    changes.add(*finished, session=2, user=user)
    changes.add("/app/jobs", "/app", user=user)
    assert changes.starts() == [len(finished), 0]


def test_excluded_znodes_include_those_that_an_excluded_subtree_excludes() -> None:
    changes = Changes()
    changes.add("/app/a/1", "/app/a/2", session=2, user="ann")
    changes.add("/app/a/3", "/app/a", session=3, user="bob")
    changes.add("/app/b", "/app", user="eve")
    assert changes.deletions()[0][:3] == ("/app", True, 2)
    assert "excludes 4 znodes" in changes.found[0].guess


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


def test_delete_before_the_session_went_on_building_the_subtree_is_another_start() -> None:
    changes = Changes()
    changes.add("/app/obsolete")
    changes.add("/app/config/new", operation="create")
    changes.add("/app/config/new", "/app/config", "/app")
    assert changes.starts() == [2, 0]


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
    assert (len(found), changes.finder.total) == (2 + LESSER_MAX["routine"], 100)


def test_single_znodes_do_not_displace_subtrees() -> None:
    changes = Changes()
    for session in range(1, DELETIONS_MAX + 1):
        changes.add(f"/tree{session}/child", f"/tree{session}", session=session)
        changes.add(f"/other{session}/leaf", session=session + 100)
    found = [path for path, *_ in changes.deletions()]
    assert found[:DELETIONS_MAX] == [f"/tree{n}" for n in range(DELETIONS_MAX, 0, -1)]
    assert len(found) == DELETIONS_MAX + LESSER_MAX["znodes"]


@pytest.mark.parametrize("children", [0, 1])
def test_newest_deletions_are_listed_beside_older_and_larger_ones(children: int) -> None:
    changes = Changes()
    changes.add(*(f"/large/{number}" for number in range(100)), "/large")
    for session in range(2, 50):
        changes.add(f"/old{session}/app/a", f"/old{session}/app/b", session=session)
        changes.add(*[f"/old{session}/app"] * children, session=session)
    for session in range(50, 80):
        changes.add(*[f"/new{session}/child"] * children, f"/new{session}", session=session)
    listed = {path for path, *_ in changes.deletions()}
    assert listed >= {"/large", "/new77", "/new78", "/new79"}


def test_latest_start_counts_no_znode_twice_after_many_recreations() -> None:
    changes = Changes()
    for _ in range(2 * RUNS_MAX):
        changes.add("/app/flag")
        changes.add("/app/flag", operation="create", session=2)
    changes.add("/app/flag", "/app")
    changes.deletions()
    assert changes.found[0].starts[0].znodes == 2


def test_cleanup_of_an_application_leaves_room_for_an_accident() -> None:
    changes = Changes()
    changes.add("/config/flag", session=2)
    for table in range(30):
        parts = [f"/clickhouse/{table}/parts/all_{n}_{n}_0" for n in range(12)]
        changes.add(*parts, operation="create")
        changes.now_ms += PAUSE_MS_MAX + 1
        changes.add(*parts[:8])
    found = changes.deletions()
    assert (found[0][0], len(found)) == ("/config/flag", 1 + LESSER_MAX["routine"])


def test_time_grows_with_the_length_of_paths_and_not_their_depth() -> None:
    changes = Changes()
    path = "/a" * 100_000  # Copying each prefix would take 10 GB for each change.
    started_s = time.process_time()
    for _ in range(3):
        changes.add(f"{path}/x")
        changes.add(f"{path}/y", operation="create")
    assert len(changes.deletions()) == 3
    assert time.process_time() - started_s < 5
