"""Tests that a target becomes equal to a changing ZooKeeper, whatever interrupts the mirror, and is released once."""

import asyncio
import random
from collections.abc import Callable
from contextlib import AbstractAsyncContextManager
from dataclasses import replace

import pytest
from tests.unit.migration.conversion.test_sessions import restart
from tests.unit.migration.conversion.test_zookeeper_source import random_transaction, walk
from tests.unit.migration.conversion.zookeeper_files import (
    END,
    Server,
    Tree,
    read_snapshot,
    snapshot,
)
from tests.unit.migration.fake_server import FakeServer, create, read

from raftkeeper._engine import IMPORT_EPOCH_BITS, ZookeeperSnapshot
from raftkeeper.backup.local_engine import EngineClient
from raftkeeper.client.description import read_status
from raftkeeper.client.errors import ClientError
from raftkeeper.client.session import CannotReach, Reply
from raftkeeper.migration.supervision.ownership import Superseded
from raftkeeper.migration.takeover import mirror as mirror_module
from raftkeeper.migration.takeover.mirror import (
    AlreadyComplete,
    Mirror,
    ReleaseUnknown,
    check_target,
    mirroring,
)
from raftkeeper.migration.takeover.shadow import Shadow, ShadowError
from raftkeeper.protocol import wire
from raftkeeper.protocol.import_record import ImportRecord
from raftkeeper.protocol.system_paths import IMPORT_RECORD

HEADER_BYTES, CHECKSUM_BYTES = 16, 8 + len(END)
SESSION = 7 << 56


class Source(Server):
    """A ZooKeeper with a shadow that follows it."""

    shadow: Shadow

    def send_snapshot(self, between: Callable[[], None] = lambda: None, chunk: int = 97) -> None:
        """Replace the shadow. `between` runs after each znode, which makes the snapshot fuzzy."""
        self.shadow, sessions, known = Shadow(self.zxid), dict(self.sessions), len(self.acls)
        data = snapshot(list(walk(self, between)), sessions, self.acls, known=known)
        stream = data[HEADER_BYTES:-CHECKSUM_BYTES] + b"next packet"
        at = 0
        while (rest := self.shadow.feed(stream[at : at + chunk])) is None:
            at += chunk
        assert rest + stream[at + chunk :] == b"next packet"
        self.send_transactions()

    def send_transactions(self) -> None:
        for transaction in self.transactions:
            self.shadow.apply(transaction)
        self.transactions.clear()

    def add(self, path: str, data: bytes = b"", owner: int = 0) -> None:
        self.begin()
        self.record(*self.create(path, data, owner=owner), owner)


def with_a_lock() -> Source:
    source = Source()
    source.begin()
    source.open_session(SESSION)
    source.add("/lock", owner=SESSION)
    source.send_snapshot()
    return source


def mirror_to(target: FakeServer, *, resume: bool = False) -> AbstractAsyncContextManager[Mirror]:
    return mirroring(target.server, lambda _: None, resume=resume)


def contents(target: FakeServer) -> tuple[Tree, dict[int, int]]:
    tree, sessions = read_snapshot(b"".join(ZookeeperSnapshot(target.engine)))
    del tree[IMPORT_RECORD]
    sessions.pop(1)  # the fake server's own
    return tree, sessions


def phase(target: FakeServer) -> str:
    record = ImportRecord.decode(read(target.client, IMPORT_RECORD))
    assert record is not None
    return record.phase


def is_release(request: bytes) -> bool:
    return request.startswith(wire.request(wire.IMPORT, b"")) and request[12:14] == b"\xff\x03"


@pytest.fixture(autouse=True)
def _no_pauses(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(mirror_module, "RECONNECT_S", 0)


@pytest.mark.parametrize("seed", range(20))
async def test_target_equals_the_source_despite_lost_connections_snapshots_and_restarts(
    target: FakeServer, seed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(mirror_module, "ROUND_BYTES", 500)
    rng, source = random.Random(seed), Source()

    def write(count_max: int) -> None:
        for _ in range(rng.randrange(count_max)):
            random_transaction(source, rng)

    def interfere(request: bytes) -> Reply:
        """Change the source during each request, and lose some requests and responses."""
        write(3)
        source.send_transactions()
        if rng.random() < 0.04:
            if rng.random() < 0.5:
                target.client.call(request)
            raise ConnectionResetError
        return target.client.call(request)

    source.send_snapshot()
    for run in range(2):
        async with mirror_to(target, resume=True) as mirror:
            for _ in range(2):
                write(100)
                source.send_snapshot(lambda: write(3))
                target.call = interfere
                for _ in range(3):
                    await mirror.push(source.shadow)
                target.call = target.client.call
            assert target.engine.held
            if run:
                await mirror.release(source.shadow, "done")
    assert contents(target) == (source.tree, source.sessions)
    assert (target.engine.held, phase(target)) == (
        False,
        "released" if source.sessions else "complete",
    )
    assert source.shadow.state.digests_compared > 0
    assert target.engine.last_zxid > source.zxid


async def test_quota_arrives_with_its_usage_even_if_it_is_exceeded(target: FakeServer) -> None:
    target.engine.set_quota_enforcement(enabled=True)
    source, quota = Source(), "/zookeeper/quota/zz"
    for path in ("/zz", "/zz/1", quota):
        source.add(path, b"12")
    source.add(f"{quota}/zookeeper_limits", b"count=-1,bytes=-1=;byteHardLimit=-1;countHardLimit=1")
    source.add(f"{quota}/zookeeper_stats", b"count=0,bytes=0")
    async with mirror_to(target) as mirror:
        for count in (3, 4):
            source.send_snapshot()
            await mirror.push(source.shadow)
            source.add(f"/zz/{count}", b"12")
            source.send_transactions()
            await mirror.push(source.shadow)
            usage = read(target.client, f"{quota}/zookeeper_stats").decode()
            assert usage == f"count={count},bytes={2 * count}"
        await mirror.release(source.shadow, "")
    assert target.client.call(wire.create_request("/zz/5", wire.Znode(b"", wire.OPEN_ACL))).error


async def test_ephemeral_znode_without_a_session_is_dropped(target: FakeServer) -> None:
    source = with_a_lock()
    source.sessions.clear()
    source.send_snapshot()
    async with mirror_to(target) as mirror:
        await mirror.push(source.shadow)
        await mirror.release(source.shadow, "")
    assert "/lock" not in contents(target)[0]


async def test_source_with_the_record_of_an_earlier_migration_is_mirrored(
    target: FakeServer,
) -> None:
    source = with_a_lock()
    source.add(IMPORT_RECORD, ImportRecord("earlier", "/", "complete").encode())
    source.send_snapshot()
    async with mirror_to(target) as mirror:
        await mirror.push(source.shadow)
        assert phase(target) == "copying"
        await mirror.release(source.shadow, "")


def test_shadow_rejects_a_gap_and_a_wrong_digest() -> None:
    source = with_a_lock()
    source.add("/a")
    source.add("/b")
    with pytest.raises(ShadowError, match="gap"):
        source.shadow.apply(source.transactions[1])
    source.send_transactions()
    source.tree["/a"] = replace(source.tree["/a"], data=b"changed without a transaction")
    source.add("/c")
    with pytest.raises(ShadowError, match="digest mismatch"):
        source.send_transactions()


def test_digest_is_enforced_again_after_it_matches_with_non_ascii_names() -> None:
    source = with_a_lock()
    source.add("/größe")
    source.send_snapshot()
    intact = source.tree["/größe"]
    changed = replace(intact, data=b"changed without a transaction")

    source.tree["/größe"] = changed
    source.add("/a")
    source.send_transactions()
    assert source.shadow.state.is_digest_inconclusive

    source.tree["/größe"] = intact
    source.add("/b")
    source.send_transactions()
    assert source.shadow.state.digests_compared == 1

    source.tree["/größe"] = changed
    source.add("/c")
    with pytest.raises(ShadowError, match="digest mismatch"):
        source.send_transactions()


async def test_snapshot_that_never_matches_the_digest_is_not_released(target: FakeServer) -> None:
    source = with_a_lock()
    del source.tree["/lock"]
    source.add("/a")
    source.send_transactions()
    async with mirror_to(target) as mirror:
        with pytest.raises(ShadowError, match="digest mismatch"):
            await mirror.release(source.shadow, "")
    assert target.engine.held


async def test_target_that_another_superuser_changed_is_not_released(target: FakeServer) -> None:
    source = with_a_lock()
    async with mirror_to(target) as mirror:
        await mirror.push(source.shadow)
        create(target.client, "/other", b"")
        with pytest.raises(ClientError, match="another superuser"):
            await mirror.release(source.shadow, "")
        await mirror.revoke()
    assert (target.engine.held, phase(target)) == (True, "copying")


async def test_changes_that_a_forced_recovery_of_the_target_lost_are_sent_again(
    target: FakeServer,
) -> None:
    source = with_a_lock()
    async with mirror_to(target) as mirror:
        await mirror.push(source.shadow)
        survivor = restart(target.engine)
        source.begin()
        source.record(*source.set_data("/lock", b"lost"))
        source.send_transactions()
        await mirror.push(source.shadow)
        survivor.fork_cluster(cluster_id=bytes([1]) * 16, secret=bytes(32), now_ms=0)
        target.replace_engine(survivor)
        await mirror.release(source.shadow, "")
    assert read(target.client, "/lock") == b"lost"


async def test_target_with_data_is_not_held(target: FakeServer) -> None:
    create(target.client, "/other", b"")
    with pytest.raises(ClientError, match="already has znodes"):
        async with mirror_to(target, resume=True):
            pass
    assert not target.engine.held


async def test_unfinished_migration_is_continued_only_on_request(target: FakeServer) -> None:
    assert not await check_target(target.server, resume=True)
    async with mirror_to(target):
        assert await check_target(target.server, resume=True)
        with pytest.raises(ClientError, match="--resume"):
            await check_target(target.server, resume=False)


async def test_release_survives_a_lost_response_and_is_final(target: FakeServer) -> None:
    def lose_response(request: bytes) -> Reply:
        reply = target.client.call(request)
        if is_release(request):
            raise ConnectionResetError
        return reply

    source, target.call = with_a_lock(), lose_response
    async with mirror_to(target) as mirror:
        await mirror.release(source.shadow, "")
        await mirror.report("following", 1, "late")
        for late in (mirror.revoke(), mirror.push(with_a_lock().shadow)):
            with pytest.raises(AlreadyComplete):
                await late
    for resume in (False, True):
        with pytest.raises(AlreadyComplete):
            await check_target(target.server, resume=resume)
    assert (target.engine.held, phase(target)) == (False, "released")
    assert contents(target) == (source.tree, source.sessions)


@pytest.mark.parametrize("is_restarted", [False, True])
async def test_delayed_release_fails_after_a_revocation_or_a_takeover(
    target: FakeServer, *, is_restarted: bool
) -> None:
    delayed: list[bytes] = []

    def delay_release(request: bytes) -> Reply:
        if is_release(request):
            delayed.append(request)
        if delayed:
            raise ConnectionResetError
        return target.client.call(request)

    source = with_a_lock()
    async with mirror_to(target) as mirror:
        target.call = delay_release
        while not delayed:  # on a slow machine, the time may run out earlier
            with pytest.raises((ReleaseUnknown, CannotReach)) as raised:
                await mirror.release(source.shadow, "", timeout_s=0.2)
        assert raised.type is ReleaseUnknown
        with pytest.raises(ReleaseUnknown):
            await mirror.revoke(0.05)
        target.call = target.client.call
        if is_restarted:
            async with mirror_to(target, resume=True):
                with pytest.raises(Superseded):
                    await mirror.release(source.shadow, "")
        else:
            await mirror.revoke()
    # Even with the current epoch, the version of the record rejects it.
    (release,) = delayed
    epoch = (target.engine.last_zxid >> IMPORT_EPOCH_BITS).to_bytes(8)
    target.client.call(release[:4] + epoch + release[12:])
    assert (target.engine.held, phase(target)) == (True, "copying")


async def test_cancelled_push_loses_nothing(target: FakeServer) -> None:
    source, steps = with_a_lock(), 0
    async with mirror_to(target) as mirror:
        while True:
            steps += 1
            source.add(f"/{steps}")
            source.send_transactions()
            push = asyncio.create_task(mirror.push(source.shadow))
            for _ in range(steps):
                await asyncio.sleep(0)
            if not push.cancel():
                break
            await asyncio.wait([push])
        await push
    assert contents(target) == (source.tree, source.sessions)


@pytest.mark.parametrize(("epoch", "elections"), [(3, 10_000), (0x7000_0000, 1000)])
async def test_revived_source_stays_behind_the_target(
    target: FakeServer, epoch: int, elections: int
) -> None:
    """ZooKeeper refuses a client that has seen a later zxid. The second source is ahead of the clock."""
    source = Source(zxid=epoch << 32)
    source.send_snapshot()
    async with mirror_to(target) as mirror:
        await mirror.release(source.shadow, "")
    assert target.engine.last_zxid >> 32 > epoch + elections


async def test_elections_during_a_takeover_do_not_use_up_the_reserve(target: FakeServer) -> None:
    source = Source(zxid=0x10_0000 << 32)
    source.send_snapshot()
    async with mirror_to(target) as mirror:
        await mirror.push(source.shadow)
        source.zxid = target.engine.last_zxid >> 32 << 32
        source.add("/after-elections")
        source.send_transactions()
        await mirror.release(source.shadow, "")
    assert target.engine.last_zxid >> 32 > (source.zxid >> 32) + 1000


async def test_only_a_superuser_learns_how_many_sessions_are_awaited(target: FakeServer) -> None:
    async with mirror_to(target) as mirror:
        await mirror.release(with_a_lock().shadow, "done")
    for client, expected in ((target.client, 1), (EngineClient(target.engine), 0)):
        status = await read_status(client, counts_awaited=True)
        assert sum(status.awaited.values()) == expected


async def test_released_target_reports_the_sessions_that_await_their_clients(
    target: FakeServer,
) -> None:
    source = with_a_lock()
    async with mirror_to(target) as mirror:
        await mirror.release(source.shadow, "done")
        assert await mirror.count_awaited() == {source.sessions[SESSION]: 1}
        await mirror.conclude("clients missing", "0 of 1")
    assert phase(target) == "clients missing"
    with pytest.raises(AlreadyComplete):
        await check_target(target.server, resume=True)
