"""Tests that running members survive the deletion of their files, and that the runbook's steps save every write."""

import os
import shutil
from functools import partial
from pathlib import Path

import pytest

from harness.cluster import Node
from harness.cluster.admin import AdminEnsemble
from harness.command import run_command
from harness.kazoo_client import kazoo_client
from harness.missing_files import find_reported_losses
from harness.polling import wait_until
from harness.segments import find_segments
from raftkeeper.client.admin import AdminError
from raftkeeper.protocol.problems import HAS_LOST_FILES
from raftkeeper.storage.layout import LOG, SNAPSHOTS

WRITES = 60


def write(hosts: str, parent: str, value_bytes: int = 100_000) -> None:
    """Create children of `parent`. By default, that logs more than the members cache."""
    with kazoo_client(hosts) as client:
        client.create(parent)
        for number in range(WRITES):
            client.set(parent, os.urandom(value_bytes))
            client.create(f"{parent}/{number}")


def assert_written(node: Node, *parents: str) -> None:
    with kazoo_client(node.address) as client:
        client.sync("/")
        assert [len(client.get_children(parent)) for parent in parents] == [WRITES] * len(parents)


def test_member_that_returns_before_the_check_stops_nobody(tmp_path: Path) -> None:
    with AdminEnsemble(tmp_path, storage_segment_bytes=8 << 20) as ensemble:
        ensemble.nodes[3].stop()
        write(ensemble.hosts(1, 2), "/a", 500_000)
        affected = ensemble.members[:2]
        for node in affected:
            for segment in find_segments(node.data_directory)[:-2]:
                segment.unlink()
        assert_written(ensemble.nodes[3].start(), "/a")
        for node in affected:
            wait_until(partial(node.events, "storage.files_complete"), "the problem has ended")
        assert len(find_reported_losses(ensemble.members)) >= len(affected)
        ensemble.kill()
        for node in ensemble.start().members:
            assert_written(node, "/a")


@pytest.mark.parametrize("affected", [pytest.param([1], marks=pytest.mark.slow), [1, 2, 3]])
def test_members_without_a_directory_are_backed_up_and_replaced(
    tmp_path: Path, affected: list[int]
) -> None:
    with AdminEnsemble(tmp_path) as ensemble:

        def succeeds(*words: object) -> bool:
            endpoints = ",".join(map(ensemble.endpoint, ensemble.nodes))
            return run_command(*words, "--endpoints", endpoints, code=None).returncode == 0

        def refused() -> list[int]:
            rows = ensemble.client().members()["members"]
            return [row["id"] for row in rows if HAS_LOST_FILES in row["stop"]["reason"]]

        # A member that cannot create its spare segment would also reject writes, and give up leadership.
        wait_until(
            lambda: all(len(find_segments(node.data_directory)) > 1 for node in ensemble.members),
            "every member has a spare segment",
        )
        write(ensemble.address, "/a")
        for number in affected:
            # The backup must not rely on this snapshot, although no write follows.
            ensemble.client().ask(ensemble.endpoint(number), "POST", "/v1/snapshot")
            directory = ensemble.nodes[number].data_directory
            shutil.rmtree(directory.rename(tmp_path / "deleted"))
        wait_until(
            lambda: refused() == affected, "the members may not be stopped", retry_on=(AdminError,)
        )
        status = run_command(
            "status", variables={"RAFTKEEPER_SERVERS": ensemble.address}, code=None
        )
        assert "files-missing" in status.stdout

        for number in affected:
            for name in (LOG, SNAPSHOTS):
                (ensemble.nodes[number].data_directory / name).mkdir(parents=True)
        assert succeeds("backup", "create", tmp_path / "backups")
        write(ensemble.address, "/b")
        for number in affected:
            # The member would wait a minute after the snapshot that found no directory.
            ensemble.client().ask(ensemble.endpoint(number), "POST", "/v1/snapshot")
        wait_until(lambda: refused() == affected, "they are still refused", retry_on=(AdminError,))

        for new, old in enumerate(reversed(affected), 4):
            address = ensemble.start_waiting(new)
            ensemble.nodes.pop(old).stop()
            wait_until(partial(succeeds, "member", "add", address), "the learner is added")
            wait_until(partial(succeeds, "member", "replace", old, new), "the member is replaced")
        wait_until(lambda: not refused(), "nobody is refused", retry_on=(AdminError,))
        ensemble.kill()
        for node in ensemble.start().members:
            assert_written(node, "/a", "/b")


def test_stopped_member_saves_the_writes_to_its_deleted_segment(tmp_path: Path) -> None:
    with Node(tmp_path / "old") as old:
        find_segments(old.data_directory)[0].unlink()
        wait_until(partial(old.events, "snapshot.taken"), "the member has taken a snapshot")
        write(old.address, "/a", 10)
        old.stop()
    new = Node(tmp_path / "new")
    snapshot = max((old.data_directory / SNAPSHOTS).iterdir())
    run_command("restore", "/", "--from-backup", snapshot, "--to-data-dir", new.data_directory)
    with new:
        assert_written(new, "/a")
