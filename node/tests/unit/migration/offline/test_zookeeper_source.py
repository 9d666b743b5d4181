"""Claims about reading ZooKeeper's files: the state is what the server had, or the files are refused."""

from __future__ import annotations

import gzip
import random
from collections.abc import Callable, Iterator
from dataclasses import replace
from pathlib import Path

import pytest
from tests.unit.migration.offline.zookeeper_files import (
    CONTAINER,
    MULTI,
    OPEN_ACL,
    TTL_MARK,
    Server,
    Tree,
    Znode,
    buffer,
    digest,
    log,
    read_snapshot,
    snapshot,
)

from raftkeeper._engine import Engine, ZookeeperSnapshot
from raftkeeper.backup.local_engine import empty_engine
from raftkeeper.migration.offline.content import ConversionError
from raftkeeper.migration.offline.recognition import recognise
from raftkeeper.migration.offline.source import Loaded
from raftkeeper.server.state.recovered_state import load_state

ACLS = (OPEN_ACL, OPEN_ACL, ((31, "digest", "a:b"),), ((1, "world", "anyone"), (31, "sasl", "c")))
TTL = TTL_MARK << 40 | 5_000


def load(folder: Path, *, verify_digest: bool = True) -> Loaded:
    return recognise(folder).load(lambda _: None, verify_digest=verify_digest)


def load_snapshot(folder: Path) -> Loaded:
    """The folder has no log, and its being named twice says that there is none."""
    return recognise(folder, folder).load(lambda _: None, verify_digest=True)


def content(loaded: Loaded) -> tuple[Tree, dict[int, int]]:
    """Through our own snapshot, and out of it as a snapshot for ZooKeeper."""
    return read_snapshot(b"".join(ZookeeperSnapshot(engine_of(loaded))))


def engine_of(loaded: Loaded) -> Engine:
    loaded.state.snapshot_begin()
    engine = empty_engine()
    load_state(engine, iter(lambda: loaded.state.snapshot_next(1000), b""))
    return engine


def write_some(server: Server, chance: random.Random) -> None:
    """One transaction of any kind; a multi has up to four operations."""
    server.begin()
    kind, session = chance.random(), next(iter(server.sessions), 0)
    if kind < 0.05 and len(server.sessions) < 5:
        return server.open_session(chance.choice([1, -1]) * server.zxid << 32 | 5)
    if kind < 0.08 and server.sessions:
        return server.close_session(chance.choice(list(server.sessions)))
    if kind < 0.1:
        return server.note(-1, b"\xff\xff\xff\x9b")
    if kind < 0.2:
        parts = [operate(server, chance) for _ in range(chance.randrange(5))]
        body = b"".join(part[0].to_bytes(4, signed=True) + buffer(part[1]) for part in parts)
        return server.note(MULTI, len(parts).to_bytes(4) + body, session)
    return server.note(*operate(server, chance), session)


def operate(server: Server, chance: random.Random) -> tuple[int, bytes]:
    own = [path for path in server.tree if not path.startswith("/zookeeper")]
    leaves = [
        path for path in own if path and not any(p.startswith(f"{path}/") for p in server.tree)
    ]
    data = chance.choice([None, b"", bytes(chance.randrange(50))])
    kind = chance.random()
    if kind < 0.3 and leaves:
        return server.delete(chance.choice(leaves))
    if kind < 0.4:
        return server.set_data(chance.choice(own), data)
    if kind < 0.5:
        return server.set_acl(chance.choice(own), chance.choice(ACLS))
    owner = chance.choice([0, 0, 0, CONTAINER, TTL, next(iter(server.sessions), 0)])
    parents = [path for path in own if server.tree[path].owner in {0, CONTAINER}]
    path = f"{chance.choice(parents)}/{chance.choice('abcdé')}"
    if path in server.tree:
        return server.set_data(path, data)
    return server.create(path, data, chance.choice(ACLS), owner)


def walk(
    server: Server, between: Callable[[], None], path: str = ""
) -> Iterator[tuple[str, Znode]]:
    """As ZooKeeper writes a snapshot: others change the tree between two znodes."""
    znode = server.tree.get(path)
    if znode is not None:
        depth = path.count("/") + 1
        below = [p for p in server.tree if p.startswith(f"{path}/") and p.count("/") == depth]
        yield path, znode
        between()
        for child in below:
            yield from walk(server, between, child)


def live(server: Server, folder: Path, chance: random.Random) -> bytes:
    """A server lives, writes a fuzzy snapshot, and is killed. Returns the snapshot."""
    for _ in range(chance.randrange(60)):
        write_some(server, chance)
    begun, sessions, known = server.zxid, dict(server.sessions), len(server.acls)

    def between() -> None:
        for _ in range(chance.randrange(3)):
            write_some(server, chance)

    znodes = list(walk(server, between))
    told = (server.zxid, digest(server.tree)) if server.writes_digest else None
    last = server.zxid if chance.random() < 0.5 else None
    data = snapshot(znodes, sessions, server.acls, known=known, told_digest=told, last_zxid=last)
    (folder / f"snapshot.{begun:x}").write_bytes(data)
    for _ in range(chance.randrange(30)):
        write_some(server, chance)
    cut = chance.randrange(len(server.transactions) + 1)
    (folder / "log.1").write_bytes(log(server.transactions[:cut]))
    (folder / f"log.{cut + 1:x}").write_bytes(log(server.transactions[cut:]))
    return data


@pytest.mark.parametrize("seed", range(60))
def test_state_is_what_the_server_had(tmp_path: Path, seed: int) -> None:
    """After any history, with a snapshot that was written while the tree changed."""
    chance = random.Random(seed)
    server = Server(writes_digest=seed % 2 == 0)
    live(server, tmp_path, chance)
    loaded = load(tmp_path)
    tree, sessions = content(loaded)
    assert tree == server.tree
    assert sessions == server.sessions
    assert loaded.state.zxid == server.zxid


def furnish(folder: Path, seed: int = 4) -> Server:
    """A server with some history, in a folder."""
    server = Server()
    live(server, folder, random.Random(seed))
    return server


def test_damaged_byte_is_noticed_or_harmless(tmp_path: Path) -> None:
    """Whichever byte of whichever file another value takes."""
    server, chance = furnish(tmp_path), random.Random(5)
    refused = 0
    for _ in range(500):
        path = chance.choice(sorted(tmp_path.iterdir()))
        whole = path.read_bytes()
        at = chance.randrange(len(whole))
        path.write_bytes(
            whole[:at] + bytes([whole[at] ^ 1 << chance.randrange(8)]) + whole[at + 1 :]
        )
        try:
            assert content(load(tmp_path))[0] == server.tree, f"{path.name} at {at}"
        except ConversionError:
            refused += 1
        path.write_bytes(whole)
    assert refused > 50


def test_damage_is_told_with_file_and_offset(tmp_path: Path) -> None:
    """So that a person can look."""
    furnish(tmp_path)
    path = max(tmp_path.glob("log.*"), key=lambda path: path.stat().st_size)
    whole = path.read_bytes()
    path.write_bytes(whole[:40] + b"\xff" + whole[41:])
    with pytest.raises(ConversionError, match=rf"{path} at byte 16: entry checksum mismatch"):
        load(tmp_path)


def test_unfinished_last_entry_is_left_out(tmp_path: Path) -> None:
    """Nobody was told that it is done."""
    server = Server()
    for path in ("/a", "/b"):
        server.begin()
        server.note(*server.create(path, b"data"))
    whole = log(server.transactions, zeros=0)
    for missing in (1, 2, 30):
        for zeros in (0, missing, 1000):
            (tmp_path / "log.1").write_bytes(whole[:-missing] + bytes(zeros))
            loaded = load(tmp_path)
            assert "/a" in content(loaded)[0]
            assert "/b" not in content(loaded)[0]
            assert "is incomplete" in loaded.remarks[0]


@pytest.mark.parametrize("zeros", [0, 100_000])
def test_rotten_sector_does_not_hide_the_entries_behind_it(tmp_path: Path, zeros: int) -> None:
    """What the sector says of a length may lead to the end of the file, or to the zeros there."""
    server, chance = Server(writes_digest=False), random.Random(3)
    for number in range(300):
        server.begin()
        server.note(*server.create(f"/{number}", bytes(100)))
    whole = log(server.transactions, zeros=0)
    for turn in range(120):
        damaged, at = bytearray(whole), 512 * chance.randrange(len(whole) // 512 - 1)
        if turn % 2:  # an entry begins with the sector, and its length could be right
            at = len(log(server.transactions[: chance.randrange(290)], zeros=0))
        damaged[at : at + 512] = chance.randbytes(512)
        if turn % 2:
            damaged[at : at + 12] = bytes(8) + chance.randrange(100, len(whole) * 2).to_bytes(4)
        (tmp_path / "log.1").write_bytes(damaged + bytes(zeros))
        with pytest.raises(ConversionError):
            load(tmp_path)


def test_report_tells_that_an_epoch_may_lack_its_end(tmp_path: Path) -> None:
    """ZooKeeper 3.4 and 3.5 write no digests, and nothing else would show it."""
    for writes_digest in (True, False):
        server = Server(writes_digest=writes_digest)
        for zxid in (1, 2, (1 << 32) + 1):
            server.zxid = zxid
            server.note(*server.create(f"/{zxid}", None))
        (tmp_path / "log.1").write_bytes(log(server.transactions))
        remarks = load(tmp_path).remarks
        assert any("a new epoch starts" in remark for remark in remarks) is not writes_digest


def test_snapshot_before_an_unfinished_one_counts(tmp_path: Path) -> None:
    """If the logs reach from there to where the other began; otherwise a part is missing."""
    server = furnish(tmp_path)
    (tmp_path / f"snapshot.{server.zxid:x}").write_bytes(b"ZKSN")
    loaded = load(tmp_path)
    assert content(loaded)[0] == server.tree
    assert "truncated" in loaded.remarks[0]
    (tmp_path / f"snapshot.{server.zxid + 1:x}").write_bytes(b"ZKSN")
    with pytest.raises(ConversionError, match="the state is incomplete"):
        load_snapshot(tmp_path)


def test_missing_log_is_noticed(tmp_path: Path) -> None:
    """Between two others, or all before the first snapshot."""
    server = Server()
    for number in range(9):
        server.begin()
        server.note(*server.create(f"/{number}", None))
    for first in (1, 4, 7):
        (tmp_path / f"log.{first}").write_bytes(log(server.transactions[first - 1 : first + 2]))
    assert content(load(tmp_path))[0] == server.tree
    (tmp_path / "log.4").unlink()
    with pytest.raises(ConversionError, match="transactions before this one are missing"):
        load(tmp_path)
    (tmp_path / "log.1").unlink()
    with pytest.raises(ConversionError, match="do not reach back"):
        load(tmp_path)


def test_log_that_ends_before_the_snapshot_is_no_log(tmp_path: Path) -> None:
    """The one that the server used last is elsewhere, unless a person says that there is none."""
    server = Server()
    for number in range(9):
        server.begin()
        server.note(*server.create(f"/{number}", None))
    (tmp_path / "snapshot.9").write_bytes(snapshot(server.tree.items(), {}, server.acls))
    (tmp_path / "log.1").write_bytes(log(server.transactions))
    assert content(load(tmp_path))[0] == server.tree
    (tmp_path / "log.1").write_bytes(log(server.transactions[:8]))
    with pytest.raises(ConversionError, match="no log that reaches the newest"):
        load(tmp_path)
    assert content(load_snapshot(tmp_path))[0] == server.tree


def test_digest_that_differs_is_refused_unless_ignored(tmp_path: Path) -> None:
    """ZooKeeper itself goes on with such a tree, so a person may want to."""
    server = Server()
    server.begin()
    server.note(*server.create("/a", None))
    server.tree["/a"] = replace(server.tree["/a"], data=b"lost")
    server.begin()
    server.note(*server.create("/b", None))
    (tmp_path / "log.1").write_bytes(log(server.transactions))
    with pytest.raises(ConversionError, match="digest mismatch"):
        load(tmp_path)
    assert set(content(load(tmp_path, verify_digest=False))[0]) == set(server.tree)


def test_compressed_snapshots_are_read(tmp_path: Path) -> None:
    """By gzip, and by snappy's stream; cut off, they are damaged."""
    server = furnish(tmp_path)
    for path in tmp_path.glob("log.*"):
        path.unlink()
    plain = snapshot(server.tree.items(), server.sessions, server.acls)
    next(tmp_path.iterdir()).unlink()
    header = b"\x82SNAPPY\0" + (1).to_bytes(4) * 2
    blocks = [plain[at : at + 50] for at in range(0, len(plain), 50)]
    # A block of literals alone: its length, a tag with the length, the bytes.
    raw = [bytes([len(block), (len(block) - 1) << 2]) + block for block in blocks]
    snappy = header + b"".join(buffer(block) for block in raw)
    for suffix, data in (("gz", gzip.compress(plain)), ("snappy", snappy)):
        path = tmp_path / f"snapshot.{server.zxid:x}.{suffix}"
        path.write_bytes(data)
        assert content(load_snapshot(tmp_path))[0] == server.tree
        path.write_bytes(data[:-9])
        with pytest.raises(ConversionError, match="cut off"):
            load_snapshot(tmp_path)
        path.unlink()


def test_znode_with_a_missing_acl_is_named(tmp_path: Path) -> None:
    """An operator has to find it among millions."""
    server = Server()
    server.create("/dangling", None, ACLS[2])
    (tmp_path / "snapshot.5").write_bytes(snapshot(server.tree.items(), {}, server.acls, known=1))
    with pytest.raises(ConversionError, match=r"nor the log: /dangling \(1 in total"):
        load_snapshot(tmp_path)
