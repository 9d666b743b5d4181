"""Tests that a real ensemble stays within its memory limit while a client fills it with znodes."""

import os
import re
from pathlib import Path

import pytest
from kazoo.client import KazooClient
from kazoo.exceptions import SystemZookeeperError

from harness.cluster import Ensemble, Node, four_letter
from harness.kazoo_client import kazoo_client
from harness.polling import wait_until

LIMIT_BYTES = 128 << 20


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
        if isinstance(result := multi.commit()[0], Exception):
            raise result


@pytest.mark.slow
def test_memory_limit_rejects_writes_until_data_is_deleted(
    tmp_path: Path,
) -> None:
    with Ensemble(
        tmp_path, memory_limit_bytes=LIMIT_BYTES, ensemble_election_ticks=100
    ) as ensemble:
        number = ensemble.leader()
        leader, follower = ensemble.nodes[number], ensemble.nodes[number % 3 + 1]
        with kazoo_client(ensemble.hosts(number), timeout=40) as client:
            client.create("/fill")
            with pytest.raises(SystemZookeeperError):
                fill(client)
            full_bytes = metric(leader, "resident_memory_bytes")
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
