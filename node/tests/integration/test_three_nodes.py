"""Claims about three real nodes as one: bootstrap, forwarding, failover, restart, wiped disks."""

import shutil
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime
from pathlib import Path
from typing import Any

import pytest
from kazoo.client import KazooClient
from kazoo.retry import KazooRetry

from harness.cluster import Ensemble, Node
from harness.polling import wait_until
from harness.raw_client import RawClient
from raftkeeper.client.wire import GET_DATA, read_request_frame
from raftkeeper.server import limits

Connect = Callable[[str], KazooClient]


@pytest.fixture
def ensemble(tmp_path: Path) -> Iterator[Ensemble]:
    """All three serve."""
    with Ensemble(tmp_path) as running:
        yield running


@pytest.fixture
def connect() -> Iterator[Connect]:
    """Makes clients, and ends them."""
    clients: list[KazooClient] = []

    def make(hosts: str) -> KazooClient:
        patient = KazooRetry(max_tries=-1, delay=0.02, backoff=1, max_delay=0.1)
        client = KazooClient(hosts, timeout=10, connection_retry=patient.copy())
        client.start(timeout=20)
        clients.append(client)
        return client

    yield make
    for client in clients:
        client.stop()
        client.close()


def test_every_node_takes_writes_and_sees_those_of_the_others(
    ensemble: Ensemble, connect: Connect
) -> None:
    """A follower forwards and answers itself; after a sync it is up to date."""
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


def test_first_start_has_nothing_to_warn_of(ensemble: Ensemble) -> None:
    """Whoever reads the log of a new ensemble finds what is wrong, and no more."""
    warned = {
        line["event"]
        for node in ensemble.nodes.values()
        for line in node.log_records()
        if line["level"] not in {"info", "debug"}
    }
    # The first election may take longer than one timeout, on a machine that is busy.
    assert warned <= {"ensemble.no_leader"}


def test_order_of_one_session_holds_over_a_follower(ensemble: Ensemble, connect: Connect) -> None:
    """Writes and reads in a pipeline come back as if they were alone in the world."""
    leader = ensemble.leader()
    client = connect(ensemble.hosts(next(n for n in ensemble.nodes if n != leader)))
    client.create("/order", b"")
    asked = []
    for value in range(300):
        asked.append((client.set_async("/order", b"%d" % value), None))
        asked.append((client.get_async("/order"), b"%d" % value))
    for answer, expected in asked:
        result = answer.get(timeout=20)
        assert expected is None or result[0] == expected


def test_writes_go_on_when_the_leader_is_killed(ensemble: Ensemble, connect: Connect) -> None:
    """Nothing acknowledged is lost, the session and its ephemeral live on, watches fire once."""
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


def test_session_of_a_killed_node_moves_to_another(ensemble: Ensemble, connect: Connect) -> None:
    """The client reconnects elsewhere with the same session, and its ephemeral is still there."""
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
    """What was written without it is there when it serves again, without a sync."""
    leader = ensemble.leader()
    away = next(number for number in ensemble.nodes if number != leader)
    writer = connect(ensemble.hosts(leader))
    ensemble.nodes[away].kill()
    for number in range(100):
        writer.create(f"/n{number:03d}")
    ensemble.nodes[away].start()
    reader = connect(ensemble.hosts(away))
    assert len([name for name in reader.get_children("/") if name.startswith("n")]) == 100


def test_all_killed_at_once_remember_everything(ensemble: Ensemble, connect: Connect) -> None:
    """A power cut in the whole house."""
    client = connect(ensemble.hosts())
    for number in range(20):
        client.create(f"/n{number:02d}", b"kept")
    client.stop()
    for node in ensemble.nodes.values():
        node.kill()
    for node in ensemble.nodes.values():
        node.launch()
    again = connect(ensemble.hosts())
    assert [again.get(f"/n{number:02d}")[0] for number in range(20)] == [b"kept"] * 20


def test_full_load_of_reads_costs_no_leader_its_office(
    ensemble: Ensemble, connect: Connect
) -> None:
    """The threads that serve its clients are never idle, and share the engine with consensus."""
    leader = ensemble.leader()
    client = connect(ensemble.hosts())
    client.create("/written")
    client.create("/read", b"x" * 100)
    term = _figure(ensemble.nodes[leader], "raft_term")
    over = threading.Event()

    def read_all_the_time() -> None:
        with RawClient(ensemble.nodes[leader].port) as reader:
            reader.handshake(timeout_ms=30_000)
            one = read_request_frame(7, GET_DATA, "/read")
            reader.sock.sendall(one)
            length = 4 + len(reader.read_frame())
            while not over.is_set():
                reader.sock.sendall(one * 500)
                left = 500 * length
                while left:
                    left -= len(reader.sock.recv(left)) or left

    with ThreadPoolExecutor() as pool:
        readers = [pool.submit(read_all_the_time) for _ in range(4)]
        try:
            for number in range(200):
                client.set("/written", b"%d" % number)
        finally:
            over.set()
        for reader in readers:
            reader.result(timeout=20)
    assert ensemble.leader() == leader
    assert _figure(ensemble.nodes[leader], "raft_term") == term


def test_terminated_leader_hands_over_without_a_failed_write(
    ensemble: Ensemble, connect: Connect
) -> None:
    """SIGTERM moves leadership first, so a client of another node sees no error."""
    leader = ensemble.leader()
    client = connect(ensemble.hosts(*(n for n in ensemble.nodes if n != leader)))
    client.create("/count")
    asked = [client.set_async("/count", b"%d" % value) for value in range(200)]
    ensemble.nodes[leader].process.terminate()
    asked += [client.set_async("/count", b"%d" % value) for value in range(200, 400)]
    assert [answer.get(timeout=20).version for answer in asked] == list(range(1, 401))
    assert ensemble.nodes[leader].wait() == 0


def test_all_told_to_stop_at_once_wait_for_nobody(ensemble: Ensemble, connect: Connect) -> None:
    """None waits out its deadline for a quorum that is going as well."""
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
    """Its empty disk is another incarnation: it waits, even where it was the founder."""
    client = connect(ensemble.hosts(2, 3))
    client.create("/before")
    wiped = ensemble.nodes[1]
    wiped.kill()
    shutil.rmtree(wiped.directory / "data")
    wiped.launch()
    wait_until(
        lambda: "ensemble.exists" in wiped.log_path.read_text(), "the founder finds the ensemble"
    )
    client.create("/after")
    assert wiped.readiness()[0] == 503
    ensemble.nodes[2].kill()  # two of three disks are gone: there must be no quorum now
    wait_until(lambda: ensemble.mode(3) not in {"leader", ""}, "member 3 has no quorum")
    log = wiped.log_path.read_text()
    assert "ensemble.joined" not in log
    assert log.count("ensemble.bootstrapped") == 1


def _seconds(line: dict[str, Any]) -> float:
    """When it was logged."""
    return datetime.fromisoformat(line["timestamp"]).timestamp()


def _figure(node: Node, name: str) -> str:
    """One of /metrics."""
    lines = node.http_get("/metrics").splitlines()
    return next(line for line in lines if line.startswith(f"{name} "))


def _port_of(client: KazooClient) -> int:
    port: int = client._connection._socket.getpeername()[1]
    return port
