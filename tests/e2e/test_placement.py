"""Tests of zone changes and hibernation under load."""

from e2e.framework.api import Api
from e2e.framework.ensemble import FIXED_NODES, Ensemble
from e2e.framework.images import NODE_IMAGE
from e2e.framework.provider import Provider
from e2e.load import Load

ZONE_LABEL = "topology.kubernetes.io/zone"
MOVE_TIMEOUT_S = 300


def test_members_move_when_a_zone_is_removed_and_added_again(
    ensemble: Ensemble, load: Load, api: Api
) -> None:
    zones = sorted(
        {node["metadata"]["labels"].get(ZONE_LABEL, "") for node in api.list("nodes")} - {""}
    )
    assert len(zones) >= 3, f"zones of the nodes: {zones}"
    ensemble.apply(placement={"zones": zones[:3], "nodeAntiAffinity": "Preferred"})
    ensemble.wait_settled(3)
    load.start(ensemble.host, NODE_IMAGE)
    for wanted in (zones[:2], zones[:3]):
        ensemble.change(placement={"zones": wanted})

        def moved(wanted: list[str] = wanted) -> bool:
            voters = ensemble.voters()
            assert {member.zone for member in voters} == set(wanted), f"voters: {voters}"
            return len(voters) == 3

        ensemble.wait(f"voters in {', '.join(wanted)}", moved, MOVE_TIMEOUT_S)
        ensemble.wait_settled(3, MOVE_TIMEOUT_S)
        load.wait_for_progress()
    report = load.finish(ensemble.addresses())
    assert report.counts["expired"] == 0, report
    print(report)


def test_hibernation_keeps_all_members_and_data(
    ensemble: Ensemble, load: Load, provider: Provider
) -> None:
    ensemble.apply()
    ensemble.wait_settled(3)
    load.start(ensemble.host, NODE_IMAGE)
    ids, claims = {member.id for member in ensemble.members()}, ensemble.claims()
    ensemble.change(hibernate=True)
    if provider.name != "kubeconfig":  # that cluster may have network disks
        ensemble.wait_for_message("Stalled", "spec.disruption.nodesAreNeverDeleted")
        load.wait_for_progress(timeout_s=60)
    ensemble.change(disruption=FIXED_NODES)

    def asleep() -> bool:
        plan = ensemble.status().get("plan") or {}
        assert plan.get("reason") == "Hibernated", f"the plan: {plan}"
        return not ensemble.pods()

    ensemble.wait("the cluster to hibernate", asleep)
    assert ensemble.claims() == claims
    ensemble.change(hibernate=False)
    ensemble.wait_settled(3)
    assert {member.id for member in ensemble.members()} == ids
    load.wait_for_progress(timeout_s=60)
    report = load.finish(ensemble.addresses())
    print(report)
