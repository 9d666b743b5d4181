"""Tests for a real three-node ensemble: bootstrap, forwarding, failover, restarts and wiped disks."""

import shutil
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from datetime import datetime
from pathlib import Path
from typing import Any

import pytest
from kazoo.client import KazooClient
from kazoo.retry import KazooRetry

from harness.cluster import Ensemble, Node
from harness.frames import read_request_frame
from harness.kazoo_client import kazoo_client
from harness.polling import wait_until
from harness.raw_client import RawClient
from raftkeeper.protocol.wire import GET_DATA
from raftkeeper.server.basics import limits
from raftkeeper.server.basics.clock import SystemClock
from raftkeeper.server.state.recovered_state import restart_term_at

Connect = Callable[[str], KazooClient]


@pytest.fixture
def ensemble(tmp_path: Path) -> Iterator[Ensemble]:
    with Ensemble(tmp_path) as running:
        yield running


@pytest.fixture
def connect() -> Iterator[Connect]:
    retry_forever = KazooRetry(max_tries=-1, delay=0.02, backoff=1, max_delay=0.1)
    with ExitStack() as stack:
        yield lambda hosts: stack.enter_context(
            kazoo_client(hosts, timeout=10, connection_retry=retry_forever.copy())
        )


def test_writes_on_any_member_are_visible_after_sync(ensemble: Ensemble, connect: Connect) -> None:
    clients = {number: connect(ensemble.hosts(number)) for number in ensemble.nodes}
    for number, client in clients.items():
        client.create(f"/from-{number}", b"%d" % number)
    for client in clients.values():
        client.sync("/")
        assert {name for name in client.get_children("/") if name.startswith("from-")} == {
            "from-1",
            "from-2",
            "from-3",
        }
    assert sorted(ensemble.mode(number) for number in ensemble.nodes) == [
        "follower",
        "follower",
        "leader",
    ]


def test_first_start_logs_no_warnings(ensemble: Ensemble) -> None:
    warned = {
        line["event"]
        for node in ensemble.nodes.values()
        for line in node.log_records()
        if line["level"] not in {"info", "debug"}
    }
    # Allow the no-leader warning, because the first election can be slow on a busy machine.
    assert warned <= {"ensemble.no_leader"}


def test_pipelined_requests_through_a_follower_are_executed_in_order(
    ensemble: Ensemble, connect: Connect
) -> None:
    leader = ensemble.leader()
    client = connect(ensemble.hosts(next(n for n in ensemble.nodes if n != leader)))
    client.create("/order", b"")
    pending = []
    for value in range(300):
        pending.append((client.set_async("/order", b"%d" % value), None))
        pending.append((client.get_async("/order"), b"%d" % value))
    for future, expected in pending:
        result = future.get(timeout=20)
        assert expected is None or result[0] == expected


def test_writes_continue_after_the_leader_is_killed(ensemble: Ensemble, connect: Connect) -> None:
    leader = ensemble.leader()
    others = [number for number in ensemble.nodes if number != leader]
    client = connect(ensemble.hosts(*others))
    session = client.client_id[0]
    client.create("/lives", ephemeral=True)
    client.create("/log")
    acknowledged = [client.create("/log/e-", sequence=True) for _ in range(50)]
    ensemble.nodes[leader].kill()
    acknowledged += [client.create("/log/e-", sequence=True) for _ in range(50)]
    assert client.client_id[0] == session
    names = sorted(client.get_children("/log"))
    assert names == sorted(path.rpartition("/")[2] for path in acknowledged)
    assert len(set(acknowledged)) == 100
    assert client.exists("/lives").ephemeralOwner == session
    assert ensemble.leader() in others


def test_session_moves_to_another_member_when_its_node_is_killed(
    ensemble: Ensemble, connect: Connect
) -> None:
    leader = ensemble.leader()
    client = connect(ensemble.hosts(leader, *(n for n in ensemble.nodes if n != leader)))
    session = client.client_id[0]
    client.create("/mine", ephemeral=True)
    at = next(n for n, node in ensemble.nodes.items() if node.port == _port_of(client))
    ensemble.nodes[at].kill()
    retry = KazooRetry(max_tries=-1, delay=0.05, max_delay=0.2, deadline=20)
    retry(client.set, "/mine", b"still")
    assert client.client_id[0] == session
    assert client.exists("/mine").ephemeralOwner == session


def test_restarted_member_catches_up(ensemble: Ensemble, connect: Connect) -> None:
    leader = ensemble.leader()
    stopped = next(number for number in ensemble.nodes if number != leader)
    writer = connect(ensemble.hosts(leader))
    ensemble.nodes[stopped].kill()
    for number in range(100):
        writer.create(f"/n{number:03d}")
    ensemble.nodes[stopped].start()
    reader = connect(ensemble.hosts(stopped))
    assert len([name for name in reader.get_children("/") if name.startswith("n")]) == 100


def test_data_survives_killing_all_members(ensemble: Ensemble, connect: Connect) -> None:
    client = connect(ensemble.hosts())
    for number in range(20):
        client.create(f"/n{number:02d}", b"kept")
    client.stop()
    for node in ensemble.nodes.values():
        node.kill()
    term_min = restart_term_at(SystemClock.wall_ms())
    for node in ensemble.nodes.values():
        node.launch()
    again = connect(ensemble.hosts())
    assert [again.get(f"/n{number:02d}")[0] for number in range(20)] == [b"kept"] * 20
    # The members cannot tell this from a restore, so they must skip the terms that they may have forgotten
    # (docs/design/recovery.md#histories-after-a-restore).
    wait_until(
        lambda: any(
            line["event"] == "ensemble.leader" and line["term"] >= term_min
            for line in ensemble.nodes[1].log_records()
        ),
        "the term is derived from the clock",
    )


def test_heavy_read_load_does_not_cause_an_election(ensemble: Ensemble, connect: Connect) -> None:
    """Heavy reads must not starve the Raft event loop, which shares the engine lock with the I/O threads."""
    leader = ensemble.leader()
    client = connect(ensemble.hosts())
    client.create("/written")
    client.create("/read", b"x" * 100)
    term = _metric_line(ensemble.nodes[leader], "raftkeeper_raft_term")
    done = threading.Event()

    def read_continuously() -> None:
        with RawClient(ensemble.nodes[leader].port) as reader:
            reader.handshake(timeout_ms=30_000)
            one = read_request_frame(7, GET_DATA, "/read")
            reader.sock.sendall(one)
            length = 4 + len(reader.read_frame())
            while not done.is_set():
                reader.sock.sendall(one * 500)
                left = 500 * length
                while left:
                    left -= len(reader.sock.recv(left)) or left

    with ThreadPoolExecutor() as pool:
        readers = [pool.submit(read_continuously) for _ in range(4)]
        try:
            for number in range(200):
                client.set("/written", b"%d" % number)
        finally:
            done.set()
        for reader in readers:
            reader.result(timeout=20)
    assert ensemble.leader() == leader
    assert _metric_line(ensemble.nodes[leader], "raftkeeper_raft_term") == term


def test_graceful_leader_shutdown_does_not_fail_writes(
    ensemble: Ensemble, connect: Connect
) -> None:
    leader = ensemble.leader()
    client = connect(ensemble.hosts(*(n for n in ensemble.nodes if n != leader)))
    client.create("/count")
    pending = [client.set_async("/count", b"%d" % value) for value in range(200)]
    ensemble.nodes[leader].process.terminate()
    pending += [client.set_async("/count", b"%d" % value) for value in range(200, 400)]
    assert [future.get(timeout=20).version for future in pending] == list(range(1, 401))
    stopped = ensemble.nodes[leader]
    assert stopped.wait() == 0
    # An election would also preserve the writes. On a slow machine, the leader may give up on the transfer.
    assert stopped.events("leadership.transfer") or stopped.events("node.leader_transfer_timeout")


def test_stopping_all_members_at_once_does_not_wait_for_leader_transfer(
    ensemble: Ensemble, connect: Connect
) -> None:
    client = connect(ensemble.hosts())
    client.create("/busy")
    for _ in range(500):
        client.set_async("/busy", b"")
    for node in ensemble.nodes.values():
        node.process.terminate()
    assert [node.wait() for node in ensemble.nodes.values()] == [0, 0, 0]
    for node in ensemble.nodes.values():
        assert node.events("node.leader_transfer_timeout") == []
        (stopping,), (stopped,) = node.events("node.stopping"), node.events("node.stopped")
        assert _seconds(stopped) - _seconds(stopping) < limits.LEADER_TRANSFER_TIMEOUT_S


def test_wiped_member_neither_votes_nor_bootstraps(ensemble: Ensemble, connect: Connect) -> None:
    client = connect(ensemble.hosts(2, 3))
    client.create("/before")
    wiped = ensemble.nodes[1]
    wiped.kill()
    shutil.rmtree(wiped.directory / "data")
    wiped.launch()
    wait_until(
        lambda: "ensemble.exists" in wiped.log_path.read_text(),
        "the node discovers the existing ensemble",
    )
    client.create("/after")
    assert wiped.readiness()[0] == 503
    ensemble.nodes[2].kill()  # The wiped member must not vote, so member 3 now has no quorum.
    wait_until(
        lambda: ensemble.nodes[3].readiness()[1]["state"] == "no_quorum", "member 3 has no quorum"
    )
    log = wiped.log_path.read_text()
    assert "ensemble.joined" not in log
    assert log.count("ensemble.bootstrapped") == 1


def _seconds(line: dict[str, Any]) -> float:
    return datetime.fromisoformat(line["timestamp"]).timestamp()


def _metric_line(node: Node, name: str) -> str:
    lines = node.http_get("/metrics").splitlines()
    return next(line for line in lines if line.startswith(f"{name} "))


def _port_of(client: KazooClient) -> int:
    port: int = client._connection._socket.getpeername()[1]
    return port
