"""Tests for peer authentication with a shared secret, including secret rotation."""

import asyncio
import socket
from pathlib import Path

import pytest
from structlog.testing import capture_logs
from tests.integration.peer_nodes import CLUSTER, PeerNode, disk, on_uvloop, stop
from tests.integration.test_peers_tls import Authority

from harness.polling import async_wait_until
from raftkeeper._engine import FrameReader, frame_body
from raftkeeper.server.peers import link_limits
from raftkeeper.server.peers.authentication import is_challenge
from raftkeeper.server.peers.codec import pack
from raftkeeper.server.peers.handshake import (
    Hello,
    LocalMember,
    Purpose,
    Rejection,
    RejectionCause,
    decode_hello,
    encode_hello,
)

OURS, NEW, THEIRS = "o" * 40, "n" * 40, "t" * 40


def secret(directory: Path, *lines: str) -> Path:
    """Write `lines` to a new secret file in `directory`, and return its path."""
    path = directory / f"secret-{len(list(directory.iterdir()))}"
    path.write_text("\n".join(lines))
    return path


def hello(purpose: Purpose) -> bytes:
    """Encode a `Hello` handshake message from member 2 to member 1.

    Anyone can forge this message, because it contains no proof of the secret.
    """
    impostor = LocalMember(CLUSTER, 2, disk(2), 7, address="127.0.0.1:1", software="impostor")
    return encode_hello(Hello.of(impostor, purpose, 1, disk(1)))


async def write(port: int, *bodies: bytes) -> list[bytes]:
    """Send handshake frames and return the frames received."""
    reader, writer = await asyncio.open_connection("127.0.0.1", port)
    frames, received = FrameReader(link_limits.HELLO_BYTES_MAX), []
    for body in bodies:
        writer.write(frame_body(body))
        frames.add(await reader.read(1 << 16))
        while (response := frames.next_body()) is not None:
            received.append(response)
    writer.close()
    return received


@pytest.mark.parametrize("purpose", list(Purpose))
@on_uvloop
async def test_unauthenticated_peer_is_rejected(tmp_path: Path, purpose: Purpose) -> None:
    one = await PeerNode(1, secret_file=secret(tmp_path, OURS)).serve()
    for proof in ({"nonce": b"", "proofs": []}, {"nonce": b"n" * 16, "proofs": [b"p" * 32]}):
        challenge, rejection = await write(one.port, hello(purpose), pack(proof))
        assert is_challenge(challenge)
        response = decode_hello(rejection)
        assert isinstance(response, Rejection)
        assert response.cause is RejectionCause.SECRET
    assert one.events == []
    await stop(one)


@on_uvloop
async def test_members_with_different_secrets_cannot_connect(tmp_path: Path) -> None:
    one = await PeerNode(1, secret_file=secret(tmp_path, OURS)).serve()
    two = await PeerNode(2, secret_file=secret(tmp_path, THEIRS)).serve()
    three = await PeerNode(3).serve()
    one.set_peers(two, three)
    two.set_peers(one)
    three.set_peers(one)
    for node in (one, two, three):
        await async_wait_until(lambda node=node: node.transport.metrics.rejections["secret"] >= 3)
    assert one.events == two.events == []
    for dialer, dialed in ((three, one), (one, three)):
        with capture_logs() as lines:
            assert await dialer.transport.discover(dialed.address, 5.0) is None
        (line,) = (line for line in lines if line.get("peer") == dialed.address)
        assert "peer.secret_file" in line["reason"]
    await async_wait_until(lambda: "peer.secret_file" in str(one.transport.errors()))
    await stop(one, two, three)


@on_uvloop
async def test_secret_is_rotated_without_a_restart(tmp_path: Path) -> None:
    files = [secret(tmp_path, OURS), secret(tmp_path, OURS)]
    one, two = [
        await PeerNode(number, secret_file=file).serve() for number, file in enumerate(files, 1)
    ]
    one.set_peers(two)
    await async_wait_until(lambda: one.is_up(two) and two.is_up(one))
    for file, lines in (
        (files[0], f"{OURS}\n{NEW}"),
        (files[1], f"{OURS}\n{NEW}"),
        (files[0], NEW),
        (files[1], NEW),
    ):
        file.write_text(lines)
        links = one.transport.metrics.links_established
        one.transport.drop(2, "to dial again")
        await async_wait_until(
            lambda links=links: one.transport.metrics.links_established > links and one.is_up(two)
        )
    await stop(one, two)


@pytest.mark.parametrize("tls", [False, True])
@on_uvloop
async def test_idle_connections_do_not_block_peer_links(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, tls: bool
) -> None:
    monkeypatch.setattr(link_limits, "HANDSHAKE_TIMEOUT_S", 1000.0)
    authority = Authority(tmp_path / "ca")
    tls_settings = [authority.sign(name) if tls else None for name in ("node-1", "node-2")]
    file = secret(tmp_path, OURS)
    one = await PeerNode(1, secret_file=file, tls=tls_settings[0]).serve()
    silent = [
        socket.create_connection(("127.0.0.1", one.port)) for _ in range(link_limits.HANDSHAKES_MAX)
    ]
    listener = one.transport._listener
    assert listener is not None
    await async_wait_until(lambda: len(listener._handshakes) == link_limits.HANDSHAKES_MAX)
    two = await PeerNode(2, secret_file=file, tls=tls_settings[1]).serve()
    two.set_peers(one)
    await async_wait_until(lambda: one.is_up(two))
    assert one.transport.metrics.handshakes_overflowed > 0
    for sock in silent:
        sock.close()
    await async_wait_until(lambda: not listener._handshakes)
    await stop(one, two)
