"""Tests that what users have stored with the previous release, and do with it, survives the upgrade to this code."""

import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from harness import previous_release
from harness.cluster import Node
from harness.polling import wait_until
from raftkeeper.server.basics.feature_level import FEATURE_LEVEL
from upgrade.deployment import Deployment, Load, Tree, fill, read_tree

NEW = sys.executable
READING_COMMANDS = (
    "status",
    "member list",
    "top --once",
    "events",
    "session list",
    "usage",
    "history /app",
    "tree /app",
    "acl get /app",
)


@pytest.fixture(scope="session")
def old() -> str:
    return previous_release.python()


@pytest.fixture(params=["default", "secured"])
def deployment(request: pytest.FixtureRequest, tmp_path: Path, old: str) -> Iterator[Deployment]:
    with Deployment(tmp_path, old, is_secured=request.param == "secured") as started:
        yield started


def assert_every_member_has(deployment: Deployment, tree: Tree, load: Load | None = None) -> None:
    for node in deployment.members:
        with deployment.connect(node) as client:
            assert read_tree(client, "/app") == tree
            assert load is None or not load.find_missing(client)
        assert not [one for one in node.log_records() if one["level"] in {"error", "critical"}]


def test_members_roll_forward_and_back_under_load(deployment: Deployment, old: str) -> None:
    with deployment.connect() as client:
        session, (old_level,) = client.client_id, deployment.levels()
        fill(client, "/app/before")
        load = Load(deployment, client)

        def roll(python: str, name: str) -> None:
            for number in deployment.restart_order():
                deployment.restart_with(python, number)
                # Each release must also lead the other.
                for leader in deployment.nodes:
                    deployment.make_leader(leader)
                    load.advance()
                client.retry(client.ensure_path, f"/app/{name}-{number}")
                assert_every_member_has(deployment, client.retry(read_tree, client, "/app"), load)

        with load.running():
            before = read_tree(client, "/app/before")
            roll(NEW, "forward")
            roll(old, "back")
            assert deployment.levels() == {old_level}
            roll(NEW, "again")
            deployment.check(NEW, "upgrade", "finalize")
            wait_until(lambda: deployment.levels() == {FEATURE_LEVEL}, "the level is raised")
            load.advance()
        assert read_tree(client, "/app/before") == before
        assert client.client_id == session
        assert_every_member_has(deployment, read_tree(client, "/app"), load)

        if old_level < FEATURE_LEVEL:
            node = deployment.nodes[deployment.restart_order()[0]]
            node.stop()
            node.python = old
            assert node.launch().process.wait(60) == 1
            assert f"feature level {FEATURE_LEVEL}" in node.log_tail()
            node.python = NEW
            node.start()
            with deployment.connect(node) as reader:
                assert read_tree(reader, "/app/before") == before


def test_directories_of_killed_members_open_whole(deployment: Deployment) -> None:
    with deployment.connect() as client:
        fill(client, "/app/in-snapshot")
        deployment.check(NEW, "snapshot", "create")
        fill(client, "/app/in-log")
        tree, session = read_tree(client, "/app"), client.client_id
        deployment.kill()
        for node in deployment.members:
            node.python = NEW
        deployment.start()
        wait_until(lambda: client.connected, "the client resumes its session")
        assert client.client_id == session
        assert_every_member_has(deployment, tree)


def test_commands_of_each_release_work_halfway_through(deployment: Deployment, old: str) -> None:
    with deployment.connect() as client:
        fill(client, "/app")
    deployment.restart_with(NEW, 3)
    for leader in (1, 3):
        deployment.make_leader(leader)
        wait_until(lambda: "Healthy" in deployment.run(NEW, "status").stdout, "it is healthy")
        for python in (NEW, old):
            for command in READING_COMMANDS:
                deployment.check(python, *command.split())
            deployment.check(python, "backup", "create", deployment.directory / "backups")
    for python in (NEW, old):
        assert deployment.check(python, "backup", "list", deployment.directory / "backups")
    if deployment.levels() != {FEATURE_LEVEL}:
        assert "supports only level" in deployment.run(NEW, "upgrade", "finalize").stderr


@pytest.mark.parametrize("creator", ["old", "new"])
def test_backup_of_the_previous_members_is_restored(
    deployment: Deployment, old: str, creator: str
) -> None:
    backups = deployment.directory / "backups"
    with deployment.connect() as client:
        fill(client, "/app")
        tree = read_tree(client, "/app")
        deployment.check(old if creator == "old" else NEW, "backup", "create", backups)
    node = Node(deployment.directory / "restored", **deployment.options)
    deployment.check(
        NEW, "restore", "/", "--from-backup", backups, "--to-data-dir", node.data_directory
    )
    with node, deployment.connect(node) as client:
        assert read_tree(client, "/app") == tree
        assert node.events("ensemble.feature_level")[0]["in_use"] == FEATURE_LEVEL
