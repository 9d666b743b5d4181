"""Tests for the lifecycle of a real node: sessions, restarts, crashes and shutdown."""

import threading
from collections.abc import Iterator
from pathlib import Path

import pytest

from harness.cluster import Node
from harness.polling import wait_until
from harness.raw_client import RawClient
from raftkeeper.protocol.wire import EPHEMERAL, PING

pytestmark = pytest.mark.real_command


@pytest.fixture
def node(tmp_path: Path) -> Iterator[Node]:
    with Node(tmp_path) as node:
        yield node


def test_requested_session_timeout_is_clamped_to_the_allowed_range(node: Node) -> None:
    for requested, granted in ((1, 4_000), (10_000, 10_000), (100_000, 40_000)):
        with RawClient(node.port) as client:
            client.handshake(timeout_ms=requested)
            assert client.timeout_ms == granted
            assert client.session != 0


def test_created_znode_can_be_read_and_written(node: Node) -> None:
    with RawClient(node.port) as client:
        client.handshake()
        assert client.create("/a", b"one").data() == b"/a"
        assert client.get("/a").data() == b"one"
        assert client.set("/a", b"two").error == 0
        assert client.get("/a").data() == b"two"
        assert client.get("/b").error == -101


def test_restart_keeps_data_and_sessions(node: Node) -> None:
    with RawClient(node.port) as client:
        client.handshake(timeout_ms=30_000)
        client.create("/kept", b"data")
        client.create("/mine", b"", EPHEMERAL)
    assert node.terminate() == 0
    node.start()
    with RawClient(node.port) as again:
        again.handshake(30_000, client.session, client.password)
        assert again.session == client.session
        assert again.get("/kept").data() == b"data"
        assert again.exists("/mine").error == 0


def test_session_cannot_be_resumed_with_a_wrong_password(node: Node) -> None:
    with RawClient(node.port) as client:
        client.handshake(timeout_ms=30_000)
        with RawClient(node.port) as attacker:
            attacker.handshake(30_000, client.session, b"x" * 16)
            assert (attacker.session, attacker.timeout_ms) == (0, 0)
            assert attacker.closed_by_server()


class WriteLoad:
    """A thread that creates znodes and records which creates were acknowledged."""

    def __init__(self, port: int) -> None:
        self.acknowledged: list[str] = []
        self._port = port
        self._thread = threading.Thread(target=self._write)
        self._thread.start()
        wait_until(lambda: len(self.acknowledged) > 300)

    def missing_after_restart(self, node: Node) -> list[str]:
        self._thread.join(10)
        node.start()
        with RawClient(node.port) as client:
            client.handshake()
            return [path for path in self.acknowledged if client.exists(path).error]

    def _write(self) -> None:
        try:
            with RawClient(self._port) as client:
                client.handshake()
                for number in range(1_000_000):
                    assert client.create(f"/n{number}").error == 0
                    self.acknowledged.append(f"/n{number}")
        except EOFError, ConnectionError:
            return


def test_acknowledged_writes_survive_sigkill(node: Node) -> None:
    load = WriteLoad(node.port)
    node.kill()
    assert load.missing_after_restart(node) == []


def test_sigterm_under_load_shuts_down_gracefully(node: Node) -> None:
    load = WriteLoad(node.port)
    with RawClient(node.port) as idle:
        idle.handshake()
        assert node.terminate() == 0
        assert idle.closed_by_server()
    assert node.events("node.stopped")
    assert node.events("node.drain_timeout") == []
    assert load.missing_after_restart(node) == []


def test_session_expiry_deletes_only_its_own_ephemerals(tmp_path: Path) -> None:
    with (
        Node(tmp_path, session_min_timeout_ms=500) as node,
        RawClient(node.port) as silent,
        RawClient(node.port) as active,
    ):
        silent.handshake(timeout_ms=500)
        active.handshake(timeout_ms=4_000)
        silent.create("/silent", b"", EPHEMERAL)
        active.create("/lively", b"", EPHEMERAL)
        wait_until(lambda: active.exists("/silent").error == -101)
        assert active.exists("/lively").error == 0
        assert silent.closed_by_server()


def test_killed_node_recovers_from_snapshot_and_log(tmp_path: Path) -> None:
    with Node(tmp_path, snapshot_every_entries=100) as node:
        with RawClient(node.port) as client:
            client.handshake(timeout_ms=30_000)
            for number in range(250):
                client.create(f"/n{number}", b"x" * 100)
            wait_until(lambda: bool(node.events("snapshot.taken")))
            for number in range(250, 300):
                client.create(f"/n{number}", b"x" * 100)
        node.kill()
        node.start()
        assert node.events("snapshot.restore")
        with RawClient(node.port) as client:
            client.handshake()
            assert [n for n in range(300) if client.get(f"/n{n}").data() != b"x" * 100] == []
            assert client.call(PING, b"").error == 0


@pytest.mark.parametrize("snapshots", [1, 2])
def test_node_recovers_from_older_data_if_the_newest_snapshot_is_corrupt(
    tmp_path: Path, snapshots: int
) -> None:
    with Node(tmp_path) as node:
        with RawClient(node.port) as client:
            client.handshake(timeout_ms=30_000)
            for number in range(snapshots):
                client.create(f"/n{number}", b"kept")
                # csnp is refused while the previous snapshot purges the log, which follows its event.
                wait_until(lambda: node.four_letter("csnp").strip().isdigit())
                wait_until(lambda: len(node.events("snapshot.taken")) > number)  # noqa: B023
        node.kill()
        # Cut off the last byte of the newest snapshot. The node then detects the corruption only after it has
        # loaded every chunk.
        newest = max((node.data_directory / "snapshots").glob("*.snap"))
        newest.write_bytes(newest.read_bytes()[:-1])
        node.start()
        with RawClient(node.port) as client:
            client.handshake()
            assert [client.get(f"/n{n}").data() for n in range(snapshots)] == [b"kept"] * snapshots


def test_mntr_reports_the_size_of_the_latest_snapshot_also_after_a_restart(tmp_path: Path) -> None:
    def reports(size: int) -> bool:
        return f"zk_latest_snapshot_size\t{size}\n" in node.four_letter("mntr")

    with Node(tmp_path) as node:
        assert reports(0)
        with RawClient(node.port) as client:
            client.handshake().create("/a", b"data")
            node.four_letter("csnp")
            (snapshot,) = wait_until(lambda: list(node.data_directory.glob("snapshots/*.snap")))
        wait_until(lambda: reports(snapshot.stat().st_size))
        node.restart()
        wait_until(lambda: reports(snapshot.stat().st_size))


def test_snapshot_is_taken_on_exit_when_enabled(tmp_path: Path) -> None:
    with Node(tmp_path, snapshot_on_exit="true") as node:
        with RawClient(node.port) as client:
            client.handshake()
            client.create("/a", b"data")
        assert node.terminate() == 0
        assert node.events("snapshot.taken")
        node.start()
        with RawClient(node.port) as client:
            client.handshake()
            assert client.get("/a").data() == b"data"
