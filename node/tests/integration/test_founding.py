"""Tests that `data init` lets real nodes found an ensemble once, and that a restored disk repeats no session."""

import shutil
from pathlib import Path
from typing import Any

import pytest

from harness.cluster import Ensemble, Node
from harness.command import run_command
from harness.kazoo_client import kazoo_client
from harness.polling import wait_until


def initialize(node: Node, *, code: int = 0) -> str:
    """Run `data init` with a node's settings, and return what it printed."""
    variables = {
        "RAFTKEEPER__" + name.replace("_", "__", 1).upper(): str(value)
        for name, value in node.settings.items()
        if name.startswith(("ensemble_", "peer_", "storage_"))
    }
    done = run_command("data", "init", code=code, variables=variables)
    return done.stdout + done.stderr


def test_initialized_members_found_one_ensemble_and_never_a_second(tmp_path: Path) -> None:
    ensemble = Ensemble(tmp_path, start_index=0, ensemble_bootstrap="false")
    founder = ensemble.nodes[1]
    assert "Run this command on member 1" in initialize(ensemble.nodes[2])
    assert "Initialized" in initialize(founder)
    with ensemble:
        with kazoo_client(ensemble.address) as client:
            client.create("/orders")
        ensemble.kill()
        assert "holds member 1" in initialize(founder, code=1)

        for node in ensemble.members:
            node.data_directory.rename(node.directory / "unmounted")
        ensemble.launch()
        wait_until(lambda: founder.events("ensemble.not_initialized"), "the founder explains")
        for node in ensemble.members:
            wait_until(
                lambda n=node: n.readiness()[1].get("state") == "waiting_to_join", "it waits"
            )
        assert len(founder.events("ensemble.bootstrapped")) == 1
        ensemble.kill()

        for node in ensemble.members:
            shutil.rmtree(node.data_directory)
            (node.directory / "unmounted").rename(node.data_directory)
        ensemble.start()
        with kazoo_client(ensemble.address) as client:
            assert client.exists("/orders")


@pytest.mark.parametrize(
    ("settings", "problem"),
    [
        ({}, "ensemble.members is empty"),
        ({"ensemble_join": "true"}, "ensemble.members is empty"),
        ({"ensemble_members": "1=a:1", "peer_address": "b:1"}, "peer.address is b:1"),
        (
            {"ensemble_members": "1=a:1", "ensemble_member": 1, "ensemble_recovery": "1@b:1"},
            "an ensemble already exists",
        ),
    ],
)
def test_only_a_first_member_is_initialized(
    tmp_path: Path, settings: dict[str, Any], problem: str
) -> None:
    node = Node(tmp_path, **settings)
    assert problem in initialize(node, code=2)
    assert not node.data_directory.exists()


def test_restored_disk_gives_a_new_client_another_session(tmp_path: Path) -> None:
    def open_session() -> int:
        with kazoo_client(node.address) as client:
            return client.client_id[0]

    with Node(tmp_path) as node:
        node.stop()
        shutil.copytree(node.data_directory, tmp_path / "copy")
        node.start()
        forgotten = open_session()
        node.stop()
        shutil.rmtree(node.data_directory)
        (tmp_path / "copy").rename(node.data_directory)
        node.start()
        assert open_session() > forgotten
