"""Writes the frozen sample of this version.

The sample is a RaftKeeperCluster with its status, and the objects in which the operator keeps its state. The
operator writes them against the fake Kubernetes of the flow tests. docs/reference/versioning.md has the command.
"""

import asyncio
import json
import sys
import tempfile
from pathlib import Path

import yaml
from make_crds import RESOURCES
from tests.api.test_crd import defaulted, schema_of
from tests.fake_api.objects import Object
from tests.fake_api.server import FakeApi
from tests.flow.controllers import SPACE, Controllers
from tests.flow.keepers import Keepers, KeeperServers
from tests.flow.test_flow import World

from raftkeeper_operator.api import labels
from raftkeeper_operator.clients.keeper import KeeperClient, open_session
from raftkeeper_operator.clients.kube import Kube


async def run_cluster(api: FakeApi, directory: Path, version: str) -> list[Object]:
    """Create a cluster, scale it down and transfer its leadership, and return the objects to freeze."""
    servers, kube = KeeperServers(Keepers(), directory), Kube(api.access())
    controllers = Controllers(api, servers)
    api.put(
        {
            "apiVersion": labels.API_VERSION,
            "kind": "RaftKeeperCluster",
            "metadata": {"namespace": SPACE, "name": "zoo", "annotations": {}},
            # The API server stores the defaults, so later versions will find all of these fields.
            "spec": defaulted(schema_of(RESOURCES[0])["properties"]["spec"], {"replicas": 5}),
        }
    )
    async with open_session() as session:
        world = World(controllers, kube, KeeperClient(session))
        world.upgrade_operator(version)
        await world.settle("")
        world.want(replicas=3)
        await world.settle("")
        world.cluster()["metadata"]["annotations"][labels.TRANSFER_LEADER] = "once"
        for _ in range(4):
            await controllers.tick()
            await world.settle("")
        await servers.stop_all()
    await kube.close()
    config_maps = controllers.of("configmaps")
    return [
        world.cluster(),
        config_maps["zoo-bootstrap"],
        controllers.of("secrets")["zoo-revisions"],
    ]


if __name__ == "__main__":
    (frozen,) = sys.argv[1:]
    with FakeApi() as fake, tempfile.TemporaryDirectory() as temporary:
        objects = asyncio.run(run_cluster(fake, Path(temporary), frozen))
    # Mode x fails for a version that is already frozen.
    with Path(__file__).with_name(f"{frozen}.yaml").open("x", encoding="utf-8") as file:
        file.write("# Written by freeze.py. Do not edit.\n")
        yaml.safe_dump_all(json.loads(json.dumps(objects)), file, sort_keys=False, width=100)
