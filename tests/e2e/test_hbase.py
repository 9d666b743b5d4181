"""Tests of HBase on a RaftKeeperCluster."""

from e2e.apps.hbase import HBase, image
from e2e.framework.api import Api
from e2e.framework.ensemble import SHARED_NODES, Ensemble
from e2e.framework.provider import Provider


def test_hbase_survives_scaling_and_a_master_crash(
    ensemble: Ensemble, provider: Provider, api: Api
) -> None:
    provider.load_image(image())
    ensemble.apply(placement=SHARED_NODES, keeper={"maxSessionTimeout": "2m"})
    ensemble.wait_settled(3)
    server = HBase(provider, api, ensemble.namespace)
    server.start(ensemble.host)
    server.create("first")
    server.put("first", 0, 100)
    server.get("first", 0, 100)
    ensemble.scale(5)
    ensemble.wait_settled(5)
    server.put("first", 100, 200)
    server.kill_master()
    server.get("first", 0, 200)
    server.create("second")
    server.put("second", 0, 100)
    server.get("second", 0, 100)
    ensemble.scale(3)
    ensemble.wait_settled(3)
    server.put("first", 200, 300)
    server.get("first", 0, 300)
