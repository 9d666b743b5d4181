"""Tests that each read barrier completes exactly once, and that client barriers are retried."""

from tests.unit.server.ensemble.fakes import BatchEngine, FakeCore

from raftkeeper.raft import ReadGrant
from raftkeeper.server.basics import limits
from raftkeeper.server.write_path.barriers import Barriers


def make() -> tuple[Barriers, BatchEngine, FakeCore]:
    engine, core = BatchEngine(), FakeCore()
    return Barriers(engine, core), engine, core  # type: ignore[arg-type]


def test_client_read_barrier_completes_with_the_read_index() -> None:
    barriers, engine, core = make()
    core.follow(2, 1)
    engine.barriers = [1]
    barriers.start_for_clients()
    assert core.asked == [1]
    barriers.on_grants((ReadGrant(1, 40),))
    assert engine.passed == [(1, 40)]


def test_client_read_barrier_is_retried_when_a_leader_is_known() -> None:
    barriers, engine, core = make()
    engine.barriers = [1]
    barriers.start_for_clients()
    barriers.retry_failed()
    assert core.asked == []
    core.follow(2, 1)
    barriers.retry_failed()
    barriers.on_failed((1,))
    barriers.retry_failed()
    barriers.retry_failed()
    assert core.asked == [1, 1]


def test_failed_read_barrier_is_not_retried_after_a_later_one_succeeds() -> None:
    barriers, engine, core = make()
    core.follow(2, 1)
    engine.barriers = [1, 2]
    barriers.start_for_clients()
    barriers.start_for_clients()
    barriers.on_failed((1,))
    barriers.on_grants((ReadGrant(2, 40),))
    barriers.retry_failed()
    assert core.asked == [1, 2]


def test_internal_barrier_completes_only_when_its_index_is_applied() -> None:
    barriers, engine, core = make()
    core.follow(2, 1)
    results: list[bool] = []
    barriers.start(results.append)
    barriers.on_grants((ReadGrant(core.asked[0], 40),))
    engine.applied_index = 39
    barriers.pass_applied()
    assert results == []
    engine.applied_index = 40
    barriers.pass_applied()
    barriers.pass_applied()
    assert results == [True]


def test_failed_internal_barrier_is_not_retried() -> None:
    barriers, _, core = make()
    results: list[bool] = []
    barriers.start(results.append)
    assert results == [False]
    core.follow(2, 1)
    barriers.start(results.append)
    token = core.asked[0]
    barriers.on_failed((token,))
    barriers.on_grants((ReadGrant(token, 1),))
    barriers.pass_applied()
    assert results == [False, False]


def test_number_of_pending_internal_barriers_is_bounded() -> None:
    barriers, _, core = make()
    core.follow(2, 1)
    results: list[bool] = []
    for _ in range(limits.INTERNAL_BARRIERS_MAX + 1):
        barriers.start(results.append)
    assert results == [False]
