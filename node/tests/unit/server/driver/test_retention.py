"""Tests of which files `Retention` deletes, with a real log, Raft core, engine and snapshotter on a simulated disk."""

import asyncio
import errno
import random
from collections.abc import Callable
from pathlib import Path
from types import SimpleNamespace

import pytest
from structlog.testing import capture_logs
from tests.unit.server.driver.sole_voter import (
    BUDGETED_SEGMENT_BYTES,
    FULL_BYTES,
    LAST_INDEX,
    SHORT_BYTES,
    SNAPSHOT_INDEXES,
    Member,
)
from tests.unit.storage.restartable_directory import CLUSTER

from harness.polling import TIMEOUT_S
from raftkeeper.raft import AppendReply, EntryKind, FollowerState
from raftkeeper.server.basics import limits
from raftkeeper.server.driver.retention import MEASURE_EVERY_US
from raftkeeper.server.settings.config import Snapshot
from raftkeeper.storage import SnapshotMeta
from raftkeeper.storage.commit_marker import read_commit_marker, write_commit_marker
from raftkeeper.storage.hard_state import LogPosition
from raftkeeper.storage.layout import SNAPSHOTS, snapshot_name


async def test_only_the_retained_snapshots_and_the_log_after_them_are_kept(member: Member) -> None:
    retention = await member.start_retention(retain=2)
    await retention.check()
    assert member.snapshot_indexes == [80, 120]
    assert member.has_log_after(80)
    assert not member.has_log_after(40)
    # The snapshot is much smaller than a segment, so a follower gets it instead of that log.
    assert member.core.log.first_index == member.writer.wal.first_index_after_purge(120)
    assert member.after_power_failure().core.last_index == LAST_INDEX


async def test_no_snapshot_starts_while_a_repair_replays_entries_that_the_core_has_forgotten(
    member: Member, monkeypatch: pytest.MonkeyPatch
) -> None:
    retention = await member.start_retention(retain=2)
    await retention.check()
    repaired = SimpleNamespace(applied_index=80)
    monkeypatch.setattr(member.snapshotter, "_engine", repaired)
    assert not member.snapshotter.is_available
    repaired.applied_index = member.core.first_index - 1
    assert member.snapshotter.is_available


async def test_history_is_kept_on_disk_until_the_volume_is_short(member: Member) -> None:
    member.clock.us += 600_000
    retention = await member.start_retention(retention_ms=60_000)
    await retention.check()
    assert member.has_log_after(0)
    assert member.core.log.first_index > 80, "followers get a snapshot instead"
    assert (retention.window_ms, retention.early_releases, retention.warning) == (600, 0, "")
    member.leave_free(SHORT_BYTES)
    retention.check_soon()
    await retention.check()
    assert member.snapshot_indexes == [120]
    assert (retention.early_releases, retention.warning) == (1, "is outgrowing its data volume")
    assert member.after_power_failure().core.last_index == LAST_INDEX


async def test_log_is_not_deleted_up_to_a_snapshot_that_is_not_durable(member: Member) -> None:
    retention = await member.start_retention()
    await retention.check()

    def fail_directory_sync(step: str) -> None:
        if step == f"sync directory {SNAPSHOTS}":
            raise OSError(errno.EIO, "Input/output error")

    member.append_until(160)
    member.files.on_step = fail_directory_sync
    assert not await asyncio.wait_for(member.snapshotter.take(), TIMEOUT_S)
    assert member.snapshot_indexes == [120, 160]
    retention.check_soon()
    await retention.check()
    assert member.after_power_failure().core.last_index == 160


async def test_corrupt_snapshot_is_replaced_instead_of_becoming_the_only_one(
    member: Member,
) -> None:
    newest = member.data.path / SNAPSHOTS / snapshot_name(120, member.core.term, installed=False)
    member.files.rot(newest, len(member.files.content(newest)) - 1, 0)
    retention = await member.start_retention()
    await retention.check()
    assert 80 in member.snapshot_indexes
    assert member.has_log_after(80)
    assert member.snapshotter.running
    assert await asyncio.wait_for(member.snapshotter.take(), TIMEOUT_S)
    assert member.snapshot_indexes == [LAST_INDEX]


async def test_snapshot_that_is_not_durable_does_not_hide_a_corrupt_one(member: Member) -> None:
    def fail_directory_sync(step: str) -> None:
        if step == f"sync directory {SNAPSHOTS}":
            member.files.on_step = lambda _: None
            raise OSError(errno.EIO, "Input/output error")

    durable = member.data.path / SNAPSHOTS / snapshot_name(120, member.core.term, installed=False)
    member.files.rot(durable, len(member.files.content(durable)) - 1, 0)
    member.append_until(160)
    member.files.on_step = fail_directory_sync
    assert not await asyncio.wait_for(member.snapshotter.take(), TIMEOUT_S)
    retention = await member.start_retention()
    await retention.check()
    assert 80 in member.snapshot_indexes
    assert member.has_log_after(80)


async def test_nothing_is_deleted_during_an_installation_even_on_a_short_volume(
    member: Member,
) -> None:
    retention = await member.start_retention()
    member.leave_free(SHORT_BYTES)
    member.installer.is_busy = True
    await retention.check()
    assert member.has_all_files
    member.installer.is_busy = False
    await retention.check()
    assert member.snapshot_indexes == [120]


async def test_state_that_awaits_a_repair_keeps_its_log_unless_the_volume_is_short(
    member: Member,
) -> None:
    retention = await member.start_retention()
    member.why_blocked = "the state has diverged"
    await retention.check()
    assert member.has_all_files
    member.leave_free(SHORT_BYTES)
    await retention.check()
    assert member.snapshot_indexes == [120]


async def test_log_is_kept_for_an_older_snapshot_that_is_installed_during_a_check(
    member: Member,
) -> None:
    oldest, _ = member.data.snapshots.headers()[-1]

    def install() -> None:
        member.data.snapshots.keep_only(oldest)
        member.snapshotter.on_install(oldest)

    retention = await member.start_retention(retain=2)
    member.while_measuring = install
    await retention.check()
    assert member.after_power_failure().core.last_index == LAST_INDEX


async def test_space_that_is_being_freed_costs_no_further_snapshot(member: Member) -> None:
    retention = await member.start_retention(retain=2)
    member.file_thread.manual = True
    await retention.check()
    assert member.writer.is_removing
    member.leave_free(BUDGETED_SEGMENT_BYTES + retention.reserved_bytes() - 1)
    retention.check_soon()
    await retention.check()
    member.file_thread.run()
    member.settle()
    await retention.check()
    assert member.snapshot_indexes == [80, 120]


@pytest.mark.parametrize("cause", ["time", "segment", "snapshot"])
async def test_volume_is_measured_again_only_if_it_may_have_changed(
    member: Member, cause: str
) -> None:
    retention = await member.start_retention(retain=3)
    await retention.check()
    member.leave_free(SHORT_BYTES)
    member.append_until(LAST_INDEX + 1)
    await retention.check()
    assert member.snapshot_indexes == SNAPSHOT_INDEXES
    if cause == "time":
        member.clock.us += MEASURE_EVERY_US
    elif cause == "segment":
        member.append_until(LAST_INDEX + 16)
    else:
        assert await asyncio.wait_for(member.snapshotter.take(), TIMEOUT_S)
    await retention.check()
    assert 80 not in member.snapshot_indexes


# Followers


@pytest.mark.parametrize(
    ("lag_factor", "is_kept"), [(limits.FOLLOWER_LOG_FACTOR, True), (0, False)]
)
async def test_log_is_kept_for_a_follower_unless_it_is_too_far_behind(
    member: Member, monkeypatch: pytest.MonkeyPatch, lag_factor: int, is_kept: bool
) -> None:
    monkeypatch.setattr(limits, "FOLLOWER_LOG_FACTOR", lag_factor)
    member.acknowledge(2, 20)
    retention = await member.start_retention()
    await retention.check()
    assert member.snapshot_indexes == [120]
    assert member.has_log_after(20) is is_kept
    assert (member.core.log.first_index <= 21) is is_kept


async def test_log_for_followers_grows_with_a_snapshot_that_exceeds_the_interval(
    member: Member, monkeypatch: pytest.MonkeyPatch
) -> None:
    # The follower lacks about 50 kB, and a snapshot has a few hundred bytes.
    monkeypatch.setattr(limits, "FOLLOWER_LOG_FACTOR", 1_000)
    member.acknowledge(2, 20)
    retention = await member.start_retention()
    tiny = Snapshot.model_construct(every_log_bytes=1, retain=1)
    retention._config = retention._config.model_copy(update={"snapshot": tiny})
    await retention.check()
    assert 80 not in member.snapshot_indexes
    assert member.has_log_after(20)


async def test_only_a_running_follower_that_loses_its_log_is_reported(member: Member) -> None:
    lagging, unlinked, silent, current, probed = range(2, 7)
    member.links.up = {lagging, silent, current, probed}
    member.acknowledge(silent, 20)
    member.pass_election_timeout()
    member.acknowledge(lagging, 20)
    member.acknowledge(unlinked, 20)
    member.acknowledge(current, LAST_INDEX)
    member.core.step(AppendReply(probed, 1, member.core.term, 1, False, 0, 0, 0))
    member.leave_free(SHORT_BYTES)
    retention = await member.start_retention()
    with capture_logs() as lines:
        await retention.check()
    warnings = [line for line in lines if line["event"] == "storage.follower_log_released"]
    assert [warning["member"] for warning in warnings] == [lagging]


async def test_follower_that_is_fetching_a_snapshot_is_not_reported_again(member: Member) -> None:
    member.acknowledge(2, 20)
    member.leave_free(SHORT_BYTES)
    retention = await member.start_retention()
    await retention.check()
    member.settle()
    assert member.core.followers()[0].state is FollowerState.SNAPSHOT
    with capture_logs() as lines:
        await retention.check()
    assert lines == []


# A full volume


@pytest.mark.parametrize(("last_index", "is_taken"), [(LAST_INDEX, False), (160, True)])
async def test_short_volume_starts_a_snapshot_only_if_that_frees_a_segment(
    member: Member, last_index: int, is_taken: bool
) -> None:
    member.append_until(last_index)
    member.leave_free(SHORT_BYTES)
    retention = await member.start_retention()
    await retention.check()
    assert member.snapshotter.running is is_taken


@pytest.mark.parametrize("need", ["snapshot", "entry"])
async def test_room_is_made_for_a_large_incoming_snapshot_or_entry(
    member: Member, need: str
) -> None:
    retention = await member.start_retention(retain=3)
    member.leave_free(2 * BUDGETED_SEGMENT_BYTES)
    await retention.check()
    assert member.snapshot_indexes == SNAPSHOT_INDEXES
    member.settle()
    size = 3 * BUDGETED_SEGMENT_BYTES
    if need == "snapshot":
        member.data.snapshots.receive(1000, member.core.term, size)
    else:
        entry = (LAST_INDEX + 1, member.core.term, EntryKind.BATCH, bytes(size))
        member.writer.write(1000, None, [entry])
    retention.check_soon()
    await retention.check()
    assert member.snapshot_indexes == [120]


async def test_short_volume_replaces_the_snapshot_of_a_state_that_has_shrunk(
    new_member: Member,
) -> None:
    meta = SnapshotMeta(3, new_member.core.term, 0, b"", CLUSTER)
    job = new_member.data.snapshots.begin(meta)
    job.add(random.Random(0).randbytes(2 * limits.SNAPSHOT_PIECE_BYTES))
    job.finish()
    new_member.snapshotter.on_install(meta)
    new_member.append_until(5)
    new_member.leave_free(SHORT_BYTES)
    retention = await new_member.start_retention()
    await retention.check()
    assert new_member.snapshotter.running


async def test_periodic_snapshots_wait_until_the_member_serves(new_member: Member) -> None:
    new_member.append_until(100)
    retention = await new_member.start_retention()
    await retention.check()
    assert not new_member.snapshotter.running
    new_member.serving.set()
    await retention.check()
    assert new_member.snapshotter.running


async def test_log_does_not_grow_into_the_room_of_the_next_snapshot(new_member: Member) -> None:
    retention = await new_member.start_retention()
    await retention.check()
    new_member.leave_free(FULL_BYTES)
    assert not retention.is_reclaiming()
    new_member.append_until(20)
    assert "no space left" in new_member.writer.allocation_error
    assert retention.is_reclaiming()
    new_member.why_blocked = "the state has diverged"
    assert not retention.is_reclaiming()


async def test_spare_segment_is_given_up_for_a_snapshot_that_has_no_room(
    new_member: Member,
) -> None:
    new_member.append_until(40)
    new_member.leave_free(0)
    retention = await new_member.start_retention()
    new_member.file_thread.manual = True
    await retention.check()
    assert not new_member.snapshotter.running
    new_member.file_thread.run()
    new_member.settle()
    await retention.check()
    assert await asyncio.wait_for(new_member.snapshotter.take(), TIMEOUT_S)
    assert not new_member.has_log_after(0)


@pytest.mark.parametrize(
    ("is_full", "is_same_term", "commit_index"),
    [(True, True, 20), (True, False, 0), (False, True, 0)],
)
async def test_full_log_is_committed_up_to_the_marker_without_a_leader(
    new_member: Member, is_full: bool, is_same_term: bool, commit_index: int
) -> None:
    if is_full:
        new_member.leave_free(0)
    new_member.append_until(20)
    await new_member.start_retention()
    new_member.append_until(22)
    if not is_same_term:
        write_commit_marker(
            new_member.data.path, CLUSTER, LogPosition(new_member.core.term + 1, 20)
        )
    restarted = new_member.after_power_failure()
    restarted.writer.tick()
    retention = await restarted.start_retention()
    await retention.check()
    assert restarted.core.commit_index == commit_index


async def test_marker_does_not_go_back_while_the_log_is_applied_again(member: Member) -> None:
    await member.start_retention()
    restarted = member.after_power_failure()
    assert restarted.core.applied_index == 120
    await restarted.start_retention()
    assert read_commit_marker(member.data.path, CLUSTER) == (member.core.term, LAST_INDEX)


async def test_marker_of_a_lost_log_is_replaced(member: Member) -> None:
    write_commit_marker(member.data.path, CLUSTER, LogPosition(member.core.term, 1000))
    await member.start_retention()
    assert read_commit_marker(member.data.path, CLUSTER) == (member.core.term, LAST_INDEX)


async def test_marker_stays_within_the_durable_log(member: Member) -> None:
    member.core.persisted_index = LAST_INDEX - 1
    retention = await member.start_retention()
    assert read_commit_marker(member.data.path, CLUSTER) == (member.core.term, LAST_INDEX - 1)
    await retention.mark_flushed()
    assert read_commit_marker(member.data.path, CLUSTER) == (member.core.term, LAST_INDEX)


async def test_spare_segment_is_kept_for_buffered_entries(new_member: Member) -> None:
    new_member.append_until(40)
    new_member.leave_free(0)
    retention = await new_member.start_retention()
    assert not new_member.stall_buffer.is_full
    new_member.core.persisted_index -= 1
    new_member.file_thread.manual = True
    await retention.check()
    assert not new_member.writer.is_removing
    assert new_member.stall_buffer.is_full


async def test_directory_sizes_are_measured_by_the_check(new_member: Member) -> None:
    for directory, size in (("log", 3), ("snapshots", 5)):
        (new_member.data.path / directory).mkdir(exist_ok=True)
        (new_member.data.path / directory / "file").write_bytes(bytes(size))
    retention = await new_member.start_retention()
    await retention.check()
    assert (retention.log_directory_bytes, retention.snapshots_directory_bytes) == (3, 5)


@pytest.mark.parametrize("cause", ["measurement", "removal", "removal on a short volume"])
async def test_failed_cleanup_is_reported_and_does_not_prevent_a_snapshot(
    member: Member, monkeypatch: pytest.MonkeyPatch, cause: str
) -> None:
    def fail(*_: object) -> None:
        raise OSError(errno.EPERM, "immutable")

    def remove(path: Path, original: Callable[[Path], None] = member.files.remove) -> None:
        (fail if path.parent.name == SNAPSHOTS else original)(path)

    retention = await member.start_retention()
    member.append_until(LAST_INDEX + 200)
    if cause == "measurement":
        monkeypatch.setattr(member, "while_measuring", fail)
    else:
        monkeypatch.setattr(member.files, "remove", remove)
    if cause == "removal on a short volume":
        member.leave_free(SHORT_BYTES)
    else:
        member.serving.set()
    began_us = member.clock.now_us()

    async def check_twice() -> None:
        # The second check follows the removal of segments.
        for _ in range(2):
            await retention.check()
            member.settle()
            member.clock.us += 1

    with capture_logs() as lines:
        await check_twice()
        assert member.snapshotter.running or member.snapshotter.last_index > LAST_INDEX
        assert await member.snapshotter.take()
    assert "retention.check_failed" in {line["event"] for line in lines}
    assert retention.failing_since_us == began_us
    monkeypatch.undo()
    await check_twice()
    assert retention.failing_since_us is None
