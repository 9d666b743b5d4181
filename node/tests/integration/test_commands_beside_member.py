"""Tests that the remedies for the memory alarm work in the container of the member that raised it."""

import os
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path

import pytest
from kazoo.client import KazooClient
from kazoo.exceptions import SystemZookeeperError

from harness.cluster import Node
from harness.cluster.cgroups import create_container
from harness.cluster.ports import HOST
from harness.kazoo_client import kazoo_client

LIMIT_BYTES = 256 << 20
VALUE = os.urandom(3_900)

pytestmark = [pytest.mark.real_command, pytest.mark.slow]


def fill(client: KazooClient) -> None:
    """Create znodes under /fill until the node rejects them."""
    for group in range(LIMIT_BYTES // (200 * len(VALUE))):
        multi = client.transaction()
        multi.create(f"/fill/{group}")
        for number in range(200):
            multi.create(f"/fill/{group}/{number}", VALUE)
        if any(isinstance(result, SystemZookeeperError) for result in multi.commit()):
            return
    pytest.fail("the node accepted more than its container holds")


def test_status_a_backup_and_a_recursive_delete_work_under_the_alarm(tmp_path: Path) -> None:
    with ExitStack() as cleanup:
        node = Node(tmp_path / "node", admin=True)
        try:
            node.command_prefix = create_container(f"raftkeeper-{node.port}", LIMIT_BYTES, cleanup)
        except OSError:
            pytest.skip("creating a memory cgroup is not permitted")
        cleanup.enter_context(node)
        environment = os.environ | {
            "RAFTKEEPER_SERVERS": f"{HOST}:{node.port}",
            "RAFTKEEPER_ADMIN_ENDPOINTS": f"{HOST}:{node.admin_port}",
            "RAFTKEEPER_ADMIN_TOKEN_FILE": str(node.token_file),
        }

        def run_beside(*words: str) -> subprocess.CompletedProcess[str]:
            command = [*node.command_prefix, sys.executable, "-m", "raftkeeper", *words]
            return subprocess.run(
                command, env=environment, capture_output=True, text=True, check=False
            )

        client = cleanup.enter_context(kazoo_client(f"{HOST}:{node.port}", timeout=40))
        client.create("/fill")
        fill(client)

        status = run_beside("status", "--json")
        assert "memory-alarm" in status.stdout, status.stdout + status.stderr
        backup = run_beside("backup", "create", str(tmp_path / "backups"))
        assert backup.returncode == 0, backup.stderr
        delete = run_beside("shell", "-c", "deleteall /fill --yes")
        assert delete.returncode == 0, delete.stderr

        assert node.process.poll() is None
        assert not client.exists("/fill")
        client.create("/again", VALUE * 2)
