"""Claims about reading the files of RaftKeeper 2.x (C++). They are written by `raftkeeper_cpp_writer`."""

import random
from pathlib import Path

import pytest
from tests.unit.migration.offline import raftkeeper_cpp_writer as writer

from raftkeeper.migration.offline.content import DamagedFile
from raftkeeper.migration.offline.keeper_source import find_raftkeeper_files
from raftkeeper.migration.offline.raftkeeper_cpp_log import read_last_committed, read_log
from raftkeeper.migration.offline.raftkeeper_cpp_snapshot import read_snapshot
from raftkeeper.migration.offline.records import (
    AclEntry,
    AclList,
    AuthIdentity,
    LogRequest,
    Record,
    Session,
    SnapshotHeader,
    Znode,
)

USER = AuthIdentity("digest", "user:hash")
ACL = AclList(1, (AclEntry(31, USER), AclEntry(1, AuthIdentity("world", "anyone"))))
SESSIONS = [Session(5, 3_600_000, (USER,)), Session(6, 10_000, ()), Session(7, 10_000, ())]
HEAD = SnapshotHeader(77, 2, 999, 8)


def znode(path: str, data: bytes = b"", acl: int = 0, owner: int = 0, creates: int = 0) -> Znode:
    return Znode(path, data, acl, 3, 4, 5, 1_000, 2_000, 6, creates, 8, owner, creates)


ZNODES = [
    znode("/a/child-0000000003", b"x" * 300, acl=1),  # before its parent
    znode("/", creates=2),
    znode("/a", "grüße".encode(), creates=4),
    znode("/a/ephemeral", owner=5),
]


def write_snapshot(
    folder: Path, version: int, *, count: int = 5, acls: list[AclList] | None = None
) -> list[Path]:
    """Numbers, sessions, ACLs, and two objects with znodes."""
    numbers = [writer.number("ZXID", 1000), writer.number("SESSIONID", 8)]
    if count:
        numbers.append(writer.number("OBJECTCOUNT", count))
    lists = [ACL] if acls is None else acls
    objects = [
        writer.snapshot_object(version, "numbers", numbers, per_batch=9),
        writer.snapshot_object(version, "sessions", [writer.session(s, version) for s in SESSIONS]),
        writer.snapshot_object(version, "acls", [writer.acl(acl) for acl in lists]),
        writer.snapshot_object(version, "znodes", [writer.znode(n, version) for n in ZNODES[:3]]),
        writer.snapshot_object(version, "znodes", [writer.znode(n, version) for n in ZNODES[3:]]),
    ]
    paths = [folder / f"snapshot_20260102030405_2_77_{at}" for at in range(1, len(objects) + 1)]
    for path, content in zip(paths, objects, strict=True):
        path.write_bytes(content)
    return paths


def expected(version: int) -> list[Record]:
    """Version 0 has neither ACLs nor the identities of sessions."""
    if version:
        return [HEAD, *SESSIONS, ACL, *ZNODES]
    sessions = [session._replace(identities=()) for session in SESSIONS]
    return [HEAD, *sessions, *[node._replace(acl=0) for node in ZNODES]]


@pytest.mark.parametrize("version", range(4))
def test_snapshot_of_each_version_is_read(tmp_path: Path, version: int) -> None:
    """All its objects, in the order of their numbers."""
    assert list(read_snapshot(write_snapshot(tmp_path, version), 77, 2)) == expected(version)


def test_empty_table_is_a_batch_without_elements(tmp_path: Path) -> None:
    """Nobody has set an ACL."""
    objects = write_snapshot(tmp_path, 2, acls=[])
    assert ACL not in list(read_snapshot(objects, 77, 2))


def test_snapshot_with_an_object_missing_is_refused(tmp_path: Path) -> None:
    """Its count says so, from release 2.2 on."""
    objects = write_snapshot(tmp_path, 2)
    with pytest.raises(DamagedFile, match="has 5 objects, and 4 are here"):
        list(read_snapshot(objects[:-1], 77, 2))


@pytest.mark.parametrize("length", [0, 4096])
def test_object_that_has_lost_its_content_is_refused(tmp_path: Path, length: int) -> None:
    """A machine that lost its power leaves such files. Without a head it is no object of version 0."""
    objects = write_snapshot(tmp_path, 2)
    objects[-1].write_bytes(bytes(length))
    with pytest.raises(DamagedFile, match=f"{objects[-1].name} at byte 0"):
        list(read_snapshot(objects, 77, 2))


@pytest.mark.parametrize("version", [1, 2, 3])
def test_damaged_snapshot_is_refused(tmp_path: Path, version: int) -> None:
    """Any changed byte of any object, and any cut."""
    objects, chance = write_snapshot(tmp_path, version), random.Random(version)
    for _ in range(150):
        path = chance.choice(objects)
        whole = path.read_bytes()
        damaged, at = bytearray(whole), chance.randrange(len(whole))
        if chance.random() < 0.3:
            del damaged[at:]
        else:
            damaged[at] ^= 1 << chance.randrange(8)
        path.write_bytes(damaged)
        with pytest.raises(DamagedFile):
            list(read_snapshot(objects, 77, 2))
        path.write_bytes(whole)


def request(index: int, body: bytes = b"body") -> LogRequest:
    return LogRequest(index, 2, None, 5_000 + index, 5, index, 1, body)


def entry(index: int, kind: int = 1) -> bytes:
    return writer.log_entry(request(index), kind)


def test_requests_are_read_up_to_the_last_committed(tmp_path: Path) -> None:
    """Over the border of two segments. The older one has no head; an unfinished entry behind the last is no matter."""
    first, second = tmp_path / "log_1_3_20260102030405", tmp_path / "log_4_open_20260102030406"
    first.write_bytes(entry(1) + entry(2) + entry(3))
    second.write_bytes(writer.LOG_HEAD + entry(4) + entry(5, kind=2) + entry(6) + entry(7)[:-3])
    assert list(read_log([first, second], 2, 6)) == [request(3), request(4), request(6)]
    assert list(read_log([first, second], 0, 1)) == [request(1)]
    assert list(read_log([second], 3, 4)) == [request(4)]
    assert list(read_log([second], 6, 6)) == []
    assert list(read_log([second], 3, 3)) == []
    assert list(read_log([first], 1, None)) == [request(2), request(3)]
    assert list(read_log([], 6, 6)) == []
    with pytest.raises(DamagedFile, match="entry 4 was committed, and is not there"):
        list(read_log([first], 1, None, needed=4))


def test_log_that_lacks_a_committed_entry_is_refused(tmp_path: Path) -> None:
    """At its beginning, in the middle, and at its end."""
    file = tmp_path / "log_1_open_20260102030405"
    for content, after, last, said in (
        (entry(3), 0, 3, "entry 3 follows, and 1 is missing"),
        (entry(1) + entry(3), 0, 3, "entry 3 follows, and 2 is missing"),
        (entry(1), 0, 2, "entry 2 was committed, and is not there"),
        (entry(1) + entry(2)[:-1], 0, 2, "cut off"),
        (b"\0RaftLog\x02" + entry(1), 0, 1, "its version is 2"),
    ):
        file.write_bytes(content)
        with pytest.raises(DamagedFile, match=said):
            list(read_log([file], after, last))


def test_damaged_log_is_refused(tmp_path: Path) -> None:
    """Whatever bit changes in a committed entry, except for its term, which nothing guards."""
    file, chance = tmp_path / "log_1_open_20260102030405", random.Random(3)
    whole = writer.LOG_HEAD + entry(1) + entry(2) + entry(3)
    for _ in range(200):
        damaged, at = bytearray(whole), chance.randrange(len(whole))
        damaged[at] ^= 1 << chance.randrange(8)
        file.write_bytes(damaged)
        try:
            found = list(read_log([file], 0, 3))
        except DamagedFile:
            continue
        assert [item._replace(term=2) for item in found] == [request(n) for n in (1, 2, 3)], at


def test_last_committed_entry_is_a_number_in_a_file(tmp_path: Path) -> None:
    """An empty one is from a server that was killed at its first start."""
    file = tmp_path / "last_committed_index.bin"
    file.write_bytes((300).to_bytes(8, "little"))
    assert read_last_committed(file) == 300
    file.write_bytes(b"")
    with pytest.raises(DamagedFile, match="which entry was committed last"):
        read_last_committed(file)


def test_files_are_found_where_raftkeeper_puts_them(tmp_path: Path) -> None:
    """The newest snapshot first; one with a gap is left out, and names before 2.1 have no term."""
    assert find_raftkeeper_files(tmp_path) is None
    for name in (
        *(f"snapshot/snapshot_20260102030405_2_77_{number}" for number in range(1, 12)),
        *(f"snapshot/snapshot_20260102030406_2_99_{number}" for number in (1, 2, 4)),
        "snapshot/snapshot_20230102030405_55_1",
        "log/log_78_open_20260102030405",
        "log/log_9_77_20260102030405",
        "log/last_committed_index.bin",
    ):
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).touch()
    files = find_raftkeeper_files(tmp_path)
    assert files is not None
    found = [(snapshot.index, snapshot.term, len(snapshot.files)) for snapshot in files.snapshots]
    assert found == [(77, 2, 11), (55, 0, 1)]
    assert files.snapshots[0].files[-1].name.endswith("_77_11")
    assert [path.name.split("_")[1] for path in files.logs] == ["9", "78"]
    assert files.committed is not None
