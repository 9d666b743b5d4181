"""Tests that ZooKeeper does not start on a volume that an image variant has taken over."""

import shutil
import subprocess
from collections.abc import Sequence
from pathlib import Path

import pytest
from tests.integration.test_image_variants import Container

from harness.cluster import ZooKeeper
from harness.cluster.zookeeper import NEWEST
from harness.command import run_command
from harness.kazoo_client import kazoo_client
from harness.polling import TIMEOUT_S
from raftkeeper.migration.container.stop_mark import STOP_MARK

pytestmark = pytest.mark.compat


class PreviousImage(ZooKeeper):
    """ZooKeeper on the volumes of a container."""

    def __init__(self, node: Container, release: str) -> None:
        super().__init__(directory=node.directory)
        self.release = release
        self.log_directory = Path(node.environment["ZOO_DATA_LOG_DIR"])

    def command(self) -> Sequence[str]:
        command = super().command()
        with Path(command[-1]).open("a") as file:
            file.write(f"dataLogDir={self.log_directory}\n")
        return command

    def assert_exits(self) -> None:
        done = subprocess.run(self.command(), capture_output=True, timeout=TIMEOUT_S, check=False)
        assert done.returncode


@pytest.mark.parametrize("release", ["3.4.14", NEWEST])
@pytest.mark.parametrize("layout", ["one directory", "two directories", "never used"])
def test_zookeeper_starts_only_after_the_way_back(
    tmp_path: Path, release: str, layout: str
) -> None:
    node = Container(tmp_path / "node", "official", {})
    if layout == "one directory":
        node.environment["ZOO_DATA_LOG_DIR"] = str(node.data_directory)
    previous = PreviousImage(node, release)
    if layout != "never used":
        with previous, kazoo_client(previous.address) as client:
            client.create("/before")
    with node, kazoo_client(node.address) as client:
        client.create("/after")
    previous.assert_exits()

    # An earlier release left no mark.
    for mark in node.directory.glob(f"*/version-2/{STOP_MARK}"):
        mark.unlink()
    node.start().stop()
    previous.assert_exits()

    exported = tmp_path / "export"
    done = run_command("data", "export", node.data_directory / "raftkeeper", "--to", exported)
    assert done.returncode == 0, done.stderr
    for directory in list(node.directory.glob("*/version-2")):
        shutil.rmtree(directory)
    shutil.copytree(exported / "version-2", node.data_directory / "version-2")
    previous.release = NEWEST
    with previous, kazoo_client(previous.address) as client:
        assert client.exists("/after")
