"""Claims about reading the files of ClickHouse Keeper. They are written by `clickhouse_writer`."""

import random
from pathlib import Path

import pytest
from tests.unit.migration.offline import clickhouse_writer as writer

from raftkeeper.migration.offline.clickhouse_changelog import read_changelogs
from raftkeeper.migration.offline.clickhouse_compression import uncompress
from raftkeeper.migration.offline.clickhouse_snapshot import read_snapshot
from raftkeeper.migration.offline.content import DamagedFile
from raftkeeper.migration.offline.keeper_source import find_clickhouse_files
from raftkeeper.migration.offline.records import (
    CONTAINER_OWNER,
    TTL_OWNER,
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
SESSIONS = [Session(5, 30_000, (USER,)), Session(6, 10_000, ())]


def znode(path: str, data: bytes = b"", acl: int = 0, owner: int = 0, creates: int = 0) -> Znode:
    return Znode(path, data, acl, 3, 4, 5, 1_000, 2_000, 6, 7, 8, owner, creates)


ZNODES = [
    znode("/a/child-0000000003", b"x" * 300, acl=1),  # before its parent
    znode("/", creates=2),
    znode("/a", "grüße".encode(), creates=4),
    znode("/a/ephemeral", owner=5),
]


def expected(version: int, head: SnapshotHeader, znodes: list[Znode]) -> list[Record]:
    """What a reader should find."""
    if version == 0:
        sessions = [session._replace(identities=()) for session in SESSIONS]
        return [head, ACL, *znodes, *sessions]
    return [head, ACL, *znodes, *SESSIONS]


@pytest.mark.parametrize("version", range(10))
def test_snapshot_of_each_version_is_read(tmp_path: Path, version: int) -> None:
    """With everything that it can hold; TTL znodes and containers came last."""
    head = SnapshotHeader(77, 2, 1234 if version >= 5 else 77, 7)
    extra = [znode("/ttl", owner=TTL_OWNER + 60_000)] if version >= 8 else []
    extra += [znode("/container", owner=CONTAINER_OWNER)] if version >= 9 else []
    body = writer.snapshot(version, head, [ACL], ZNODES + extra, SESSIONS)
    file = tmp_path / "snapshot_77.bin.zstd"
    file.write_bytes(writer.zstd(body))
    assert list(read_snapshot(file)) == expected(version, head, ZNODES + extra)


def test_permissions_are_signed(tmp_path: Path) -> None:
    """A client may send -1 for all permissions, and the server stores it."""
    acl = AclList(1, (AclEntry(-1, USER),))
    file = tmp_path / "snapshot_77.bin.zstd"
    file.write_bytes(writer.zstd(writer.snapshot(6, SnapshotHeader(77, 2, 77, 7), [acl], [], [])))
    assert acl in list(read_snapshot(file))


@pytest.mark.parametrize("method", [0x82, 0x90, 0x02])
def test_snapshot_in_blocks_is_read(tmp_path: Path, method: int) -> None:
    """Whatever compresses them; records go on from one block to the next."""
    head = SnapshotHeader(77, 2, 1234, 7)
    many = [znode(f"/{number}", bytes(number % 100)) for number in range(500)]
    body = writer.snapshot(6, head, [ACL], many, SESSIONS, with_digest=False)
    file = tmp_path / "snapshot_77.bin"
    file.write_bytes(writer.blocks(body, method))
    assert list(read_snapshot(file)) == [head, ACL, *many, *SESSIONS]


REAL_BLOCKS = {
    "3ad9ecf25371c161ebc2134cfacb6db890210000007017000028b52ffd607016750000306b656570657201006797be1401": (
        b"keeper" * 1000
    ),
    "ca0a299ad9af7eedec8a038913b8ee8a82220000002003000022290001000f080035122a4f000f0800ffffb3500000000000": (
        (41).to_bytes(8, "little") * 10 + (42).to_bytes(8, "little") * 90
    ),
}
"""Written by ClickHouse 26.11 into a table, with zstd and with LZ4."""


@pytest.mark.parametrize("block", REAL_BLOCKS)
def test_blocks_of_a_real_clickhouse_are_read(tmp_path: Path, block: str) -> None:
    """Lengths, checksum and content are where our own writer has them."""
    file = tmp_path / "snapshot_1.bin"
    file.write_bytes(bytes.fromhex(block))
    assert b"".join(uncompress(file)) == REAL_BLOCKS[block]


def test_long_znodes_that_do_not_compress_are_read(tmp_path: Path) -> None:
    """Much is read of such a file before anything comes out."""
    head = SnapshotHeader(77, 2, 1234, 7)
    chance = random.Random(3)
    many = [znode(f"/{number}", chance.randbytes(1_500_000)) for number in range(4)]
    file = tmp_path / "snapshot_77.bin.zstd"
    file.write_bytes(writer.zstd(writer.snapshot(6, head, [ACL], many, SESSIONS)))
    read: list[int] = []
    assert list(read_snapshot(file, read.append)) == [head, ACL, *many, *SESSIONS]
    assert sum(read) == file.stat().st_size


def test_damaged_snapshot_is_refused(tmp_path: Path) -> None:
    """Any changed byte, and any cut."""
    body = writer.snapshot(6, SnapshotHeader(77, 2, 1234, 7), [ACL], ZNODES, SESSIONS)
    chance = random.Random(1)
    for whole in (writer.zstd(body), writer.blocks(body, 0x82, 200)):
        file = tmp_path / "snapshot_77.bin"
        file.write_bytes(whole)
        right = list(read_snapshot(file))
        for _ in range(150):
            damaged, at = bytearray(whole), chance.randrange(len(whole))
            if chance.random() < 0.3:
                del damaged[at:]
            else:
                damaged[at] ^= 1 << chance.randrange(8)
            file.write_bytes(damaged)
            try:
                found = list(read_snapshot(file))
            except DamagedFile:
                continue
            assert found == right, at


@pytest.mark.parametrize(
    ("content", "said"),
    [
        (b"CKFS" + bytes(100), "chunked snapshot"),
        (writer.zstd(b"\x0a" + bytes(100)), "its version is 10"),
        (b"nonsense" * 10, "this is no block"),
        (b"", "cut off"),
    ],
)
def test_what_is_no_snapshot_is_named(tmp_path: Path, content: bytes, said: str) -> None:
    """Also what later releases may write."""
    file = tmp_path / "snapshot_1.bin"
    file.write_bytes(content)
    with pytest.raises(DamagedFile, match=said):
        list(read_snapshot(file))


def request(index: int, body: bytes = b"body") -> LogRequest:
    return LogRequest(index, 2, 1000 + index, 5_000 + index, 5, index, 1, body)


def record(index: int, body: bytes = b"body") -> bytes:
    return writer.log_record(index, 2, writer.request(request(index, body)))


def test_requests_behind_the_snapshot_are_read_in_order(tmp_path: Path) -> None:
    """From several files; room that was reserved ends the last one, and other kinds of records are left out."""
    first, second = tmp_path / "changelog_1_3.bin.zstd", tmp_path / "changelog_4_100.bin"
    first.write_bytes(writer.zstd(record(1)) + writer.zstd(record(2) + record(3)))
    configuration = writer.log_record(5, 2, b"members", kind=2)
    second.write_bytes(record(4) + configuration + record(6) + bytes(5000))
    remarks: list[str] = []
    assert list(read_changelogs([first, second], 2, remarks)) == [request(n) for n in (3, 4, 6)]
    with pytest.raises(DamagedFile, match="entry 7 is in a newer snapshot"):
        list(read_changelogs([first, second], 2, remarks, needed=7))
    assert remarks == []


def test_entry_that_was_written_again_replaces_what_came_behind_it(tmp_path: Path) -> None:
    """A new leader had other entries."""
    file = tmp_path / "changelog_1_100.bin"
    file.write_bytes(record(1) + record(2) + record(3) + record(2, b"other"))
    assert list(read_changelogs([file], 0, [])) == [request(1), request(2, b"other")]


@pytest.mark.parametrize("release", range(3))
def test_requests_of_older_releases_say_less(tmp_path: Path, release: int) -> None:
    """Without a zxid that of an entry is its index."""
    file = tmp_path / "changelog_1_100.bin"
    file.write_bytes(writer.log_record(1, 2, writer.request(request(1), release=release)))
    (found,) = read_changelogs([file], 0, [])
    assert found.zxid == (1001 if release == 2 else 1)
    assert found.time_ms == (5001 if release else 0)
    assert found.body == b"body"


def test_unfinished_entry_at_the_end_is_left_out_and_told(tmp_path: Path) -> None:
    """A killed server leaves it. Nobody was told that it is done."""
    file = tmp_path / "changelog_1_100.bin"
    for end in (b"", bytes(100)):
        file.write_bytes(record(1) + record(2)[:-20] + end)
        remarks: list[str] = []
        assert list(read_changelogs([file], 0, remarks)) == [request(1)]
        assert "its last entry was not finished" in remarks[0]


def test_damaged_log_is_refused_or_only_loses_its_end(tmp_path: Path) -> None:
    """Of whole entries behind the damage none is lost in silence."""
    chance = random.Random(2)
    whole = b"".join(record(index, bytes(index)) for index in range(1, 9))
    right = [request(index, bytes(index)) for index in range(1, 9)]
    file = tmp_path / "changelog_1_100.bin"
    for _ in range(300):
        damaged, at = bytearray(whole), chance.randrange(len(whole))
        damaged[at] ^= 1 << chance.randrange(8)
        file.write_bytes(damaged)
        remarks: list[str] = []
        try:
            found = list(read_changelogs([file], 0, remarks))
        except DamagedFile:
            continue
        assert found == right[:-1], at
        assert remarks, at


@pytest.mark.parametrize("room", [0, 1 << 20])
def test_rotten_sector_does_not_hide_the_entries_behind_it(tmp_path: Path, room: int) -> None:
    """It may hold several records. Only what is in the last one may be taken for the end."""
    chance = random.Random(3)
    whole = b"".join(record(index) for index in range(1, 501))
    file = tmp_path / "changelog_1_1000.bin"
    for _ in range(30):
        damaged, at = bytearray(whole), 512 * chance.randrange(len(whole) // 512 - 1)
        damaged[at : at + 512] = chance.randbytes(512)
        file.write_bytes(damaged + bytes(room))
        with pytest.raises(DamagedFile):
            list(read_changelogs([file], 0, []))


@pytest.mark.parametrize(
    ("content", "said"),
    [
        (record(1) + record(3), "entry 3 follows, and 2 is missing"),
        (record(5), "begins with entry 5, and the snapshot ends with 0"),
        (writer.log_record(1, 2, b"\0" * 7 + b"\x80" + bytes(90)), "several requests"),
        (writer.log_record(1, 2, b"short"), "entry 1 does not decode"),
    ],
)
def test_log_with_a_gap_or_of_another_kind_is_refused(
    tmp_path: Path, content: bytes, said: str
) -> None:
    """A state with a part missing would be wrong."""
    file = tmp_path / "changelog_1_100.bin"
    file.write_bytes(content)
    with pytest.raises(DamagedFile, match=said):
        list(read_changelogs([file], 0, []))


def test_files_are_found_where_keeper_puts_them(tmp_path: Path) -> None:
    """Side by side or in one folder. An unfinished snapshot does not count."""
    assert find_clickhouse_files(tmp_path) is None
    for name in (
        "snapshots/snapshot_200.bin.zstd",
        "snapshots/snapshot_1000_0123456789abcdef.bin.zstd",
        "snapshots/snapshot_3000.bin.zstd",
        "log/changelog_1001_2000.bin",
        "log/changelog_1_1000.bin.zstd",
        "log/state",
    ):
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_bytes(b"content")
    (tmp_path / "snapshots/tmp_snapshot_3000.bin.zstd").touch()
    files = find_clickhouse_files(tmp_path)
    assert files is not None
    assert [snapshot.index for snapshot in files.snapshots] == [1000, 200]
    names = [path.name for path in files.logs]
    assert names == ["changelog_1_1000.bin.zstd", "changelog_1001_2000.bin"]
