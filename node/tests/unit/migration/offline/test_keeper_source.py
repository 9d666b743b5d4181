"""Claims about the state that the files of ClickHouse Keeper and RaftKeeper 2.x (C++) become."""

import random
import re
import struct
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

import pytest
from tests.unit.migration.offline import clickhouse_writer, raftkeeper_cpp_writer
from tests.unit.migration.offline.zookeeper_files import Tree, read_snapshot

from raftkeeper._engine import ZookeeperSnapshot
from raftkeeper.backup.local_engine import empty_engine
from raftkeeper.migration.offline.content import ConversionError
from raftkeeper.migration.offline.recognition import recognise
from raftkeeper.migration.offline.records import (
    AclEntry,
    AclList,
    AuthIdentity,
    LogRequest,
    Session,
    SnapshotHeader,
    Znode,
)
from raftkeeper.migration.offline.report import Report
from raftkeeper.server.state.recovered_state import load_state

USER = AuthIdentity("digest", "user:hash")
ACL = AclList(3, (AclEntry(31, USER),))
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
    """A sequential znode for its owner alone, new data, and the end of a session."""
    own = struct.pack(">ii", 1, 31) + text(b"auth") + text(b"")
    bodies = [
        (1, text(b"/queue/item-") + text(b"new") + own + struct.pack(">i", 2)),
        (5, text(b"/queue") + text(b"data") + struct.pack(">i", -1)),
        (-11, b""),
    ]
    return [
        LogRequest(INDEX + place, TERM, ZXID + place, 9_000 + place, 5, place, op, body)
        for place, (op, body) in enumerate(bodies, start=1)
    ]


def write_clickhouse(folder: Path, *more: Znode) -> None:
    header = SnapshotHeader(INDEX, TERM, ZXID, 7)
    body = clickhouse_writer.snapshot(6, header, [ACL], [*ZNODES, *more], SESSIONS)
    (folder / f"snapshot_{INDEX}.bin.zstd").write_bytes(clickhouse_writer.zstd(body))
    log = [
        clickhouse_writer.log_record(entry.log_index, TERM, clickhouse_writer.request(entry))
        for entry in requests()
    ]
    (folder / f"changelog_{INDEX + 1}_200.bin").write_bytes(b"".join(log))


def write_raftkeeper(folder: Path, *more: Znode, zxid: int = ZXID) -> None:
    writer = raftkeeper_cpp_writer
    objects = {
        "numbers": [writer.number("ZXID", zxid + 1), writer.number("SESSIONID", 7)],
        "sessions": [writer.session(session, 2) for session in SESSIONS],
        "acls": [writer.acl(ACL)],
        "znodes": [writer.znode(node, 2) for node in (*ZNODES, *more)],
    }
    for place, (kind, elements) in enumerate(objects.items(), start=1):
        path = folder / f"snapshot_20260102030405_{TERM}_{INDEX}_{place}"
        path.write_bytes(writer.snapshot_object(2, kind, elements, per_batch=9))
    log = [writer.LOG_HEAD, *map(writer.log_entry, requests())]
    (folder / f"log_{INDEX + 1}_open_20260102030405").write_bytes(b"".join(log))
    last = (INDEX + 3).to_bytes(8, "little")
    (folder / "last_committed_index.bin").write_bytes(last)


def convert(folder: Path) -> tuple[Tree, dict[int, int]]:
    """Through our own snapshot, and out of it as a snapshot for ZooKeeper."""
    loaded = recognise(folder, folder).load(lambda _: None, verify_digest=True)
    loaded.state.snapshot_begin()
    engine = empty_engine()
    load_state(engine, iter(lambda: loaded.state.snapshot_next(1000), b""))
    return read_snapshot(b"".join(ZookeeperSnapshot(engine)))


@pytest.mark.parametrize("write", [write_clickhouse, write_raftkeeper])
def test_state_is_the_snapshot_with_what_the_log_asked_for(tmp_path: Path, write: object) -> None:
    """Numbers of sequential znodes, ACLs, versions, times and zxids go on as they were."""
    assert callable(write)
    write(tmp_path)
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


def test_report_says_that_sessions_end(tmp_path: Path) -> None:
    """Neither server gives its clients a password, so nobody could tell whose a session is."""
    write_clickhouse(tmp_path)
    found = recognise(tmp_path)
    report = Report.of(found.server, found.load(lambda _: None, verify_digest=True))
    assert "are told that they have expired" in report.as_text()
    assert report.as_json()["keeps_sessions"] is False


def test_log_without_the_snapshot_before_it_is_refused(tmp_path: Path) -> None:
    """They may be in another folder."""
    write_clickhouse(tmp_path)
    next(tmp_path.glob("snapshot_*")).unlink()
    with pytest.raises(ConversionError, match="if snapshots are in another folder, name that one"):
        convert(tmp_path)


def test_log_must_reach_the_snapshot_that_is_damaged(tmp_path: Path) -> None:
    """Otherwise an older state would be taken for the newest."""
    write_clickhouse(tmp_path)
    (tmp_path / f"snapshot_{INDEX + 3}.bin.zstd").write_bytes(b"damaged")
    convert(tmp_path)
    (tmp_path / f"snapshot_{INDEX + 4}.bin.zstd").write_bytes(b"damaged")
    with pytest.raises(ConversionError, match="is in a newer snapshot, and not in the log"):
        convert(tmp_path)


@pytest.mark.parametrize("write", [write_clickhouse, write_raftkeeper])
def test_older_copy_beside_the_log_is_refused(
    tmp_path: Path, write: Callable[[Path], None]
) -> None:
    """Its entries would replace newer ones. A copy that is the same does no harm."""
    write(tmp_path)
    tree = convert(tmp_path)
    log = next(path for path in tmp_path.iterdir() if re.match(r"changelog_|log_", path.name))
    copies = tmp_path / "log.bak"
    copies.mkdir()
    (copies / log.name).write_bytes(log.read_bytes())
    (copies / "last_committed_index.bin").write_bytes((INDEX + 1).to_bytes(8, "little"))
    assert convert(tmp_path) == tree
    (copies / log.name).write_bytes(log.read_bytes()[:-50])
    with pytest.raises(ConversionError, match=rf"{log.name} begin with the same entry and differ"):
        convert(tmp_path)


@pytest.mark.parametrize("write", [write_clickhouse, write_raftkeeper])
def test_log_that_ends_before_the_snapshot_is_no_log(
    tmp_path: Path, write: Callable[[Path], None]
) -> None:
    """The one that the server used last is elsewhere."""
    write(tmp_path)
    assert recognise(tmp_path).has_log
    for path in tmp_path.glob("snapshot_*"):
        path.rename(path.with_name(path.name.replace(f"_{INDEX}", f"_{INDEX + 9}")))
    with pytest.raises(ConversionError, match="no log that reaches the newest"):
        recognise(tmp_path)
    recognise(tmp_path, tmp_path)


def test_znode_without_its_parent_is_refused(tmp_path: Path) -> None:
    """It would hang in the air."""
    header = SnapshotHeader(INDEX, TERM, ZXID, 7)
    body = clickhouse_writer.snapshot(6, header, [ACL], [ZNODES[0], ZNODES[2]], SESSIONS)
    (tmp_path / f"snapshot_{INDEX}.bin.zstd").write_bytes(clickhouse_writer.zstd(body))
    with pytest.raises(ConversionError, match="missing znodes that have children: /queue "):
        convert(tmp_path)


def test_entries_behind_the_note_of_the_last_commit_are_named(tmp_path: Path) -> None:
    """Nothing guards that note, and a killed server has answered writes since it wrote it."""
    write_raftkeeper(tmp_path)
    (tmp_path / "last_committed_index.bin").write_bytes((INDEX + 1).to_bytes(8, "little"))
    remarks = recognise(tmp_path).load(lambda _: None, verify_digest=True).remarks
    assert any(f"entries {INDEX + 2} to {INDEX + 3} are left out" in line for line in remarks)


@pytest.mark.parametrize("write", [write_clickhouse, write_raftkeeper])
@pytest.mark.slow
def test_damaged_folder_is_refused_or_right_or_says_what_is_missing(
    tmp_path: Path, write: Callable[[Path], None]
) -> None:
    """500 variants, of whichever file: a changed bit, or some bytes of something else."""
    write(tmp_path)
    right, chance = convert(tmp_path), random.Random(4)
    for _ in range(500):
        path = chance.choice(sorted(tmp_path.iterdir()))
        whole = path.read_bytes()
        at = chance.randrange(len(whole))
        other = chance.choice(
            [bytes([whole[at] ^ 1 << chance.randrange(8)]), bytes(16), chance.randbytes(16)]
        )
        path.write_bytes((whole[:at] + other + whole[at + len(other) :])[: len(whole)])
        with suppress(ConversionError):
            remarks = recognise(tmp_path).load(lambda _: None, verify_digest=True).remarks
            is_said = any("left out" in line for line in remarks)
            assert is_said or convert(tmp_path) == right, f"{path.name} at {at}"
        path.write_bytes(whole)


def creation(path: str, *who: bytes) -> bytes:
    """Open to all, or to this scheme and id."""
    acl = struct.pack(">ii", 1, 31) + b"".join(map(text, who or (b"world", b"anyone")))
    return text(path.encode()) + text(b"") + acl + bytes(4)


def test_first_transaction_of_raftkeeper_is_zero(tmp_path: Path) -> None:
    """Without a snapshot nothing else says where its zxids begin."""
    log = tmp_path / "log_1_open_20260102030405"
    log.write_bytes(raftkeeper_cpp_writer.LOG_HEAD)
    convert(tmp_path)
    entries = [
        LogRequest(1, TERM, None, 9_000, 0, 0, -10, struct.pack(">qii", 1, 4000, 1)),
        LogRequest(2, TERM, None, 9_000, 1, 1, 1, creation("/a")),
    ]
    log.write_bytes(log.read_bytes() + b"".join(map(raftkeeper_cpp_writer.log_entry, entries)))
    assert convert(tmp_path)[0]["/a"].czxid == 1


def in_multi(*creations: bytes) -> bytes:
    parts = [struct.pack(">i?i", 1, False, -1) + body for body in creations]
    return b"".join(parts) + struct.pack(">i?i", -1, True, -1)


def append(folder: Path, session: int, op: int, body: bytes) -> None:
    """One more request in ClickHouse Keeper's log."""
    entry = LogRequest(INDEX + 4, TERM, ZXID + 4, 9_004, session, 4, op, body)
    with next(folder.glob("changelog_*")).open("ab") as log:
        log.write(
            clickhouse_writer.log_record(entry.log_index, TERM, clickhouse_writer.request(entry))
        )


DOUBTFUL = {
    "superuser": (6, 1, creation("/queue/item-0000000041/a")),
    "superuser-in-multi": (6, 14, in_multi(creation("/b"), creation("/queue/item-0000000041/a"))),
    "name": (6, 1, creation("/\N{GRINNING FACE}")),
    "empty-acl": (6, 1, text(b"/a") + text(b"") + bytes(8)),
    "scheme": (6, 1, creation("/a", b"ip", b"127.0.0.1")),
    "time-to-live": (-2, 505, text(b"/queue/item-0000000041") + struct.pack(">i", -1)),
    "below-keeper": (6, 14, in_multi(creation("/b"), creation("/keeper/a"))),
    "ended-session": (5, 1, creation("/a")),
}


@pytest.mark.parametrize("case", DOUBTFUL)
def test_request_that_may_have_ended_otherwise_there_is_refused(tmp_path: Path, case: str) -> None:
    """The log does not say how it ended, and a snapshot does."""
    write_clickhouse(tmp_path)
    append(tmp_path, *DOUBTFUL[case])
    with pytest.raises(ConversionError, match=f"entry {INDEX + 4} of the log .*csnp"):
        convert(tmp_path)


def test_request_that_fails_on_every_server_is_no_obstacle(tmp_path: Path) -> None:
    """Logs are full of them."""
    write_clickhouse(tmp_path)
    tree = convert(tmp_path)
    append(tmp_path, 6, 14, in_multi(creation("/b"), creation("/queue")))
    assert convert(tmp_path) == tree


def test_snapshot_that_does_not_count_its_objects_is_remarked_on(tmp_path: Path) -> None:
    """Its last ones may be missing, and nobody could tell."""
    write_raftkeeper(tmp_path)
    (remark,) = recognise(tmp_path).load(lambda _: None, verify_digest=True).remarks
    assert "does not say how many files" in remark


@pytest.mark.parametrize("write", [write_clickhouse, write_raftkeeper])
def test_user_data_in_system_subtrees_is_copied(tmp_path: Path, write: Callable[..., None]) -> None:
    """Only the old server's own znodes are skipped, and the report accounts for them."""
    paths = ["/zookeeper", "/zookeeper/db", "/zookeeper/db/t", "/keeper/mine", "/keeper/config"]
    skipped = [znode("/keeper/api_version")._replace(czxid=0), znode("/expired", owner=99)]
    write(tmp_path, *(znode(path, b"mine") for path in paths), *skipped)
    tree, _ = convert(tmp_path)
    assert {tree[path].data for path in paths} == {b"mine"}
    report = Report.of("", recognise(tmp_path).load(lambda _: None, verify_digest=True))
    assert "12 znodes in the source = 10 copied + 2 skipped" in report.as_text()
    assert len(tree) == 10 + report.counts["system_znodes_added"]


@pytest.mark.parametrize("path", ["/zookeeper/config", "/keeper/feature_flags"])
def test_user_data_at_a_reserved_path_is_an_error(tmp_path: Path, path: str) -> None:
    """The new server would return its own value."""
    write_raftkeeper(tmp_path, znode("/zookeeper"), znode(path, b"mine"))
    with pytest.raises(ConversionError, match=f"reserves: {path}"):
        convert(tmp_path)


def test_logged_creation_of_the_zookeeper_znode_is_replayed(tmp_path: Path) -> None:
    """A new ClickHouse Keeper has no /zookeeper, so this multi succeeded there."""
    bodies = [
        (997, struct.pack(">qqi", 1, 4000, 1)),
        (14, in_multi(creation("/zookeeper"), creation("/a"))),
    ]
    with (tmp_path / "changelog_1_100.bin").open("wb") as log:
        for index, (op, body) in enumerate(bodies, start=1):
            entry = clickhouse_writer.request(LogRequest(index, TERM, index, 9_000, 1, 1, op, body))
            log.write(clickhouse_writer.log_record(index, TERM, entry))
    assert "/a" in convert(tmp_path)[0]
