"""Tests for `raftkeeper bench` and its load generator, against real nodes."""

import json
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from harness.cluster import Ensemble, Node
from harness.cluster.certificates import CertificateAuthority
from harness.command import run_command
from harness.polling import wait_until
from raftkeeper.bench import connections, datasets, runs
from raftkeeper.bench.connections import OpenSession, open_client, open_sessions
from raftkeeper.bench.errors import BenchError
from raftkeeper.bench.options import Dataset, Load, Servers, Tls, Workload
from raftkeeper.bench.results import Progress, Result
from raftkeeper.bench.subtrees import temporary_subtree
from raftkeeper.cli.bench import _follow
from raftkeeper.client.znodes.client import Client
from raftkeeper.client.znodes.subtree import list_subtree
from raftkeeper.protocol import wire
from raftkeeper.protocol.wire import AclEntry

TIMEOUT_S = 60
SHORT = ("--duration", "0.2", "--warm-up", "0", "--connections", "4", "--znodes", "10")


class EnoughOperations(Exception):
    """Raised to stop waiting for a benchmark once it has completed enough operations."""


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Node]:
    with Node(tmp_path_factory.mktemp("node"), tls=True) as node:
        yield node


@pytest.fixture
def servers(node: Node) -> Servers:
    return Servers(node.address)


@pytest.fixture
def client(servers: Servers) -> Iterator[Client]:
    with open_client(servers) as client:
        yield client


@pytest.fixture
def dataset(servers: Servers) -> Iterator[Dataset]:
    with temporary_subtree(servers, "/datasets") as path:
        dataset = Dataset(path, znodes=10)
        datasets.preload(servers, dataset)
        yield dataset


def load_of(workload: Workload, connections: int = 4, rate: float | None = None) -> Load:
    return Load(workload, connections, rate, warm_up_s=0, measured_s=TIMEOUT_S, drain_s=TIMEOUT_S)


def wait_for_operations(running: runs.Run, count: int) -> None:
    def check(progress: Progress) -> None:
        if progress.completed >= count:
            raise EnoughOperations

    with pytest.raises(EnoughOperations):
        running.wait(on_progress=check)


def run_operations(servers: Servers, dataset: Dataset, load: Load, count: int) -> Result:
    """Apply a load until `count` operations have succeeded, and check that nothing failed."""
    with runs.start(servers, dataset, load) as running:
        wait_for_operations(running, count)
        result = running.stop()
    assert (result.errors, result.lost_connections, result.unfinished) == ({}, {}, 0)
    assert result.completed >= count
    return result


@contextmanager
def paused(node: Node) -> Iterator[None]:
    node.freeze()
    try:
        yield
    finally:
        node.thaw()


@contextmanager
def start_bench(address: str, *arguments: str) -> Iterator[subprocess.Popen[str]]:
    # A test runner in the background ignores SIGINT and SIGHUP, and the command would inherit that.
    command = ["env", "--default-signal=INT,HUP", sys.executable, "-m", "raftkeeper", "bench"]
    command += ["--server", address, *SHORT, *arguments]
    with subprocess.Popen(
        command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True
    ) as process:
        try:
            yield process
        finally:
            process.kill()


def run_bench(address: str, *arguments: str, code: int = 0) -> subprocess.CompletedProcess[str]:
    return run_command("bench", "--server", address, *SHORT, *arguments, code=code)


def wait_for_created_znodes(client: Client) -> None:
    wait_until(
        lambda: (
            client.exists("/raftkeeper-bench")
            and client.count_descendants("/raftkeeper-bench") > 50
        ),
        "the benchmark is creating znodes",
    )


@pytest.mark.parametrize(
    ("workload", "steps"),
    [
        (Workload.GET, {"get"}),
        (Workload.SET, {"set"}),
        (Workload.CREATE, {"create"}),
        (Workload.LIST, {"list"}),
        (Workload.READ_WRITE, {"get", "set"}),
        (Workload.MIXED, {"get", "set", "list", "create", "delete"}),
        (Workload.CRUD, {"get", "set", "create", "delete"}),
    ],
)
def test_workload_sends_the_expected_requests_and_leaves_no_extra_znodes(
    servers: Servers, client: Client, dataset: Dataset, workload: Workload, steps: set[str]
) -> None:
    before = list_subtree(client, dataset.path)
    load = replace(load_of(workload), depth=16, threads=2)
    assert run_operations(servers, dataset, load, 1000).steps.keys() == steps
    assert list_subtree(client, dataset.path) == before


def test_crud_workload_has_the_documented_shares(servers: Servers, dataset: Dataset) -> None:
    result = run_operations(servers, dataset, replace(load_of(Workload.CRUD), depth=16), 5000)
    shares = {name: step.count / result.latency.count for name, step in result.steps.items()}
    assert shares == pytest.approx({"create": 0.1, "get": 0.4, "set": 0.4, "delete": 0.1}, abs=0.04)


def test_server_applies_each_scheduled_write_exactly_once(
    servers: Servers, client: Client, dataset: Dataset
) -> None:
    load = replace(load_of(Workload.SET, rate=2000), measured_s=0.25, threads=2)
    result = runs.run(servers, dataset, load)
    versions = sum(client.stat(path).version for path in list_subtree(client, dataset.path))
    assert versions == result.offered == result.latency.count == result.lag.count
    assert 400 < result.offered < 600


def test_open_loop_latency_includes_the_wait_behind_a_stalled_request(
    node: Node, servers: Servers, dataset: Dataset
) -> None:
    load = replace(load_of(Workload.GET, connections=1, rate=1000), depth=1)
    with runs.start(servers, dataset, load) as running:
        wait_for_operations(running, 1)
        with paused(node):
            time.sleep(0.4)  # This is the fault. A longer pause is as good.
        result = running.stop()

    def count_slow(counts: dict[int, int]) -> int:
        return sum(count for ns, count in counts.items() if ns > 100_000_000)

    # Hundreds of requests were scheduled while the node was paused, but only one could be sent. `result.latency` is
    # measured from the scheduled time, so it must count them as slow. `result.steps` is measured from the send
    # time, so it must not.
    assert (
        count_slow(dict(result.latency.counts)) > 200 > count_slow(dict(result.steps["get"].counts))
    )


def test_overload_is_reported_as_unfinished_and_dropped_operations(
    servers: Servers, dataset: Dataset
) -> None:
    load = replace(load_of(Workload.SET, rate=10_000_000), depth=1, measured_s=0.2, drain_s=0.1)
    result = runs.run(servers, dataset, load)
    assert result.offered == pytest.approx(2_000_000, rel=0.01)
    assert result.unfinished <= 1_000_004
    assert result.dropped > 0
    assert result.latency.count + result.dropped == result.offered


def test_unresponsive_server_is_reported_as_lost_connections(
    node: Node, servers: Servers, dataset: Dataset
) -> None:
    load = load_of(Workload.GET)
    plan = runs.build_plan(replace(servers, timeout_s=0.2), dataset, load)
    running = runs.Run(servers, plan, load)
    with paused(node):
        result = running.wait()
    assert result.lost_connections == {f"{node.address}: no response for 0.2 s": 4}
    assert result.unfinished == 4


def test_rejected_requests_count_as_errors_and_not_as_throughput(
    servers: Servers, client: Client, dataset: Dataset
) -> None:
    client.set_acl(f"{dataset.path}/d0/n0", [AclEntry(1, "world", "anyone")])
    load = replace(load_of(Workload.SET, rate=500), measured_s=0.1)
    result = runs.run(servers, replace(dataset, znodes=1), load)
    assert (result.completed, result.errors) == (0, {-102: result.offered})


def test_batched_preload_adds_znodes_with_distinct_values(
    servers: Servers, client: Client, dataset: Dataset
) -> None:
    datasets.preload(servers, replace(dataset, znodes=1234), first=10, creates_per_request=50)
    assert client.count_descendants(dataset.path) == 1234 + 2
    assert client.get(f"{dataset.path}/d1/n1233")[0] != client.get(f"{dataset.path}/d1/n1232")[0]
    with pytest.raises(BenchError, match="already exists"):
        datasets.preload(servers, dataset, creates_per_request=50)


def test_idle_sessions_send_only_pings(node: Node) -> None:
    servers = Servers(node.address, session_timeout_ms=10_000)
    result = run_operations(servers, Dataset("/"), load_of(Workload.IDLE, connections=50), 2)
    assert result.steps.keys() == {"ping"}


@pytest.mark.parametrize("rate", [None, pytest.param(3000, marks=pytest.mark.slow)])
def test_clickhouse_replicas_converge_and_the_tree_stays_bounded(
    servers: Servers, client: Client, dataset: Dataset, rate: float | None
) -> None:
    load = replace(load_of(Workload.CLICKHOUSE, connections=3, rate=rate), depth=8, keep=True)
    result = run_operations(servers, dataset, load, 900)
    assert {"find source", "propose merge", "trim log", "trim blocks"} <= result.steps.keys()
    (table,) = (path for path in list_subtree(client, dataset.path) if path.endswith("/table-0"))
    replicas = [f"{table}/replicas/replica-{number}" for number in range(3)]
    (parts,) = {tuple(client.children(f"{replica}/parts")[0]) for replica in replicas}
    assert 3 <= len(parts) <= 3 * 5
    assert [client.children(f"{replica}/queue")[0] for replica in replicas] == [[], [], []]
    assert client.stat(f"{table}/blocks").children < 3 * 120
    assert client.stat(f"{table}/block_numbers/all").children == 0
    assert client.stat(f"{table}/log").children < result.completed


@pytest.mark.parametrize("workload", [Workload.GET, Workload.SET])
def test_large_pipelined_values_work_over_tls(node: Node, workload: Workload) -> None:
    servers = Servers(f"localhost:{node.tls_port}", tls=Tls(node.authority.file))
    with temporary_subtree(servers, "/large") as path:
        dataset = Dataset(path, znodes=2, value_bytes=500_000)
        datasets.preload(servers, dataset)
        run_operations(servers, dataset, replace(load_of(workload, connections=1), depth=16), 32)


def test_untrusted_server_certificate_is_rejected(node: Node, tmp_path: Path) -> None:
    tls = Tls(CertificateAuthority(tmp_path).file)
    with pytest.raises(BenchError, match="invalid peer certificate"):
        open_sessions(Servers(f"127.0.0.1:{node.tls_port}", tls=tls), 2)


def test_every_listed_server_must_be_reachable(node: Node) -> None:
    with pytest.raises(BenchError, match=r"127\.0\.0\.1:1: Connection refused"):
        open_sessions(Servers(f"{node.address},127.0.0.1:1"), 2)


def test_command_leaves_existing_znodes_below_the_root_unchanged(
    node: Node, client: Client
) -> None:
    client.ensure_path("/shared/d0/n0")
    before = list_subtree(client, "/shared"), client.stat("/shared/d0/n0")
    output = run_bench(node.address, "--root", "/shared", "--workload", "set").stdout
    assert "set, closed loop" in output
    assert (list_subtree(client, "/shared"), client.stat("/shared/d0/n0")) == before


@pytest.mark.slow
def test_command_authenticates_and_keeps_its_znodes_inside_the_chroot(
    node: Node, servers: Servers
) -> None:
    with open_client(replace(servers, identities=(("digest", "ann:secret"),))) as owner:
        owner.create("/private", b"", [AclEntry(31, "auth", "")])
        errors = run_bench(f"{node.address}/private", code=1).stderr
        assert "(NOAUTH)\nhint: authenticate with --auth" in errors
        arguments = ("--auth", "digest:ann:secret", "--keep", "--json")
        report = json.loads(run_bench(f"{node.address}/private", *arguments).stdout)
        assert owner.exists(f"/private{report['path']}/d0/n9")
        assert not owner.exists(report["path"])


@pytest.mark.parametrize(
    "number",
    [
        signal.SIGINT,
        pytest.param(signal.SIGTERM, marks=pytest.mark.slow),
        pytest.param(signal.SIGHUP, marks=pytest.mark.slow),
    ],
)
def test_interrupted_command_reports_its_result_and_cleans_up(
    node: Node, client: Client, number: signal.Signals
) -> None:
    with start_bench(node.address, "-w", "create", "--duration", "600", "--json") as process:
        wait_for_created_znodes(client)
        process.send_signal(number)
        output, _ = process.communicate(timeout=TIMEOUT_S)
    assert process.returncode == 130
    assert json.loads(output)["interrupted"]
    assert not client.exists("/raftkeeper-bench")


@pytest.mark.slow
def test_command_explains_how_to_clean_up_if_the_server_dies(tmp_path: Path) -> None:
    arguments = ("-w", "create", "--duration", "600", "--timeout", "3")
    with Node(tmp_path) as node, start_bench(node.address, *arguments) as process:
        with open_client(Servers(node.address)) as client:
            wait_for_created_znodes(client)
        node.kill()
        output, errors = process.communicate(timeout=TIMEOUT_S)
    assert process.returncode == 1
    assert f"of the connections to {node.address}" in output
    assert "raftkeeper delete --recursive /raftkeeper-bench/run-" in errors


@pytest.mark.slow
def test_workloads_run_on_three_members_with_and_without_client_certificates(
    tmp_path: Path,
) -> None:
    with Ensemble(tmp_path, tls=True, client_tls_client_auth="need") as ensemble:
        certificate = ensemble.authority.issue("bench", tmp_path / "bench.pem")
        secure = Servers(
            ",".join(f"127.0.0.1:{member.tls_port}" for member in ensemble.members),
            tls=Tls(ensemble.authority.file, certificate),
        )
        with pytest.raises(BenchError, match="cannot open a session"):
            open_sessions(replace(secure, tls=Tls(ensemble.authority.file)), 1)
        for servers in (Servers(ensemble.address), secure):
            with temporary_subtree(servers, "/a/b") as path:
                dataset = Dataset(path, znodes=100)
                datasets.preload(servers, dataset)
                run_operations(servers, dataset, load_of(Workload.MIXED, rate=1000), 300)
                run_operations(servers, dataset, load_of(Workload.CLICKHOUSE, connections=8), 150)
            with open_client(servers) as client:
                assert client.children("/")[0] == ["zookeeper"]


def test_open_sessions_are_pinged_while_others_are_still_opening(
    servers: Servers, monkeypatch: pytest.MonkeyPatch
) -> None:
    first, pinged = threading.Lock(), threading.Event()
    open_session, ping = connections._open, connections._ping

    def open_first_and_delay_others(*arguments: Any) -> OpenSession:
        assert first.acquire(blocking=False) or pinged.wait(TIMEOUT_S)
        return open_session(*arguments)

    def record_ping(sessions: list[OpenSession]) -> None:
        ping(sessions)
        pinged.set()

    monkeypatch.setattr(connections, "_open", open_first_and_delay_others)
    monkeypatch.setattr(connections, "_ping", record_ping)
    monkeypatch.setattr(connections, "ping_interval_s", lambda _: 0)
    for session in open_sessions(servers, 2):
        session.connection.sendall(wire.request_frame(7, wire.CLOSE_SESSION))
        response = connections._receive_frame(session.connection)
        assert int.from_bytes(response[:4]) == 7, "a ping response was left unread"


def test_ctrl_c_after_the_measurement_does_not_mark_it_as_interrupted(
    servers: Servers, dataset: Dataset, monkeypatch: pytest.MonkeyPatch
) -> None:
    load = replace(load_of(Workload.CREATE), measured_s=0.05)
    with runs.start(servers, dataset, load) as running:

        def interrupt_after_the_window(**_: object) -> None:
            wait_until(running.is_window_over, "the end of the measurement")
            raise KeyboardInterrupt

        monkeypatch.setattr(running, "wait", interrupt_after_the_window)
        _, is_interrupted = _follow(running, load)
    assert not is_interrupted


def test_disk_measurement_leaves_no_file(tmp_path: Path) -> None:
    (directory := tmp_path / "disk").mkdir()
    done = run_command("bench", "--disk", directory, "--duration", "1", "--json")
    assert json.loads(done.stdout)["fsync"][0]["depth"] == 1
    assert list(directory.iterdir()) == []
    assert "cannot write to" in run_command("bench", "--disk", directory / "missing", code=1).stderr
