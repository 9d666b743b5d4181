"""Tests that this version reads the data directories, backups and peer traffic of earlier versions.

If one of these tests fails, fix the code and not the sample. See docs/reference/versioning.md.
"""

import asyncio
import json
import secrets
import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from tests.formats import samples
from tests.integration.test_peers_snapshots import Disk

from harness.cluster import Node
from harness.cluster.node import TOKEN
from harness.cluster.ports import HOST, free_port
from harness.command import run_command
from harness.polling import async_wait_until
from harness.raw_client import RawClient
from raftkeeper._engine import FrameReader, frame_body
from raftkeeper.backup.local_engine import empty_engine
from raftkeeper.client.admin import Access, AdminClient
from raftkeeper.protocol import wire
from raftkeeper.raft import Entry, Membership
from raftkeeper.raft.messages import BATCH, CONFIG, Append
from raftkeeper.server.basics.feature_level import FEATURE_LEVEL
from raftkeeper.server.peers import codec
from raftkeeper.server.peers.authentication import Credentials, Role, SecretFile, accept_handshake
from raftkeeper.server.peers.handshake import Hello, Purpose, decode_hello, protocol_of
from raftkeeper.server.peers.peer_connection import PeerConnection
from raftkeeper.server.peers.peer_metrics import PeerMetrics
from raftkeeper.server.peers.peer_snapshots import SnapshotFetcher, SnapshotServer

VERSIONS = sorted(path.parent.name for path in samples.HERE.glob(f"*/{samples.EXPECTED}"))
assert VERSIONS, "the samples are missing"

Frames = list[bytes]


@pytest.fixture(params=VERSIONS)
def sample(request: pytest.FixtureRequest) -> Path:
    return samples.HERE / request.param


@pytest.fixture
def expected(sample: Path) -> Any:
    return json.loads((sample / samples.EXPECTED).read_bytes())


def make_node(directory: Path) -> Node:
    """Return a member that starts from the data directory in `directory`."""
    (directory / "secret").write_text(secrets.token_hex())
    return Node(
        directory,
        admin=True,
        ensemble_join="true",
        peer_port=free_port(),
        peer_secret_file=directory / "secret",
        client_address=samples.CLIENT_ADDRESS,
        session_max_timeout_ms=samples.SESSION_TIMEOUT_MS,
    )


def test_node_continues_from_the_data_directory(
    sample: Path, expected: Any, tmp_path: Path
) -> None:
    shutil.unpack_archive(sample / samples.DATA, tmp_path / "data")
    with make_node(tmp_path) as node:
        assert samples.read_znodes(node.port) == expected["znodes"]
        endpoint = f"{HOST}:{node.admin_port}"
        status = AdminClient(Access((endpoint,), TOKEN, None, 60)).ask(
            endpoint, "GET", "/v1/status"
        )
        assert status["identity"].items() >= expected["identity"].items()

        for session in expected["sessions"]:
            root, password = session["root"], bytes.fromhex(session["password"])
            with RawClient(node.port, 60) as owner:
                owner.handshake(samples.SESSION_TIMEOUT_MS, session["id"], password)
                assert owner.session == session["id"]
                assert owner.get(f"{root}/private").error == wire.NO_AUTH
                created = owner.create(f"{root}/container/n-", b"", wire.SEQUENTIAL)
                assert created.data().endswith(b"n-0000000003")
                assert owner.call(wire.CLOSE_SESSION, b"").error == wire.OK
        gone = expected["znodes"].keys() - samples.read_znodes(node.port).keys()
        assert gone == {"/in-snapshot/ephemeral", "/in-log/ephemeral"}


def test_backup_can_be_restored(sample: Path, expected: Any, tmp_path: Path) -> None:
    (snapshot,) = shutil.copytree(sample / samples.BACKUPS, tmp_path / "backups").glob("*.snap")
    node = make_node(tmp_path)
    run_command(
        *("restore", "/", "--from-backup", snapshot.as_uri(), "--to-data-dir", node.data_directory),
        *("--address", f"{HOST}:{node.settings['peer_port']}"),
    )
    with node:
        # This includes the ephemeral znode, which remains until its session times out.
        assert samples.read_znodes(node.port) == expected["backup"]["znodes"]
        assert node.events("ensemble.feature_level")[0]["in_use"] == FEATURE_LEVEL


def recorded(sample: Path, purpose: Purpose) -> list[tuple[Frames, Frames]]:
    """Return the dialer's and the acceptor's frames of each recorded connection with this purpose."""
    connections = [
        ([*map(bytes.fromhex, one["dialer"])], [*map(bytes.fromhex, one["acceptor"])])
        for one in json.loads((sample / samples.PEERS).read_bytes())["connections"]
    ]
    found = [one for one in connections if decode_hello(one[0][0]).purpose is purpose]
    assert found
    return found


def receiving(frames: Frames) -> PeerConnection:
    """Return a connection that receives `frames`, and discards what is sent."""
    connection = PeerConnection()
    connection.data_received(b"".join(map(frame_body, frames)))
    return connection


@pytest.mark.parametrize("purpose", [Purpose.DISCOVERY, Purpose.MESSAGES, Purpose.SNAPSHOT])
async def test_both_sides_of_a_handshake_are_authenticated(
    sample: Path, purpose: Purpose, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "secret").write_text(json.loads((sample / samples.PEERS).read_bytes())["secret"])
    credentials = Credentials(secret_file=SecretFile(tmp_path / "secret"))
    for dialer, (challenge, hello, proof, *_) in recorded(sample, purpose):
        nonce = codec.unpack(challenge)["challenge"]
        monkeypatch.setattr(secrets, "token_bytes", lambda _, nonce=nonce: nonce)

        accepted = await accept_handshake(receiving(dialer), credentials)

        assert (accepted.is_challenged, accepted.rejection) == (True, None)
        response = decode_hello(accepted.transcript.add(hello))
        assert accepted.transcript.is_proven(proof, Role.ACCEPTOR)
        assert isinstance(response, Hello)
        assert protocol_of(accepted.hello)
        assert protocol_of(response)


def read_streams(sample: Path) -> Iterator[bytes]:
    """Yield what each side of a connection sent after the handshake, and the bulk data reassembled from that."""
    for dialer, acceptor in recorded(sample, Purpose.MESSAGES):
        for frames in (dialer[2:], acceptor[3:]):
            stream = b"".join(map(frame_body, frames))
            yield stream
            yield b"".join(one.data for one in decode(stream) if isinstance(one, codec.Fragment))


def decode(stream: bytes) -> list[Any]:
    return codec.MESSAGE_CODEC.read(FrameReader(1 << 20), stream)


def read_entries(sample: Path) -> list[Entry]:
    """Return the log that the recorded appends produce."""
    messages = [message for stream in read_streams(sample) for message in decode(stream)]
    appends = [message for message in messages if isinstance(message, Append)]
    appends.sort(key=lambda append: append.term)
    by_index = {entry.index: entry for append in appends for entry in append.entries}
    return sorted(by_index.values())


def test_messages_are_encoded_as_they_were_recorded(sample: Path) -> None:
    for stream in read_streams(sample):
        assert b"".join(map(codec.MESSAGE_CODEC.frame, decode(stream))) == stream


def test_replicated_entries_produce_the_same_digest(sample: Path, expected: Any) -> None:
    """With another digest, an upgraded member would conclude that it has diverged."""
    engine, wanted = empty_engine(), expected["digest"]
    for entry in read_entries(sample)[: wanted["index"]]:
        while not engine.apply(entry.index, entry.payload if entry.kind == BATCH else b"", 0):
            pass
    index, _, digest = engine.digest()
    del engine  # only this thread may free it
    assert {"index": index, "value": f"{digest:016x}"} == wanted


def test_replicated_memberships_are_decoded(sample: Path, expected: Any) -> None:
    entries = read_entries(sample)
    memberships = [Membership.decode(entry.payload) for entry in entries if entry.kind == CONFIG]
    assert any(membership.is_joint for membership in memberships)
    (grant,) = {membership.grant for membership in memberships} - {None}
    assert [grant.member, grant.holder, grant.granted_ms] == [
        expected["backup"]["grant"][name] for name in ("member_id", "holder", "granted_ms")
    ]


async def test_both_sides_of_a_snapshot_transfer_are_understood(sample: Path) -> None:
    ((fetcher_frames, sender_frames),) = recorded(sample, Purpose.SNAPSHOT)
    (snapshot,) = (sample / samples.BACKUPS).glob("*.snap")
    content, disk, metrics = snapshot.read_bytes(), Disk(), PeerMetrics()

    async def connect(_member: int, _attempt: int) -> PeerConnection:
        return receiving(sender_frames[3:])

    sender = SnapshotServer(Disk(content), bytes_per_s=0, metrics=metrics, now_us=lambda: 0)
    fetcher = SnapshotFetcher(disk, connect, lambda _: None, metrics)
    try:
        sender.serve(receiving(fetcher_frames[2:]), 2)
        fetcher.start(1, 1)
        await async_wait_until(lambda: metrics.snapshots_sent and disk.finished)
    finally:
        await asyncio.gather(sender.stop(), fetcher.stop())
    assert disk.finished == [content]
