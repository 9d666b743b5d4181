"""Tests that `raftkeeper bench` works against ZooKeeper."""

import json
from collections.abc import Iterator

import pytest

from harness.cluster import Ensemble, ZooKeeper
from harness.command import run_command
from raftkeeper.bench.connections import open_client
from raftkeeper.bench.options import Servers

pytestmark = pytest.mark.compat


@pytest.fixture(scope="module")
def ensemble() -> Iterator[Ensemble[ZooKeeper]]:
    with Ensemble(server=ZooKeeper, tls=True) as ensemble:
        yield ensemble


@pytest.mark.parametrize(
    ("arguments", "uses_tls"),
    [
        ("--workload mixed --auth digest:ann:secret", False),
        ("--workload create --rate 200", False),
        ("--workload clickhouse --depth 4 --duration 5", False),
        ("--workload clickhouse --rate 20", True),
    ],
)
def test_workload_runs_without_errors_and_cleans_up(
    ensemble: Ensemble[ZooKeeper], arguments: str, *, uses_tls: bool
) -> None:
    command = ["bench", "--json", "--timeout", "60"]
    command += ["--connections", "3", "--warm-up", "0", "--duration", "2", *arguments.split()]
    if uses_tls:
        addresses = ",".join(f"127.0.0.1:{member.tls_port}" for member in ensemble.members)
        command += ["--server", addresses, "--ca", str(ensemble.authority.file)]
    else:
        command += ["--server", ensemble.address]
    done = run_command(*command)
    assert json.loads(done.stdout)["latency_ms"]["count"] > 0
    with open_client(Servers(ensemble.address)) as client:
        assert client.children("/")[0] == ["zookeeper"]
