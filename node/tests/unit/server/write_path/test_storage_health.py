"""Tests that a hung disk is detected, and that a slow disk is not mistaken for a hung one."""

from collections.abc import Callable
from dataclasses import dataclass

import pytest

from raftkeeper.server.interfaces import LeaseGrant
from raftkeeper.server.settings.ensemble_settings import EnsembleSettings
from raftkeeper.server.write_path.storage_health import StorageHealth


@dataclass
class Log:
    """A fake Raft core that has only the log indexes."""

    applied_index: int
    persisted_index: int
    commit_index: int
    last_index: int


def test_hung_disk_handling_escalates_over_time() -> None:
    """Without a buffer, leadership moves after 4 s, clients after 5 s, and liveness fails after 30 s."""
    health, states = StorageHealth(EnsembleSettings()), []
    for _ in range(121):
        health.on_grant(LeaseGrant(b"", 2, log_stalled=False))
        health.sample(Log(1, 1, 1, 2), write=7)
        states.append(sum(map(bool, (health.why_not_lead, health.behind, health.why_restart))))
    assert [states.index(count) for count in (1, 2, 3)] == [16, 20, 120]
    health.sample(Log(2, 2, 2, 2), write=8)
    assert not any((health.why_not_lead, health.stalled, health.why_restart))


def test_hung_disk_fails_liveness_only_if_the_leader_is_healthy() -> None:
    """A member with a hung disk fails its liveness probe only if the leader's disk is known to work.

    The test covers two cases in which this is not known: the leader reports that its own log is stalled, or the
    leader has stopped granting leases.
    """
    for has_leader in (True, False):
        health = StorageHealth(EnsembleSettings())
        health.on_grant(LeaseGrant(b"", 2, log_stalled=False))
        for _ in range(200):
            if has_leader:
                health.on_grant(LeaseGrant(b"", 2, log_stalled=True))
            health.sample(Log(1, 1, 2, 3), write=7)
            assert not health.why_restart
        assert health.behind


def test_slow_disk_is_not_reported_as_hung() -> None:
    """Each write takes 2 s on every member, and the member under test lags behind the others but keeps progressing."""
    health = StorageHealth(EnsembleSettings())
    for done in range(10):
        for _ in range(8):
            health.sample(Log(done, done, done + bool(done), done + 2), write=done)
            assert not any((health.why_not_lead, health.stalled, health.disk_fault))


def test_lost_quorum_is_not_reported_as_a_storage_stall() -> None:
    """Sessions are still extended. Nothing is reported either while a new leader commits the pending entry."""
    health = StorageHealth(EnsembleSettings())
    for has_leader in [True] * 30:
        health.sample(Log(1, 1, 1, 1), write=None, has_leader=has_leader)
    for has_leader in [True] * 4 + [False] * 40 + [True] * 4:
        health.sample(Log(1, 2, 1, 2), write=None, has_leader=has_leader)
        assert not health.reported
    assert health.halted
    for _ in range(20):
        health.sample(Log(1, 2, 1, 2), write=None, has_leader=True)
    assert "check the disks of all voters" in health.reported


@pytest.mark.parametrize(
    "replaced",
    [
        pytest.param(Log(12, 12, 12, 13), id="by fewer entries"),
        pytest.param(Log(12, 12, 12, 114), id="by more entries"),
        pytest.param(Log(12, 13, 114, 114), id="by committed entries"),
    ],
)
def test_disk_is_not_blamed_for_the_age_of_replaced_entries(replaced: Log) -> None:
    """A partitioned member has stored two entries that never commit. It returns, and overwrites them."""
    health = StorageHealth(EnsembleSettings())
    for _ in range(50):
        health.sample(Log(12, 14, 12, 14), write=None, has_leader=False)
    for _ in range(3):
        health.sample(replaced, write=7)
        assert (health.is_disk_late, health.reported_count) == (False, 0)
    for _ in range(18):  # the write hangs after all
        health.sample(replaced, write=7)
    assert (health.is_disk_late, health.reported_count) == (True, 1)


def test_wait_for_a_catch_up_blames_no_disk_until_the_quorum_has_had_time_to_commit() -> None:
    health = StorageHealth(EnsembleSettings())
    for may_await_member in [True] * 40 + [False] * 19:
        health.sample(Log(1, 2, 1, 2), write=None, may_await_member=may_await_member)
    assert (health.awaits_quorum, health.reported_count) == (True, 0)
    health.sample(Log(1, 2, 1, 2), write=None)
    assert health.reported


def test_hung_write_is_reported_even_without_a_leader() -> None:
    health = StorageHealth(EnsembleSettings())
    for _ in range(21):
        health.sample(Log(1, 1, 1, 2), write=7, has_leader=False)
    assert health.reported


def test_hung_write_is_reported_even_if_no_entry_waits_for_it() -> None:
    health = StorageHealth(EnsembleSettings())
    for _ in range(21):
        assert not health.reported
        health.sample(Log(1, 1, 1, 1), write=7)
    assert health.reported_count == 1


def seconds_until_each_condition(health: StorageHealth, persisted: int) -> list[float]:
    """Hang one write while entries are applied from memory, and return when each condition begins."""
    seen = []
    for index in range(persisted + 1, persisted + 130):
        health.on_grant(LeaseGrant(b"", index, log_stalled=False))
        health.sample(Log(index, persisted, index, index), write=persisted)
        seen.append((health.reported, health.why_not_lead, health.behind, health.why_restart))
    return [condition.count("") / 4 for condition in zip(*seen, strict=True)]


def test_buffering_is_reported_at_once_and_ends_after_thirty_seconds() -> None:
    health = StorageHealth(EnsembleSettings())
    assert seconds_until_each_condition(health, persisted=1) == [1, 4, 30, 30]
    assert not health.halted


def test_one_stall_does_not_excuse_the_next() -> None:
    health = StorageHealth(EnsembleSettings())
    first = seconds_until_each_condition(health, persisted=1)
    for index in (200, 201):
        health.sample(Log(index, index, index, index), write=None)
        assert not health.reported
    assert seconds_until_each_condition(health, persisted=201) == first


def test_disk_that_falls_ever_further_behind_is_treated_like_a_hung_one() -> None:
    health = StorageHealth(EnsembleSettings())
    for index in range(250):
        health.sample(Log(index, index // 2, index, index), write=index)
        assert bool(health.why_not_lead) == (index > 40)
    assert "stored entries only up to 124" in health.behind


def test_disk_is_not_blamed_for_entries_that_have_not_arrived() -> None:
    health = StorageHealth(EnsembleSettings())
    health.on_grant(LeaseGrant(b"", 9, log_stalled=False))
    for _ in range(30):
        health.sample(Log(1, 1, 1, 1), write=None)
        assert not health.disk_fault


@pytest.mark.parametrize(
    "log_at",
    [
        pytest.param(lambda n: Log(n, 900, 900, 900), id="replaying"),
        pytest.param(lambda _: Log(1, 900, 900, 900), id="applying one large entry"),
        pytest.param(lambda _: Log(1, 5, 1, 5), id="fetching a snapshot"),
        pytest.param(lambda n: Log(n, n, n, n), id="fetching entries"),
    ],
)
def test_member_that_catches_up_is_behind_but_reports_no_stall(
    log_at: Callable[[int], Log],
) -> None:
    health = StorageHealth(EnsembleSettings())
    for sample in range(200):
        health.on_grant(LeaseGrant(b"", 900, log_stalled=False))
        health.sample(log_at(sample), write=None)
    assert health.behind
    assert health.reported_count == 0


def test_disks_that_are_seconds_behind_but_advance_are_late_and_not_stalled() -> None:
    health = StorageHealth(EnsembleSettings())
    for sample in range(200):
        health.sample(Log(sample, sample, sample, sample + 50), write=sample)
    assert (health.is_disk_late, health.reported_count) == (True, 0)


def test_writes_flow_unless_an_entry_waits_here_or_on_the_leader() -> None:
    health, flowing = StorageHealth(EnsembleSettings()), []
    for log, is_leader_stalled in [
        (Log(1, 1, 1, 2), False),
        (Log(1, 1, 1, 2), False),
        (Log(2, 2, 2, 2), False),
        (Log(2, 2, 2, 2), False),
        (Log(2, 2, 2, 2), True),
    ]:
        health.on_grant(LeaseGrant(b"", 1, log_stalled=is_leader_stalled))
        health.sample(log, write=None)
        flowing.append(health.is_flowing(log))
    assert flowing == [True, False, True, True, False]
