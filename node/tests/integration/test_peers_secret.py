"""The shared secret on real links: every purpose is behind it, on both sides, and it can be replaced."""

import asyncio
import socket
from pathlib import Path

import pytest
from structlog.testing import capture_logs
from tests.integration.peer_nodes import CLUSTER, Node, disk, on_uvloop, stop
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
    """A file of its own for each member."""
    path = directory / f"secret-{len(list(directory.iterdir()))}"
    path.write_text("\n".join(lines))
    return path


def hello(purpose: Purpose) -> bytes:
    """Member 2 dials member 1, as anybody could say who has heard their names."""
    stranger = LocalMember(CLUSTER, 2, disk(2), 7, "127.0.0.1:1", "stranger", 1 << 20)
    return encode_hello(Hello.of(stranger, purpose, 1, disk(1)))


async def write(port: int, *bodies: bytes) -> list[bytes]:
    """What a stranger hears that says this, until it is sent away."""
    reader, writer = await asyncio.open_connection("127.0.0.1", port)
    frames, heard = FrameReader(link_limits.HELLO_BYTES_MAX), []
    for body in bodies:
        writer.write(frame_body(body))
        frames.add(await reader.read(1 << 16))
        while (answer := frames.next_body()) is not None:
            heard.append(answer)
    writer.close()
    return heard


@pytest.mark.parametrize("purpose", list(Purpose))
@on_uvloop
async def test_a_stranger_learns_nothing_and_gets_nothing(tmp_path: Path, purpose: Purpose) -> None:
    """Whatever it wants: it hears a random number, and that it does not know the secret."""
    one = await Node(1, secret_file=secret(tmp_path, OURS)).serve()
    for proof in ({"nonce": b"", "proofs": []}, {"nonce": b"n" * 16, "proofs": [b"p" * 32]}):
        challenge, refused = await write(one.port, hello(purpose), pack(proof))
        assert is_challenge(challenge)
        answer = decode_hello(refused)
        assert isinstance(answer, Rejection)
        assert answer.cause is RejectionCause.SECRET
    assert one.events == []
    await stop(one)


@on_uvloop
async def test_members_without_the_same_secret_get_no_link(tmp_path: Path) -> None:
    """Neither side is taken in, whoever dials; and a discover finds nobody, and says why. One without a secret
    asks nothing.
    """
    one = await Node(1, secret_file=secret(tmp_path, OURS)).serve()
    two = await Node(2, secret_file=secret(tmp_path, THEIRS)).serve()
    three = await Node(3).serve()
    one.knows(two, three)
    two.knows(one)
    three.knows(one)
    for node in (one, two, three):
        await async_wait_until(lambda node=node: node.transport.metrics.rejections["secret"] >= 3)
    assert one.events == two.events == []
    for dialer, dialed in ((three, one), (one, three)):
        with capture_logs() as lines:
            assert await dialer.transport.discover(dialed.address, 5.0) is None
        (line,) = (line for line in lines if line.get("peer") == dialed.address)
        assert "peer.secret_file" in line["reason"]
    await async_wait_until(lambda: "peer.secret_file" in one.transport.views()[0].last_error)
    await stop(one, two, three)


@on_uvloop
async def test_the_secret_is_replaced_while_members_run(tmp_path: Path) -> None:
    """The new one beside the old one on each, then the old one out on each: every link can be made anew."""
    files = [secret(tmp_path, OURS), secret(tmp_path, OURS)]
    one, two = [
        await Node(number, secret_file=file).serve() for number, file in enumerate(files, 1)
    ]
    one.knows(two)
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
async def test_silent_connections_keep_no_member_out(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, tls: bool
) -> None:
    """As many as there are places, each for as long as it is left alone."""
    monkeypatch.setattr(link_limits, "HANDSHAKE_TIMEOUT_S", 1000.0)
    authority = Authority(tmp_path / "ca")
    shown = [authority.sign(name) if tls else None for name in ("node-1", "node-2")]
    file = secret(tmp_path, OURS)
    one = await Node(1, secret_file=file, tls=shown[0]).serve()
    silent = [
        socket.create_connection(("127.0.0.1", one.port)) for _ in range(link_limits.HANDSHAKES_MAX)
    ]
    listener = one.transport._listener
    assert listener is not None
    await async_wait_until(lambda: len(listener._greetings) == link_limits.HANDSHAKES_MAX)
    two = await Node(2, secret_file=file, tls=shown[1]).serve()
    two.knows(one)
    await async_wait_until(lambda: one.is_up(two))
    assert one.transport.metrics.handshakes_overflowed > 0
    for sock in silent:
        sock.close()
    await async_wait_until(lambda: not listener._greetings)
    await stop(one, two)
