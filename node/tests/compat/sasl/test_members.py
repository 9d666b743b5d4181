"""Tests for Kerberos authentication between members, using a real KDC."""

import asyncio
import os
import threading
from collections.abc import Iterator
from pathlib import Path

import pytest
from kazoo.client import KazooClient
from tests.compat.sasl.kdc import REALM, Kdc, missing_requirement
from tests.compat.sasl.logins import python_path
from tests.compat.sasl.packages import packages
from tests.integration.peer_nodes import PeerNode, on_uvloop, stop
from tests.integration.test_peers_secret import OURS, THEIRS, hello, secret, write

from harness.cluster import Ensemble
from harness.polling import async_wait_until
from raftkeeper.protocol.sasl import AuthenticationFailed
from raftkeeper.server.basics.node_error import NodeError
from raftkeeper.server.lifecycle.node_settings import open_tickets
from raftkeeper.server.peers import link_limits
from raftkeeper.server.peers.authentication import Tickets
from raftkeeper.server.peers.codec import pack
from raftkeeper.server.peers.handshake import Purpose, Rejection, RejectionCause, decode_hello
from raftkeeper.server.settings.ensemble_sections import Peer

pytestmark = [pytest.mark.compat, pytest.mark.timeout(600)]

MEMBERS = f"keeper/*@{REALM}"


@pytest.fixture(name="kdc")
def _kdc(
    tmp_path_factory: pytest.TempPathFactory, monkeypatch: pytest.MonkeyPatch
) -> Iterator[Kdc]:
    if missing := missing_requirement():
        pytest.skip(missing)
    monkeypatch.syspath_prepend(packages())
    with Kdc(tmp_path_factory.mktemp("kdc")) as kdc:
        for name, value in kdc.environment.items():
            monkeypatch.setenv(name, value)
        yield kdc


def tickets(kdc: Kdc, name: str) -> Tickets:
    """Create a principal, and return credentials that a member can use to authenticate with its peers."""
    principal = f"{name}@{REALM}"
    keytab = str(kdc.keytab(principal))
    return open_tickets(
        Peer(kerberos_keytab=keytab, kerberos_principal=principal, kerberos_members=(MEMBERS,))
    )


def test_kerberos_ensemble_survives_a_kdc_outage(kdc: Kdc, tmp_path: Path) -> None:
    ensemble = Ensemble(tmp_path, peer_kerberos_members=MEMBERS)
    for number, node in ensemble.nodes.items():
        principal = f"keeper/host-{number}@{REALM}"
        del node.settings["peer_secret_file"]
        node.settings |= {
            "peer_kerberos_principal": principal,
            "peer_kerberos_keytab": kdc.keytab(principal),
        }
        node.environment = {"PYTHONPATH": python_path(), "HOME": str(node.directory)}
    with ensemble:
        leader = ensemble.leader()
        ensemble.nodes[leader].kill()
        ensemble.leader()
        ensemble.nodes[leader].start()
        kdc.close()
        # The others still have tickets for it, but it can get none to dial them back.
        ensemble.nodes[leader].kill()
        ensemble.nodes[leader].start()
        client = KazooClient(ensemble.hosts(leader))
        client.start()
        assert client.create("/a") == "/a"
        client.stop()
        client.close()
    assert list(tmp_path.glob("*/.raftkeeper")) == []


@pytest.mark.parametrize("purpose", list(Purpose))
@on_uvloop
async def test_peer_without_a_kerberos_ticket_is_rejected(kdc: Kdc, purpose: Purpose) -> None:
    one = await PeerNode(1, tickets=tickets(kdc, "keeper/a")).serve()
    for ticket in (b"", b"no ticket"):
        _, frame = await write(one.port, hello(purpose), pack({"token": ticket}))
        reply = decode_hello(frame)
        assert isinstance(reply, Rejection)
        assert reply.cause is RejectionCause.TICKET
    assert one.events == []
    await stop(one)


@pytest.mark.parametrize(
    ("name", "word", "cause"),
    [
        ("hbase/b", OURS, "ticket"),
        ("keeper", OURS, "ticket"),
        ("", OURS, "ticket"),
        ("keeper/b", THEIRS, "secret"),
    ],
)
@on_uvloop
async def test_peers_require_both_kerberos_ticket_and_secret(
    kdc: Kdc, tmp_path: Path, name: str, word: str, cause: str
) -> None:
    one = await PeerNode(
        1, tickets=tickets(kdc, "keeper/a"), secret_file=secret(tmp_path, OURS)
    ).serve()
    two = await PeerNode(
        2, tickets=tickets(kdc, name) if name else None, secret_file=secret(tmp_path, word)
    ).serve()
    for dialer, acceptor in ((one, two), (two, one)):
        rejections = dialer.transport.metrics.rejections
        rejections.clear()
        dialer.set_peers(acceptor)
        await async_wait_until(lambda rejections=rejections: rejections[cause] > 0)
        dialer.set_peers()
    assert one.events == two.events == []
    await stop(one, two)


@on_uvloop
async def test_intercepted_ticket_is_rejected(kdc: Kdc) -> None:
    """Only a ticket's owner can sign the peer handshake, so a stolen ticket is rejected even on its first use."""
    own = tickets(kdc, "keeper/a")
    one = await PeerNode(1, tickets=own).serve()
    ticket, _ = await tickets(kdc, "keeper/b").get_ticket(own.principal)
    *_, frame = await write(
        one.port, hello(Purpose.MESSAGES), pack({"token": ticket}), pack({"token": b"x"})
    )
    reply = decode_hello(frame)
    assert isinstance(reply, Rejection)
    assert reply.cause is RejectionCause.TICKET
    await stop(one)


def test_peer_authentication_cannot_be_replayed(kdc: Kdc) -> None:
    one, two = tickets(kdc, "keeper/a"), tickets(kdc, "keeper/b")
    ticket, sign = asyncio.run(one.get_ticket(two.principal))
    proof, verify = asyncio.run(two.accept(ticket))
    signature = sign(proof, b"first")
    with pytest.raises(AuthenticationFailed):
        verify(signature, b"second")
    verify(signature, b"first")
    for forged in (proof, b""):
        _, sign = asyncio.run(one.get_ticket(two.principal))
        with pytest.raises(AuthenticationFailed):
            sign(forged, b"second")


@on_uvloop
async def test_ticket_requests_to_an_unresponsive_kdc_share_one_thread(kdc: Kdc) -> None:
    """While the KDC hangs, repeated connection attempts must not accumulate blocked threads."""
    one = tickets(kdc, "keeper/a")
    with kdc.paused():
        before = set(threading.enumerate())
        for _ in range(3):
            with pytest.raises(AuthenticationFailed, match="timed out waiting for the KDC"):
                await one.get_ticket(one.principal)
        (asking,) = set(threading.enumerate()) - before
    await async_wait_until(lambda: not asking.is_alive())
    assert await one.get_ticket(one.principal)


@on_uvloop
async def test_hung_keytab_blocks_one_thread_and_not_the_event_loop(
    kdc: Kdc, monkeypatch: pytest.MonkeyPatch
) -> None:
    principal = f"keeper/a@{REALM}"
    keytab = kdc.keytab(principal)
    one = open_tickets(Peer(kerberos_keytab=str(keytab), kerberos_principal=principal))
    ticket, _ = await one.get_ticket(principal)
    keytab.unlink()
    os.mkfifo(keytab)
    monkeypatch.setattr(link_limits, "HANDSHAKE_TIMEOUT_S", 0.1)
    for _ in range(3):
        with pytest.raises(AuthenticationFailed, match="timed out reading"):
            await one.accept(ticket)
    (reading,) = (thread for thread in threading.enumerate() if thread.name == "keytab")
    with keytab.open("wb"):
        keytab.unlink()
    await async_wait_until(lambda: not reading.is_alive())


def test_startup_fails_if_the_keytab_has_no_key_for_the_principal(kdc: Kdc) -> None:
    keytab = str(kdc.keytab(f"other@{REALM}"))
    with pytest.raises(NodeError, match=r"peer\.kerberos_keytab"):
        open_tickets(Peer(kerberos_keytab=keytab, kerberos_principal=f"keeper/a@{REALM}"))
