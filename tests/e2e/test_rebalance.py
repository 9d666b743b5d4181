"""Test of rebalancing client connections after a rollout."""

from e2e.framework.api import Api
from e2e.framework.ensemble import Ensemble
from e2e.framework.images import NODE_IMAGE
from e2e.load import Load

CLIENTS = 90
# Maximum allowed difference in connection count between members. The operator aims for a difference of 6, but may
# give up earlier, because the Service sends each reconnecting client to a random member.
SPREAD_MAX = 15
TIMEOUT_S = 400


def test_client_connections_are_rebalanced_after_a_rollout(
    ensemble: Ensemble, api: Api, namespace: str
) -> None:
    def connections() -> list[int]:
        counts = [int(member.get("clients", 0)) for member in ensemble.status()["members"]]
        assert sum(counts) >= CLIENTS, f"not all clients are connected: {counts}"
        return counts

    ensemble.apply(disruption={"rebalanceClients": False})
    ensemble.wait_settled(3)
    load = Load(api, namespace, clients=CLIENTS)
    load.start(ensemble.host, NODE_IMAGE, rate=30)
    before = {pod["metadata"]["uid"] for pod in ensemble.pods()}
    ensemble.annotate(restart="1")
    ensemble.wait(
        "every pod to be replaced",
        lambda: not before & {pod["metadata"]["uid"] for pod in ensemble.pods()},
        TIMEOUT_S,
    )
    ensemble.wait_settled(3)
    uneven = ensemble.wait("all clients to reconnect", connections)
    assert max(uneven) - min(uneven) > SPREAD_MAX, uneven

    def even() -> list[int]:
        counts = connections()
        assert max(counts) - min(counts) <= SPREAD_MAX, counts
        return counts

    # Count only the sessions that expire during rebalancing. Expiries during the rollout are covered by
    # test_rollout.py.
    expired_before = load.report().counts["expired"]
    ensemble.change(disruption={"rebalanceClients": True})
    balanced = ensemble.wait("the connections to even out", even, TIMEOUT_S)
    report = load.finish(ensemble.addresses())
    assert report.counts["expired"] == expired_before, report
    print(f"{uneven} became {balanced}; {report}")
