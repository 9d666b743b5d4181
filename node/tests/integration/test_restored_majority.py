"""Tests in which two members are restored from older copies than the third, and elect a leader before it starts."""

import shutil
from pathlib import Path

import pytest
from tests.integration.test_lost_volume import replace_member, wipe

from harness.cluster.admin import AdminEnsemble
from harness.kazoo_client import kazoo_client
from harness.polling import wait_until
from raftkeeper.server.basics.clock import SystemClock
from raftkeeper.server.state.recovered_state import restart_term_at

pytestmark = pytest.mark.slow


def create_znodes(hosts: str, prefix: str, count: int) -> None:
    with kazoo_client(hosts, timeout=10) as client:
        for number in range(count):
            client.create(f"/{prefix}-{number}")


@pytest.mark.parametrize("later_writes", [1, 60])
def test_newest_member_stops_and_can_be_replaced(tmp_path: Path, later_writes: int) -> None:
    """The restart between the copies uses the next term, as the election after the restore otherwise would."""
    with AdminEnsemble(tmp_path) as ensemble:
        *older, newest = ensemble.members
        ensemble.kill()
        for node in older:
            shutil.copytree(node.data_directory, node.directory / "copy")
        ensemble.start()
        create_znodes(ensemble.hosts(3), "between", 30)
        ensemble.client().ask(ensemble.endpoint(3), "POST", "/v1/snapshot")
        wait_until(lambda: any(newest.data_directory.glob("snapshots/*.snap")), "a snapshot exists")
        forgotten_term = ensemble.status(3)["term"]
        ensemble.kill()
        # The clock gives one term per second (docs/design/recovery.md#histories-after-a-restore), and this test can
        # restart its nodes twice in less than that.
        wait_until(
            lambda: restart_term_at(SystemClock.wall_ms()) > forgotten_term,
            "the clock is past the forgotten term",
        )
        for node in older:
            shutil.rmtree(node.data_directory)
            (node.directory / "copy").rename(node.data_directory)
            node.launch()
        for node in older:
            node.wait_until_ready()
        create_znodes(ensemble.hosts(1, 2), "later", later_writes)

        newest.launch()
        assert newest.wait(60) == 1
        (failed,) = newest.events("node.failed")
        assert "restored from older copies" in failed["reason"]
        assert "restoring-volumes.md" in failed["reason"]
        assert all(node.running for node in older)

        del newest.settings["ensemble_member"]
        newest.settings["peer_address"] = f"127.0.0.1:{ensemble.peer_ports[3]}"
        replace_member(ensemble, 3, 3, wipe(ensemble, 3))
        newest.wait_until_ready()
        with kazoo_client(ensemble.hosts(3), timeout=10) as client:
            names = {name for name in client.get_children("/") if "-" in name}
        assert names == {f"later-{number}" for number in range(later_writes)}
