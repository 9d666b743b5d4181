"""Tests for the state converted from RaftKeeper 2.x (C++) files."""

import random
import struct
from contextlib import suppress
from pathlib import Path

import pytest
from tests.unit.migration.conversion import raftkeeper_cpp_writer
from tests.unit.migration.conversion.zookeeper_files import Tree, read_snapshot

from raftkeeper._engine import ZookeeperSnapshot
from raftkeeper.backup.local_engine import empty_engine
from raftkeeper.migration.conversion.content import ConversionError
from raftkeeper.migration.conversion.detection import detect_source
from raftkeeper.migration.conversion.records import (
    AclList,
    AuthIdentity,
    LogRequest,
    Session,
    Znode,
)
from raftkeeper.migration.conversion.report import Report
from raftkeeper.protocol.wire import AclEntry
from raftkeeper.server.state.recovered_state import load_state

USER = AuthIdentity("digest", "user:hash")
ACL = AclList(3, (AclEntry(31, *USER),))
SESSIONS = [Session(5, 30_000, (USER,)), Session(6, 10_000, ())]
INDEX, TERM, ZXID = 77, 2, 1000


def znode(path: str, data: bytes = b"", acl: int = 0, owner: int = 0, creates: int = 0) -> Znode:
    return Znode(path, data, acl, 3, 4, 5, 1_000, 2_000, 6, creates, 8, owner, creates)


ZNODES = [
    znode("/queue/item-0000000041", b"old", acl=3),
    znode("/queue", creates=42),
    znode("/", creates=3),
    znode("/lock", owner=5),
    znode("/keeper")._replace(czxid=0),
]


def text(value: bytes) -> bytes:
    return struct.pack(">i", len(value)) + value


def requests() -> list[LogRequest]:
    """Return a sequential create with an `auth` ACL, a setData and a closeSession."""
    own = struct.pack(">ii", 1, 31) + text(b"auth") + text(b"")
    bodies = [
        (1, text(b"/queue/item-") + text(b"new") + own + struct.pack(">i", 2)),
        (5, text(b"/queue") + text(b"data") + struct.pack(">i", -1)),
        (-11, b""),
    ]
    return [
        LogRequest(INDEX + number, TERM, 9_000 + number, 5, number, op, body)
        for number, (op, body) in enumerate(bodies, start=1)
    ]


def write_raftkeeper(directory: Path, *more: Znode, zxid: int = ZXID, counter: int = 42) -> None:
    """Write a snapshot in which /queue has the sequence counter `counter`, and a log that creates one more child."""
    writer = raftkeeper_cpp_writer
    znodes = [one._replace(cversion=counter) if one.path == "/queue" else one for one in ZNODES]
    objects = {
        "numbers": [writer.number("ZXID", zxid + 1), writer.number("SESSIONID", 7)],
        "sessions": [writer.session(session, 2) for session in SESSIONS],
        "acls": [writer.acl(ACL)],
        "znodes": [writer.znode(node, 2) for node in (*znodes, *more)],
    }
    for number, (kind, elements) in enumerate(objects.items(), start=1):
        path = directory / f"snapshot_20260102030405_{TERM}_{INDEX}_{number}"
        path.write_bytes(writer.snapshot_object(2, kind, elements, per_batch=9))
    log = [writer.LOG_HEAD, *map(writer.log_entry, requests())]
    (directory / f"log_{INDEX + 1}_open_20260102030405").write_bytes(b"".join(log))
    last = (INDEX + 3).to_bytes(8, "little")
    (directory / "last_committed_index.bin").write_bytes(last)


def convert(directory: Path) -> tuple[Tree, dict[int, int]]:
    """Convert a data directory, export the result as a ZooKeeper snapshot, and return its tree and sessions."""
    loaded = detect_source(directory, directory).load(lambda _: None, verify_digest=True)
    loaded.state.snapshot_begin()
    engine = empty_engine()
    load_state(engine, iter(lambda: loaded.state.snapshot_next(1000), b""))
    return read_snapshot(b"".join(ZookeeperSnapshot(engine)))


def test_log_is_applied_on_top_of_snapshot(tmp_path: Path) -> None:
    write_raftkeeper(tmp_path)
    tree, sessions = convert(tmp_path)
    assert sessions == {6: 10_000}
    own = {path for path in tree if not path.startswith("/zookeeper")}
    assert own == {"", "/queue", "/queue/item-0000000041", "/queue/item-0000000042"}
    queue, new = tree["/queue"], tree["/queue/item-0000000042"]
    assert (queue.data, queue.version, queue.cversion) == (b"data", 7, 43)
    assert (queue.czxid, queue.mzxid, queue.pzxid) == (3, ZXID + 2, ZXID + 1)
    assert (queue.ctime, queue.mtime) == (1_000, 9_002)
    assert (new.data, new.acl, new.czxid) == (b"new", ((31, *USER),), ZXID + 1)
    assert tree["/queue/item-0000000041"].acl == ((31, *USER),)


def test_sequence_counter_that_has_overflowed_keeps_its_32_bits(tmp_path: Path) -> None:
    write_raftkeeper(tmp_path, counter=-(1 << 31))
    assert f"/queue/item-{-(1 << 31)}" in convert(tmp_path)[0]


def test_report_warns_that_sessions_cannot_be_resumed(tmp_path: Path) -> None:
    write_raftkeeper(tmp_path)
    found = detect_source(tmp_path)
    report = Report.of(found.server, found.load(lambda _: None, verify_digest=True))
    assert "cannot be resumed" in report.as_text()
    assert report.as_json()["keeps_sessions"] is False


def test_log_without_its_snapshot_is_rejected(tmp_path: Path) -> None:
    write_raftkeeper(tmp_path)
    for path in tmp_path.glob("snapshot_*"):
        path.unlink()
    with pytest.raises(ConversionError, match="If the snapshots are in another directory"):
        convert(tmp_path)


def test_corrupt_snapshot_is_skipped_only_if_the_log_covers_it(tmp_path: Path) -> None:
    """Falling back to an older snapshot is safe only if the log reaches the corrupt snapshot's index.

    With a shorter log, the converter would silently produce an outdated state.
    """
    write_raftkeeper(tmp_path)
    (tmp_path / f"snapshot_20260102030406_{TERM}_{INDEX + 3}_1").write_bytes(b"corrupt")
    convert(tmp_path)
    (tmp_path / f"snapshot_20260102030407_{TERM}_{INDEX + 4}_1").write_bytes(b"corrupt")
    with pytest.raises(ConversionError, match=f"committed entry {INDEX + 4} is missing"):
        convert(tmp_path)


def test_duplicate_log_files_are_rejected_unless_identical(tmp_path: Path) -> None:
    write_raftkeeper(tmp_path)
    tree = convert(tmp_path)
    log = next(tmp_path.glob("log_*"))
    copies = tmp_path / "log.bak"
    copies.mkdir()
    (copies / log.name).write_bytes(log.read_bytes())
    (copies / "last_committed_index.bin").write_bytes((INDEX + 1).to_bytes(8, "little"))
    assert convert(tmp_path) == tree
    (copies / log.name).write_bytes(log.read_bytes()[:-50])
    with pytest.raises(ConversionError, match=rf"{log.name} start at the same entry but differ"):
        convert(tmp_path)


def test_log_older_than_the_snapshot_is_treated_as_missing(tmp_path: Path) -> None:
    write_raftkeeper(tmp_path)
    assert detect_source(tmp_path).has_log
    for path in tmp_path.glob("snapshot_*"):
        path.rename(path.with_name(path.name.replace(f"_{INDEX}", f"_{INDEX + 9}")))
    with pytest.raises(ConversionError, match="no log that reaches the newest"):
        detect_source(tmp_path)
    detect_source(tmp_path, tmp_path)


def test_znode_with_a_missing_parent_is_rejected(tmp_path: Path) -> None:
    write_raftkeeper(tmp_path, znode("/missing/child"))
    with pytest.raises(ConversionError, match="these parents are missing: /missing "):
        convert(tmp_path)


def test_uncommitted_entries_are_skipped_with_a_warning(tmp_path: Path) -> None:
    """The commit index file can lag, so the skipped entries may in fact have been acknowledged."""
    write_raftkeeper(tmp_path)
    (tmp_path / "last_committed_index.bin").write_bytes((INDEX + 1).to_bytes(8, "little"))
    warnings = detect_source(tmp_path).load(lambda _: None, verify_digest=True).warnings
    assert any(f"skipped entries {INDEX + 2} to {INDEX + 3}" in line for line in warnings)


@pytest.mark.slow
def test_random_corruption_never_changes_the_result_silently(tmp_path: Path) -> None:
    write_raftkeeper(tmp_path)
    expected, rng = convert(tmp_path), random.Random(4)
    for _ in range(500):
        path = rng.choice(sorted(tmp_path.iterdir()))
        original = path.read_bytes()
        pos = rng.randrange(len(original))
        other = rng.choice(
            [bytes([original[pos] ^ 1 << rng.randrange(8)]), bytes(16), rng.randbytes(16)]
        )
        path.write_bytes((original[:pos] + other + original[pos + len(other) :])[: len(original)])
        with suppress(ConversionError):
            warnings = detect_source(tmp_path).load(lambda _: None, verify_digest=True).warnings
            has_warning = any("skipped" in line for line in warnings)
            assert has_warning or convert(tmp_path) == expected, f"{path.name} at {pos}"
        path.write_bytes(original)


def creation(path: str, *identity: bytes) -> bytes:
    """Encode a create request whose ACL grants everything to `identity` (default: everyone)."""
    acl = struct.pack(">ii", 1, 31) + b"".join(map(text, identity or (b"world", b"anyone")))
    return text(path.encode()) + text(b"") + acl + bytes(4)


def test_raftkeeper_v2_zxids_start_at_zero_if_there_is_no_snapshot(tmp_path: Path) -> None:
    log = tmp_path / "log_1_open_20260102030405"
    log.write_bytes(raftkeeper_cpp_writer.LOG_HEAD)
    convert(tmp_path)
    entries = [
        LogRequest(1, TERM, 9_000, 0, 0, -10, struct.pack(">qii", 1, 4000, 1)),
        LogRequest(2, TERM, 9_000, 1, 1, 1, creation("/a")),
    ]
    log.write_bytes(log.read_bytes() + b"".join(map(raftkeeper_cpp_writer.log_entry, entries)))
    assert convert(tmp_path)[0]["/a"].czxid == 1


def in_multi(*creations: bytes) -> bytes:
    parts = [struct.pack(">i?i", 1, False, -1) + body for body in creations]
    return b"".join(parts) + struct.pack(">i?i", -1, True, -1)


def append(directory: Path, session: int, op: int, body: bytes) -> None:
    """Append one committed request to the log."""
    entry = LogRequest(INDEX + 4, TERM, 9_004, session, 4, op, body)
    with next(directory.glob("log_*")).open("ab") as log:
        log.write(raftkeeper_cpp_writer.log_entry(entry))
    (directory / "last_committed_index.bin").write_bytes(entry.log_index.to_bytes(8, "little"))


AMBIGUOUS_REQUESTS = {
    "superuser": (6, 1, creation("/queue/item-0000000041/a")),
    "superuser-in-multi": (6, 14, in_multi(creation("/b"), creation("/queue/item-0000000041/a"))),
    "name": (6, 1, creation("/\N{GRINNING FACE}")),
    "empty-acl": (6, 1, text(b"/a") + text(b"") + bytes(8)),
    "scheme": (6, 1, creation("/a", b"ip", b"127.0.0.1")),
    "below-keeper": (6, 14, in_multi(creation("/b"), creation("/keeper/a"))),
    "zookeeper": (6, 1, creation("/zookeeper")),
}


@pytest.mark.parametrize("case", AMBIGUOUS_REQUESTS)
def test_logged_request_with_an_ambiguous_result_is_rejected(tmp_path: Path, case: str) -> None:
    write_raftkeeper(tmp_path)
    append(tmp_path, *AMBIGUOUS_REQUESTS[case])
    with pytest.raises(ConversionError, match=f"log entry {INDEX + 4} .*csnp"):
        convert(tmp_path)


def test_failed_request_is_replayed_as_a_no_op(
    tmp_path: Path,
) -> None:
    write_raftkeeper(tmp_path)
    tree = convert(tmp_path)
    append(tmp_path, 6, 14, in_multi(creation("/b"), creation("/queue")))
    assert convert(tmp_path) == tree


def test_snapshot_without_object_count_produces_warning(tmp_path: Path) -> None:
    write_raftkeeper(tmp_path)
    (warning,) = detect_source(tmp_path).load(lambda _: None, verify_digest=True).warnings
    assert "has no object count" in warning


def test_user_data_in_system_subtrees_is_copied(tmp_path: Path) -> None:
    paths = ["/zookeeper", "/zookeeper/db", "/zookeeper/db/t", "/keeper/mine", "/keeper/config"]
    skipped = [znode("/keeper/api_version")._replace(czxid=0), znode("/expired", owner=99)]
    write_raftkeeper(tmp_path, *(znode(path, b"mine") for path in paths), *skipped)
    tree, _ = convert(tmp_path)
    assert {tree[path].data for path in paths} == {b"mine"}
    report = Report.of("", detect_source(tmp_path).load(lambda _: None, verify_digest=True))
    assert "12 znodes in the source = 10 copied + 2 skipped" in report.as_text()
    assert len(tree) == 10 + report.counts["system_znodes_added"]


@pytest.mark.parametrize("path", ["/zookeeper/config", "/keeper/feature_flags"])
def test_user_data_at_a_reserved_path_is_an_error(tmp_path: Path, path: str) -> None:
    write_raftkeeper(tmp_path, znode("/zookeeper"), znode(path, b"mine"))
    with pytest.raises(ConversionError, match=f"reserves: {path}"):
        convert(tmp_path)
