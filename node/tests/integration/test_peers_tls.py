"""Tests for mutual TLS between members, including certificate renewal."""

import asyncio
import os
import shutil
import socket
import ssl
from contextlib import suppress
from pathlib import Path

import pytest
from structlog.testing import capture_logs
from tests.integration.peer_nodes import PeerNode, on_uvloop, stop

from harness.cluster.certificates import CertificateAuthority
from harness.polling import async_wait_until
from raftkeeper.raft.messages import Heartbeat
from raftkeeper.server.basics.node_error import NodeError
from raftkeeper.server.interfaces import ForwardedBatch
from raftkeeper.server.peers.handshake import Hello
from raftkeeper.server.peers.peer_connection import dial_peer
from raftkeeper.server.ports.tls import PeerTls, PeerTlsSettings


class Authority(CertificateAuthority):
    def sign(self, name: str) -> PeerTlsSettings:
        """Issue or renew the certificate for a DNS name."""
        file = self.issue(name, self.directory / f"{name}.pem", hosts=[name])
        key_file = shutil.copyfile(file, file.with_suffix(".key"))
        return PeerTlsSettings(file, key_file, self.file)


@on_uvloop
async def test_peer_link_uses_a_renewed_tls_certificate(tmp_path: Path) -> None:
    authority = Authority(tmp_path / "ca")
    first, second = authority.sign("node-1"), authority.sign("node-2")
    one, two = await PeerNode(1, tls=first).serve(), await PeerNode(2, tls=second).serve()
    one.set_peers(two)
    await async_wait_until(lambda: one.is_up(two) and two.is_up(one))
    one.transport.send(Heartbeat(1, 2, 1, 1, 1))
    two.transport.send_batch(1, ForwardedBatch(1, 1, os.urandom(1_000_000)))
    await async_wait_until(lambda: two.received and one.received)
    authority.sign("node-2")
    tls = two.transport._credentials.tls
    assert tls is not None
    one.transport.drop(2, "to dial again")
    await async_wait_until(
        lambda: tls.files.reloads == 1 and one.is_up(two) and len(one.events) == 3
    )
    await stop(one, two)


@on_uvloop
async def test_member_is_probed_at_an_ip_address_that_dns_does_not_have(tmp_path: Path) -> None:
    authority = Authority(tmp_path / "ca")
    one = await PeerNode(1, tls=authority.sign("node-1")).serve()
    two = await PeerNode(2, tls=authority.sign("node-2")).serve()
    response = await one.transport._probe(f"node-2:{two.port}", 60, via=two.address)
    assert isinstance(response, Hello)
    assert response.member_id == 2
    await stop(one, two)


@on_uvloop
async def test_peer_without_a_trusted_certificate_is_rejected(tmp_path: Path) -> None:
    ours, theirs = Authority(tmp_path / "a"), Authority(tmp_path / "b")
    one = await PeerNode(1, tls=ours.sign("node-1")).serve()
    two = await PeerNode(2, tls=theirs.sign("node-2")).serve()
    three = await PeerNode(3).serve()
    for node, others in ((one, (two, three)), (two, (one,)), (three, (one,))):
        node.set_peers(*others)
    for node in (one, two, three):
        await async_wait_until(lambda node=node: node.transport.metrics.connects_failed >= 3)
    assert [event for node in (one, two, three) for event in node.events if event[0] == "up"] == []
    await stop(one, two, three)


@on_uvloop
async def test_rejected_certificate_is_logged_by_the_dialer_and_the_listener(
    tmp_path: Path,
) -> None:
    ours, theirs = Authority(tmp_path / "a"), Authority(tmp_path / "b")
    theirs.file.write_text(theirs.file.read_text() + ours.file.read_text())
    one = await PeerNode(1, tls=ours.sign("node-1")).serve()
    two = await PeerNode(2, tls=theirs.sign("node-2")).serve()
    with capture_logs() as lines:
        one.set_peers(two)
        two.set_peers(one)
        await async_wait_until(lambda: sum(line["event"] == "peer.rejected" for line in lines) == 2)
    reasons = {line["peer"]: line["reason"] for line in lines if line["event"] == "peer.rejected"}
    assert set(reasons) == {"member 2 at 127.0.0.1", "unauthenticated peer at 127.0.0.1"}
    assert all("against peer.tls_ca" in one for one in reasons.values()), reasons
    await stop(one, two)


@on_uvloop
async def test_certificate_name_must_match_the_allowed_patterns(tmp_path: Path) -> None:
    authority = Authority(tmp_path)
    mine = authority.sign("node-1.rk")
    strict = PeerTlsSettings(mine.certificate_file, mine.key_file, mine.ca_file, ("*.RK",))
    one = await PeerNode(1, tls=strict).serve()
    two = await PeerNode(2, tls=authority.sign("node-2.rk")).serve()
    three = await PeerNode(3, tls=authority.sign("printer")).serve()
    for node in (two, three):
        node.set_peers(one)
    await async_wait_until(lambda: two.is_up(one))
    await async_wait_until(lambda: three.transport.metrics.rejections["name"] >= 2)
    assert not three.is_up(one)
    await stop(one, two, three)


def test_invalid_tls_key_fails_startup_but_is_ignored_on_reload(tmp_path: Path) -> None:
    authority = Authority(tmp_path)
    settings = authority.sign("node-1")
    contexts = PeerTls(settings)
    before = contexts.client()
    settings.key_file.write_text("no key")
    assert contexts.client() is before
    assert contexts.client() is before
    with pytest.raises(NodeError, match="do not match"):
        PeerTls(settings)
    settings.key_file.unlink()
    assert contexts.client() is before
    with pytest.raises(NodeError, match="cannot read"):
        PeerTls(settings)
    authority.sign("node-1")
    assert contexts.client() is not before
    assert contexts.files.reloads == 1
    asyncio.set_event_loop(None)


@on_uvloop
async def test_dial_that_is_canceled_as_the_handshake_ends_logs_no_error(tmp_path: Path) -> None:
    settings = Authority(tmp_path / "ca").sign("node-1")
    peer, tls = await PeerNode(1, tls=settings).serve(), PeerTls(settings)
    loop, errors = asyncio.get_running_loop(), []
    loop.set_exception_handler(lambda _, context: errors.append(context["message"]))
    begun, canceled = asyncio.Event(), asyncio.Event()

    def cancel() -> None:
        with suppress(asyncio.CancelledError):
            dial.throw(asyncio.CancelledError())
        canceled.set()

    class Session(ssl.SSLObject):
        def do_handshake(self) -> None:
            begun.set()
            super().do_handshake()
            loop.call_soon(cancel)

    tls.client().sslobject_class = Session
    # Step through the dial by hand, so that the whole handshake passes before it resumes, as on a busy machine.
    addresses = await peer.transport._resolver.resolve(peer.address)
    dial = dial_peer(peer.address, addresses, 0, tls=tls, open_socket=socket.socket)
    while not begun.is_set():
        await asyncio.wait([dial.send(None)])
    await async_wait_until(canceled.is_set)
    await stop(peer)
    assert errors == []
