"""Tests that a real ensemble stays within its memory limit while a client fills it with znodes."""

import os
import re
from pathlib import Path

import pytest
from kazoo.client import KazooClient
from kazoo.exceptions import SystemZookeeperError

from harness.cluster import Ensemble, Node, four_letter
from harness.cluster.admin import AdminEnsemble
from harness.kazoo_client import kazoo_client
from harness.polling import wait_until
from raftkeeper.client.admin import AdminError
from raftkeeper.protocol import admin_routes as routes
from raftkeeper.protocol.admin_models import ensemble as models

LIMIT_BYTES = 128 << 20

pytestmark = pytest.mark.real_command


def metric(node: Node, name: str) -> int:
    found = re.search(rf"^zk_{name}\t(\d+)", four_letter(node.port, "mntr"), re.MULTILINE)
    return int(found[1]) if found else -1


def fill(client: KazooClient) -> None:
    """Create many small znodes until a multi is rejected."""
    data = os.urandom(3_900)
    for _ in range(LIMIT_BYTES // (200 * len(data))):
        multi = client.transaction()
        for _ in range(200):
            multi.create("/fill/n", data, sequence=True)
        for result in multi.commit():
            if isinstance(result, SystemZookeeperError):
                raise result


@pytest.mark.slow
def test_memory_limit_rejects_writes_until_data_is_deleted(
    tmp_path: Path,
) -> None:
    with Ensemble(tmp_path, memory_limit_bytes=LIMIT_BYTES, ensemble_election_ticks=25) as ensemble:
        number = ensemble.leader()
        leader, follower = ensemble.nodes[number], ensemble.nodes[number % 3 + 1]
        with kazoo_client(ensemble.hosts(number), timeout=40) as client:
            client.create("/fill")
            with pytest.raises(SystemZookeeperError):
                fill(client)
            full_bytes = metric(leader, "resident_memory_bytes")
            (line,) = wait_until(lambda: leader.events("client.limit_reached"))
            assert (line["cause"], line["setting"]) == ("state_memory", "memory.limit_bytes")
            assert not follower.events("client.limit_reached"), "only the client's member logs it"
            assert 0 < full_bytes < LIMIT_BYTES
            follower.kill()
            follower.launch()
            wait_until(follower.check_ready, "the follower is ready again")
            assert metric(follower, "memory_alarm") == 1
            wait_until(
                lambda: any(line["event"] == "memory.alarm" for line in leader.log_records()),
                "the alarm is logged",
            )

            client.restart()
            multi = client.transaction()
            for name in client.get_children("/fill"):
                if not name.endswith("0"):
                    multi.delete(f"/fill/{name}")
            assert set(multi.commit()) == {True}
            client.create("/again")
            target = full_bytes - metric(leader, "state_limit_bytes") // 2
            wait_until(
                lambda: 0 < metric(leader, "resident_memory_bytes") < target, "memory is released"
            )


@pytest.mark.slow
@pytest.mark.parametrize("snapshot_bytes", [1 << 30, 1 << 20], ids=["log", "snapshots"])
def test_small_observer_stops_alone_and_resumes_after_data_is_deleted(
    tmp_path: Path, snapshot_bytes: int
) -> None:
    """The leader's log or its newest snapshot holds a state that the observers must never load."""
    with (
        AdminEnsemble(
            tmp_path,
            size=1,
            ensemble_bootstrap_managed="true",
            memory_limit_bytes=8 * LIMIT_BYTES,
            snapshot_every_log_bytes=snapshot_bytes,
            snapshot_retain=1,
            storage_segment_bytes=9 << 20,
        ) as ensemble,
        kazoo_client(ensemble.hosts(1), timeout=40) as client,
    ):
        ensemble.options["memory_limit_bytes"] = LIMIT_BYTES
        first, second = (
            models.AddMember(address=ensemble.start_waiting(number)) for number in (2, 3)
        )
        admin, observers = ensemble.client(1), ensemble.members[1:]
        admin.change(routes.ADD_MEMBER, first, None)
        observers[0].wait_until_ready()

        for number in range(120):
            client.create(f"/fill/{number}", bytes(1_000_000), makepath=True)
        wait_until(lambda: "can hold" in str(observers[0].readiness()), "the observer stops")
        with pytest.raises(AdminError, match=r"can hold a state of 30\.0 MiB, but must hold 114"):
            admin.change(routes.ADD_MEMBER, second, None)
        observers[0].kill()
        observers[0].launch()
        wait_until(lambda: "can hold" in str(observers[0].readiness()), "it stops after a restart")

        client.delete("/fill", recursive=True)
        client.create("/after")
        admin.change(routes.ADD_MEMBER, second, None)
        for observer in observers:
            observer.wait_until_ready()
            with kazoo_client(observer.address, timeout=40) as reader:
                assert reader.exists("/after")
            status = Path(f"/proc/{observer.pid}/status")
            if status.exists():
                peak = re.search(r"VmHWM:\s+(\d+) kB", status.read_text())
                assert peak
                assert int(peak[1]) * 1024 < LIMIT_BYTES
