"""Tests for the quorum protocol and link, on streams that a healthy ensemble rarely produces."""

import asyncio
import socket
import struct
from collections.abc import AsyncIterator
from contextlib import closing

import pytest
from tests.model import zab
from tests.model.zab import packet, snapshot_body

from raftkeeper.client.errors import ClientError, ConnectionLost
from raftkeeper.migration.config.members import Member
from raftkeeper.migration.takeover import link as link_module
from raftkeeper.migration.takeover import quorum_protocol
from raftkeeper.migration.takeover.link import LeaderLink
from raftkeeper.migration.takeover.quorum_protocol import (
    QuorumObserver,
    QuorumWitness,
    Reconfigured,
)
from raftkeeper.migration.takeover.shadow import Shadow

FIRST, SECOND = 1 << 32, 2 << 32
SYNCHRONIZED = packet(zab.NEWLEADER, FIRST) + packet(zab.UPTODATE, -1)
SNAPSHOT = packet(zab.LEADERINFO, FIRST) + packet(zab.SNAP, FIRST) + snapshot_body({7: 4000})


def transaction(kind: int, zxid: int, operation: int = -1, time_ms: int = 0) -> bytes:
    return packet(kind, zxid, struct.pack(">qiqqii", 1, 1, zxid, time_ms, operation, 0))


def observer() -> QuorumObserver:
    role = QuorumObserver(None, Shadow, "")
    role.receive(SNAPSHOT + SYNCHRONIZED + transaction(zab.INFORM, FIRST + 1))
    return role


def witness() -> QuorumWitness:
    role = QuorumWitness(2, "")
    role.receive(packet(zab.LEADERINFO, FIRST) + packet(zab.TRUNC, FIRST) + SYNCHRONIZED)
    return role


def test_stream_can_be_split_anywhere() -> None:
    role = QuorumObserver(None, Shadow, "")
    for byte in SNAPSHOT + SYNCHRONIZED + transaction(zab.INFORM, FIRST + 1):
        role.receive(bytes([byte]))
    assert role.shadow is not None
    assert (role.shadow.zxid, role.shadow.session_timeouts_ms()) == (FIRST + 1, [4000])


def test_truncation_is_accepted_only_within_the_epoch() -> None:
    shadow = observer().shadow
    repeated = b"".join(transaction(zab.INFORM, FIRST + n) for n in (1, 2))
    again = QuorumObserver(shadow, Shadow, "")
    again.receive(packet(zab.LEADERINFO, FIRST) + packet(zab.TRUNC, FIRST) + repeated)
    assert shadow is not None
    assert shadow.zxid == FIRST + 2
    later = QuorumObserver(shadow, Shadow, "")
    with pytest.raises(ConnectionLost, match="cannot continue after zxid 0x100000002"):
        later.receive(packet(zab.LEADERINFO, SECOND) + packet(zab.TRUNC, FIRST))


def test_proposal_is_acknowledged_only_after_its_commit() -> None:
    role = witness()
    assert role.receive(transaction(zab.PROPOSAL, FIRST + 1)) == b""
    assert role.receive(packet(zab.COMMIT, FIRST + 1)) == packet(zab.ACK, FIRST + 1, b"")


@pytest.mark.parametrize(
    "data", [transaction(zab.PROPOSAL, FIRST + 1, 16), packet(9, FIRST + 1), packet(19, FIRST + 1)]
)
def test_reconfiguration_ends_the_migration(data: bytes) -> None:
    with pytest.raises(Reconfigured):
        witness().receive(data)


@pytest.mark.parametrize(
    ("data", "message"),
    [
        (b"".join(transaction(zab.PROPOSAL, FIRST + n) for n in (1, 2, 3)), "proposals exceed"),
        (packet(zab.PROPOSAL, FIRST + 1, bytes(101))[:16], "a packet of 101 bytes"),
        (packet(zab.PROPOSAL, FIRST + 1, b"short"), "malformed"),
        (packet(zab.COMMIT, FIRST + 1), "without proposing"),
        (bytes(20), "does not speak"),
    ],
    ids=["backlog", "packet", "transaction", "commit", "garbage"],
)
def test_bad_stream_ends_the_connection(
    data: bytes, message: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(quorum_protocol, "BACKLOG_BYTES_MAX", 100)
    with pytest.raises(ConnectionLost, match=message):
        witness().receive(data)


def test_leader_must_prove_the_password() -> None:
    def sasl(status: int, token: bytes) -> bytes:
        return struct.pack(">qii", 0x5F2435013501EDCC, status, len(token)) + token

    role = QuorumObserver(None, Shadow, "peer:secret")
    assert b"zookeeper-quorum/zk-quorum-sasl-md5" in role.receive(sasl(0, b'nonce="n"'))
    with pytest.raises(ClientError, match="does not know the password"):
        role.receive(sasl(1, b"rspauth=0"))


@pytest.fixture
async def link() -> AsyncIterator[LeaderLink[QuorumObserver]]:
    near, far = socket.socketpair()
    with far, closing(LeaderLink(Member(1, "zk", 1), observer())) as opened:
        await opened.open(near, None)
        yield opened
    await asyncio.sleep(0)


async def test_link_that_falls_behind_is_closed(link: LeaderLink[QuorumObserver]) -> None:
    link.data_received(transaction(zab.INFORM, FIRST + 2, time_ms=100_000))
    link.check()
    link.data_received(transaction(zab.INFORM, FIRST + 3, time_ms=69_000))
    with pytest.raises(ConnectionLost, match="fell more than 30 s behind"):
        link.check()


async def test_silent_link_is_closed(
    link: LeaderLink[QuorumObserver], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(link_module, "LAG_S_MAX", 0.1)
    with pytest.raises(ConnectionLost, match="sent nothing"):
        await link.until(lambda: False)
    assert not link.was_closed_by_leader
