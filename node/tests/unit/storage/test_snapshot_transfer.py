"""Tests of receiving a snapshot and starting a new log after it, including crashes between these steps."""

import dataclasses
import errno

import pytest
from tests.unit.storage.restartable_directory import (
    CLUSTER,
    OPTIONS,
    ROOT,
    RestartableDirectory,
    settle,
)

from harness.faulty_files import (
    CountingWakeup,
    FaultyDisk,
    FaultyFiles,
    InlineExecutor,
)
from raftkeeper.raft import Membership, RaftConfig
from raftkeeper.server.state.recovered_state import build_core
from raftkeeper.storage import (
    DataDirectory,
    Identity,
    SnapshotMeta,
    SnapshotStore,
    StorageError,
)
from raftkeeper.storage.hard_state import SLOT_OFFSETS

MEMBERS = Membership.of([1, 2, 3])
CHUNKS = [b"one", bytes(5000), b"three"]


def meta_of(index: int, term: int) -> SnapshotMeta:
    return SnapshotMeta(index, term, index * 10, MEMBERS.encode(), CLUSTER)


def bytes_of_snapshot(index: int, term: int) -> bytes:
    """Return the contents of a snapshot file, as another member would send it."""
    files = FaultyFiles()
    files.make_directory(ROOT)
    store = SnapshotStore(files, ROOT)
    job = store.begin(meta_of(index, term))
    for chunk in CHUNKS:
        job.add(chunk)
    job.finish()
    file = store.newest()
    assert file is not None
    data = file.read(0, file.size)
    file.close()
    return data


class Follower(RestartableDirectory):
    """A member that receives snapshots."""

    def __init__(self) -> None:
        super().__init__(member_id=2)


def receive(store: SnapshotStore, data: bytes, index: int, term: int) -> SnapshotMeta:
    incoming = store.receive(index, term, len(data))
    incoming.add(data)
    return incoming.finish()


def test_received_snapshot_is_readable_and_marked_installed() -> None:
    data, writer = Follower().start()
    meta = receive(data.snapshots, bytes_of_snapshot(50, 4), 50, 4)
    assert meta == dataclasses.replace(meta_of(50, 4), installed=True)
    assert list(data.snapshots.read(meta)) == CHUNKS
    writer.close()


def test_interrupted_snapshot_transfer_resumes_at_its_offset() -> None:
    data, writer = Follower().start()
    sent = bytes_of_snapshot(50, 4)
    incoming = data.snapshots.receive(50, 4, len(sent))
    incoming.add(sent[:100])
    incoming.close()
    again = data.snapshots.receive(50, 4, len(sent))
    assert again.offset == 100
    again.add(sent[100:])
    assert again.finish().index == 50
    writer.close()


def test_transfer_of_a_different_snapshot_starts_from_zero() -> None:
    data, writer = Follower().start()
    sent = bytes_of_snapshot(50, 4)
    incoming = data.snapshots.receive(50, 4, len(sent))
    incoming.add(sent[:100])
    incoming.close()
    assert data.snapshots.receive(60, 4, len(sent)).offset == 0
    writer.close()


@pytest.mark.parametrize(
    ("offset", "reason"),
    [
        (0, "not a RaftKeeper snapshot"),
        (4, "has format version 0"),
        (20, "checksum mismatch"),
        (60, "checksum mismatch"),
        (-10, "trailer does not match"),
    ],
)
def test_corrupt_received_snapshot_is_rejected(offset: int, reason: str) -> None:
    data, writer = Follower().start()
    sent = bytearray(bytes_of_snapshot(50, 4))
    sent[offset] ^= 1
    incoming = data.snapshots.receive(50, 4, len(sent))
    incoming.add(bytes(sent))
    with pytest.raises(StorageError, match=reason):
        incoming.finish()
    incoming.abandon()
    assert data.snapshots.newest() is None
    writer.close()


def test_snapshot_with_unexpected_index_is_rejected() -> None:
    data, writer = Follower().start()
    with pytest.raises(StorageError, match="differs from what was announced"):
        receive(data.snapshots, bytes_of_snapshot(50, 4), 51, 4)
    writer.close()


def test_log_reset_discards_a_longer_conflicting_log() -> None:
    follower = Follower()
    data, writer = follower.start()
    writer.write(1, (3, 1), [(index, 3, 2, b"wrong") for index in range(1, 61)])
    settle(writer)
    receive(data.snapshots, bytes_of_snapshot(50, 4), 50, 4)
    writer.write(2, (5, 1), [(51, 5, 2, b"right")], restart=(50, 4))
    settle(writer)
    assert list(writer.read(51, 51)) == [(51, 5, 2, b"right")]
    with pytest.raises(KeyError, match="entry 49 is not in the log"):
        list(writer.read(49, 50))
    writer.close()
    recovered = follower.open().recover()
    assert recovered.restart is None
    assert (recovered.first_index, recovered.last_index) == (51, 51)
    assert recovered.term_starts == ((51, 5),)


def test_log_reset_record_survives_a_newer_local_snapshot() -> None:
    follower = Follower()
    data, writer = follower.start()
    writer.write(1, (3, 1), [(index, 3, 2, b"wrong") for index in range(1, 61)])
    settle(writer)
    receive(data.snapshots, bytes_of_snapshot(50, 4), 50, 4)
    records = [(index, 5, 2, b"right") for index in range(51, 60)]
    writer.write(2, (5, 1), records, restart=(50, 4))
    settle(writer)
    job = data.snapshots.begin(meta_of(59, 5))
    job.finish()
    writer.close()
    recovered = follower.open().recover()
    assert (recovered.first_index, recovered.last_index) == (51, 59)


def test_crash_between_snapshot_install_and_log_reset_is_repaired() -> None:
    follower = Follower()
    data, writer = follower.start()
    writer.write(1, (5, 1), [(index, 3, 2, b"wrong") for index in range(1, 61)])
    settle(writer)
    receive(data.snapshots, bytes_of_snapshot(50, 4), 50, 4)
    writer.close()
    data = follower.open()
    recovered = data.recover()
    assert recovered.restart == (50, 4)
    assert recovered.last_index == 50
    writer = data.start_writer(
        wakeup=CountingWakeup(), disk=FaultyDisk(follower.files), executor=InlineExecutor()
    )
    writer.write(1, None, [(51, 5, 2, b"right")])
    settle(writer)
    writer.close()
    again = follower.open().recover()
    assert (again.restart, again.first_index, again.last_index) == (None, 51, 51)


@pytest.mark.parametrize("restarted", [False, True])
def test_recovery_adopts_term_of_received_snapshot(
    restarted: bool,
) -> None:
    follower = Follower()
    data, writer = follower.start()
    writer.write(1, (3, 1), [(index, 3, 2, b"x") for index in range(1, 11)])
    settle(writer)
    receive(data.snapshots, bytes_of_snapshot(50, 4), 50, 4)
    # If `restarted` is set, reset the log to start at the snapshot before recovery runs.
    if restarted:
        writer.write(2, None, [], restart=(50, 4))
        settle(writer)
    writer.close()
    recovered = follower.open().recover()
    assert (recovered.term, recovered.vote, recovered.last_index) == (4, 0, 50)
    core = build_core(RaftConfig(2, nonce=0), recovered, ROOT)
    assert core.term == 4
    for offset in SLOT_OFFSETS:
        follower.files.content(ROOT / "hard_state")[offset] ^= 1
        again = follower.open().recover()
        assert (again.term, again.vote) == (4, 0)


def test_recovery_keeps_a_vote_newer_than_the_snapshot() -> None:
    follower = Follower()
    data, writer = follower.start()
    writer.write(1, (5, 3), [(index, 3, 2, b"x") for index in range(1, 11)])
    settle(writer)
    receive(data.snapshots, bytes_of_snapshot(50, 4), 50, 4)
    writer.close()
    recovered = follower.open().recover()
    assert (recovered.term, recovered.vote) == (5, 3)


def test_matching_log_is_kept_after_received_snapshot() -> None:
    """A member may fetch a snapshot to repair a diverged state. Its log is still valid and must be kept."""
    follower = Follower()
    data, writer = follower.start()
    writer.write(1, (4, 1), [(index, 4, 2, b"right") for index in range(1, 61)])
    settle(writer)
    meta = receive(data.snapshots, bytes_of_snapshot(50, 4), 50, 4)
    data.snapshots.keep_only(meta)
    writer.close()
    recovered = follower.open().recover()
    assert (recovered.restart, recovered.first_index, recovered.last_index) == (None, 1, 60)


def test_retention_skips_a_received_snapshot_until_the_next_local_one_begins() -> None:
    data, writer = Follower().start()
    for index in (60, 70, 80):
        data.snapshots.begin(meta_of(index, 4)).finish()
    in_progress = data.snapshots.begin(meta_of(90, 4))
    meta = receive(data.snapshots, bytes_of_snapshot(50, 4), 50, 4)
    in_progress.finish()
    data.snapshots.release([90])
    assert list(data.snapshots.read(meta)) == CHUNKS
    data.snapshots.begin(meta_of(100, 4)).finish()
    data.snapshots.release([100])
    assert 50 not in [header.index for header, _ in data.snapshots.headers()]
    writer.close()


def test_cleanup_keeps_the_received_snapshot_and_deletes_a_newer_local_one() -> None:
    data, writer = Follower().start()
    for index in (40, 70):
        data.snapshots.begin(meta_of(index, 4)).finish()
    meta = receive(data.snapshots, bytes_of_snapshot(50, 4), 50, 4)
    data.snapshots.keep_only(meta)
    newest = data.snapshots.newest()
    assert newest is not None
    assert newest.index == 50
    newest.close()
    writer.close()


def test_snapshot_cleanup_keeps_a_snapshot_that_was_received_later() -> None:
    """Cleanup must keep a snapshot that was received later, because the log may already depend on it."""
    data, writer = Follower().start()
    first = receive(data.snapshots, bytes_of_snapshot(50, 4), 50, 4)
    receive(data.snapshots, bytes_of_snapshot(90, 4), 90, 4)
    data.snapshots.keep_only(first)
    assert data.snapshots.newest_index() == 90
    again = receive(data.snapshots, bytes_of_snapshot(50, 4), 50, 4)
    data.snapshots.keep_only(again)
    assert data.snapshots.newest_index() == 50
    writer.close()


def test_unjoined_directory_is_initialized_only_once() -> None:
    files = FaultyFiles()
    data = DataDirectory.open(ROOT, OPTIONS, files=files)
    data.create(Identity.waiting(b"a" * 16))
    with pytest.raises(ValueError, match="no identity yet"):
        data.recover()
    with pytest.raises(ValueError, match="belongs to"):
        data.create(Identity(CLUSTER, 3, b"b" * 16))
    data.create(Identity(CLUSTER, 3, b"a" * 16))
    data.recover()
    with pytest.raises(ValueError, match="belongs to"):
        data.create(Identity(CLUSTER, 4, b"a" * 16))


def test_snapshot_must_have_the_announced_size() -> None:
    incoming = Follower().open().snapshots.receive(50, 4, 10)
    with pytest.raises(StorageError, match="larger than the announced 10 bytes"):
        incoming.add(bytes(11))
    incoming.add(bytes(9))
    with pytest.raises(StorageError, match="received 9 of 10 bytes"):
        incoming.finish()


def test_transfer_does_not_resume_after_a_failed_fsync() -> None:
    follower, content = Follower(), bytes_of_snapshot(50, 4)
    store = follower.start()[0].snapshots
    incoming = store.receive(50, 4, len(content))
    incoming.add(content)
    # The removal of the partial file fails too.
    follower.files.fail_at = {follower.files.steps + step: errno.EIO for step in (1, 2)}
    with pytest.raises(StorageError, match="Input/output error"):
        incoming.finish()
    assert (store.awaited_bytes(49), store.awaited_bytes(50)) == (len(content), 0)
    assert store.receive(50, 4, len(content)).offset == 0


def test_interrupted_transfer_is_removed_once_the_member_has_passed_it() -> None:
    follower = Follower()
    store = follower.start()[0].snapshots
    store.receive(50, 4, 1000).close()
    for newest, remaining in ((40, 1), (60, 0)):
        store.release([newest])
        assert len(follower.files.names(ROOT / "snapshots")) == remaining


def test_transfer_in_progress_is_not_removed() -> None:
    follower = Follower()
    store = follower.start()[0].snapshots
    store.receive(50, 4, 1000)
    store.release([60])
    assert len(follower.files.names(ROOT / "snapshots")) == 1
