"""Tests that running members survive the loss of their files, and that the runbook's steps save every write."""

import os
import shutil
from collections.abc import Callable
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


def restore_last_snapshot(old: Node, directory: Path) -> Node:
    """Return a new node, not yet started, with the last snapshot of a stopped one."""
    new = Node(directory)
    snapshot = max((old.data_directory / SNAPSHOTS).iterdir())
    run_command("restore", "/", "--from-backup", snapshot, "--to-data-dir", new.data_directory)
    return new


def empty(file: Path) -> None:
    os.truncate(file, 0)


def delete_directory(directory: Path) -> None:
    shutil.rmtree(directory.rename(directory.with_name("deleted")))


def move_directory(directory: Path) -> None:
    """Move a directory as `mv` does between two disks, and leave a link."""
    copy = shutil.copytree(directory, directory.with_name(f"{directory.name}-moved"))
    delete_directory(directory)
    directory.symlink_to(copy)


def move_log(directory: Path) -> None:
    move_directory(directory / LOG)


@pytest.mark.parametrize("change", [Path.unlink, pytest.param(empty, marks=pytest.mark.slow)])
def test_member_that_returns_before_the_check_stops_nobody(
    tmp_path: Path, change: Callable[[Path], None]
) -> None:
    with AdminEnsemble(tmp_path, storage_segment_bytes=8 << 20) as ensemble:
        ensemble.nodes[3].stop()
        write(ensemble.hosts(1, 2), "/a", 500_000)
        affected = ensemble.members[:2]
        for node in affected:
            for segment in find_segments(node.data_directory)[:-2]:
                change(segment)
        assert_written(ensemble.nodes[3].start(), "/a")
        for node in affected:
            wait_until(partial(node.events, "storage.files_complete"), "the problem has ended")
        assert len(find_reported_losses(ensemble.members)) >= len(affected)
        ensemble.kill()
        for node in ensemble.start().members:
            assert_written(node, "/a")


@pytest.mark.parametrize(
    ("change", "affected"),
    [
        (delete_directory, [1, 2, 3]),
        pytest.param(delete_directory, [1], marks=pytest.mark.slow),
        pytest.param(move_directory, [1, 2, 3], marks=pytest.mark.slow),
        pytest.param(move_log, [1, 2], marks=pytest.mark.slow),
    ],
)
def test_members_without_their_directory_are_backed_up_and_replaced(
    tmp_path: Path, change: Callable[[Path], None], affected: list[int]
) -> None:
    with AdminEnsemble(tmp_path) as ensemble:

        def succeeds(*words: object) -> bool:
            endpoints = ",".join(map(ensemble.endpoint, ensemble.nodes))
            return run_command(*words, "--endpoints", endpoints, code=None).returncode == 0

        def reporting() -> list[int]:
            rows = ensemble.client().members()["members"]
            return [row["id"] for row in rows if row["restart_blocker"] == HAS_LOST_FILES]

        def is_stop_refused(number: int) -> bool:
            endpoints = ",".join(map(ensemble.endpoint, ensemble.nodes))
            answer = run_command("member", "can-stop", number, "--endpoints", endpoints, code=None)
            words = " ".join((answer.stdout + answer.stderr).split())
            return answer.returncode != 0 and HAS_LOST_FILES in words

        # A member that cannot create its spare segment would also reject writes, and give up leadership.
        wait_until(
            lambda: all(len(find_segments(node.data_directory)) > 1 for node in ensemble.members),
            "every member has a spare segment",
        )
        write(ensemble.address, "/a")
        for number in affected:
            # The backup must not rely on this snapshot, although no write follows.
            ensemble.client().ask(ensemble.endpoint(number), "POST", "/v1/snapshot")
            change(ensemble.nodes[number].data_directory)
        wait_until(
            lambda: reporting() == affected, "the leader knows of the loss", retry_on=(AdminError,)
        )
        for number in ensemble.nodes:
            wait_until(partial(is_stop_refused, number), f"member {number} may not be stopped")
        status = run_command(
            "status", variables={"RAFTKEEPER_SERVERS": ensemble.address}, code=None
        )
        assert "files-missing" in status.stdout

        for number in affected:
            for name in (LOG, SNAPSHOTS):
                (ensemble.nodes[number].data_directory / name).mkdir(parents=True, exist_ok=True)
        assert succeeds("backup", "create", tmp_path / "backups")
        write(ensemble.address, "/b")
        for number in affected:
            # The member would wait a minute after the snapshot that found no directory.
            ensemble.client().ask(ensemble.endpoint(number), "POST", "/v1/snapshot")
        wait_until(lambda: reporting() == affected, "they still report it", retry_on=(AdminError,))

        for new, old in enumerate(reversed(affected), 4):
            address = ensemble.start_waiting(new)
            ensemble.nodes.pop(old).stop()
            wait_until(partial(succeeds, "member", "add", address), "the learner is added")
            wait_until(partial(succeeds, "member", "replace", old, new), "the member is replaced")
        wait_until(lambda: not reporting(), "nobody reports it", retry_on=(AdminError,))
        ensemble.kill()
        for node in ensemble.start().members:
            assert_written(node, "/a", "/b")


def test_stopped_member_saves_the_writes_to_its_deleted_segment(tmp_path: Path) -> None:
    with Node(tmp_path / "old") as old:
        find_segments(old.data_directory)[0].unlink()
        wait_until(partial(old.events, "snapshot.taken"), "the member has taken a snapshot")
        write(old.address, "/a", 10)
        old.stop()
    with restore_last_snapshot(old, tmp_path / "new") as new:
        assert_written(new, "/a")


@pytest.mark.slow
def test_standalone_node_with_a_moved_directory_is_restored_from_its_last_snapshot(
    tmp_path: Path,
) -> None:
    with Node(tmp_path / "old") as old:
        wait_until(lambda: len(find_segments(old.data_directory)) > 1, "the node has a spare")
        move_directory(old.data_directory)
        write(old.address, "/a", 10)
        wait_until(partial(old.events, "storage.files_missing"), "the node reports the loss")
        write(old.address, "/b", 10)
        old.stop()
    with restore_last_snapshot(old, tmp_path / "new") as new:
        assert_written(new, "/a", "/b")
