"""Flow tests for restoring backups, pod admission errors, cluster domain changes and adopting claims."""

import pytest
from tests.fake_api.objects import ApiError, Object
from tests.flow.test_flow import KEY, STEPS_MAX, World, world

__all__ = ["world"]

RESTORE = {"restore": {"source": {"volume": {"claimName": "backups"}, "file": "one.snap"}}}


def mounts_backup(pod: Object) -> bool:
    return any(volume["name"] == "backups" for volume in pod["spec"]["volumes"])


@pytest.mark.parametrize("zones", [[], ["zone-1", "zone-2", "zone-3"]])
async def test_only_the_first_pod_mounts_the_backup_during_a_restore(
    world: World, zones: list[str]
) -> None:
    world.want(bootstrap=RESTORE, placement={"zones": zones})
    await world.settle()
    await world.controllers.tick()
    await world.settle()
    assert world.cluster()["status"]["ready"] == "3/3"
    conditions = {one["type"]: one for one in world.cluster()["status"]["conditions"]}
    assert "Remove bootstrap.restore" in conditions["SpecAccepted"]["message"]
    created = world.controllers.created_pods
    assert [mounts_backup(pod) for pod in created] == [True, False, False, False]
    assert created[0]["metadata"]["name"] == created[-1]["metadata"]["name"]


async def test_status_shows_pod_admission_errors(
    world: World,
) -> None:
    for replicas, prefix in ((3, "zoo-0: its pod"), (5, "zoo-3")):
        world.want(replicas=replicas)
        world.controllers.admission_error = f"exceeded quota {replicas}"
        await world.run_until(f"{prefix} cannot be created: exceeded quota {replicas}")
        world.controllers.admission_error = ""
        await world.settle("")


async def test_deadline_of_a_refused_pod_outlasts_other_plans_and_operator_restarts(
    world: World,
) -> None:
    await world.settle("")
    await world.controllers.tick()
    await world.settle("")
    world.controllers.admission_error = "exceeded quota"
    world.want(resources={"requests": {"cpu": "64"}})
    await world.run_until("cannot be created")
    await world.controllers.tick(500)
    world.want(paused=True)
    await world.run_until("spec.paused is set")
    world.want(paused=False)
    await world.run_until("cannot be created")
    await world.controllers.tick(100)
    resumed_ms = world.controllers.now_ms
    await world.run_until("rolling back")
    assert world.controllers.now_ms - resumed_ms < 100_000
    world.controllers.admission_error = ""
    await world.settle("")
    assert "rejectedPods" not in world.cluster()["status"]


async def test_cluster_bootstraps_after_the_cluster_domain_is_corrected(world: World) -> None:
    world.domain = "wrong.test"
    await world.run_until("zoo-2: waits")
    world.domain = "cluster.local"
    await world.settle()
    assert all(row.address.endswith(".cluster.local:2888") for row in world.keepers.rows)


async def test_forced_recovery_updates_addresses_after_a_domain_change(
    world: World,
) -> None:
    # After the domain change, the operator reissues the members' certificate using the simulated clock. Keep that
    # clock behind real time, or OpenSSL would reject the certificate as not yet valid.
    world.controllers.now_ms -= 3 * 3_600_000
    await world.settle("")
    world.domain = world.keepers.domain = "new.test"
    await world.controllers.tick()
    await world.run_until("the membership has the addresses zoo-0.zoo-members.ns.svc.cluster.local")
    world.failed_voters = 3
    step = world.start("")
    for _ in range(STEPS_MAX):
        if "proposedSurvivor" in world.cluster()["status"]["recovery"]:
            break
        await world.controllers.tick()
        await step(KEY)
    world.request_recovery("zoo-0")
    await world.settle()
    assert world.keepers.recovery_epoch
    assert [row.address.partition(".svc.")[2] for row in world.keepers.rows] == [
        "new.test:2888"
    ] * 3


async def test_unlabeled_pvc_with_member_data_is_adopted(world: World) -> None:
    await world.settle("")
    claim = world.controllers.of("persistentvolumeclaims")["data-zoo-1"]
    claim["metadata"]["labels"] = {}
    await world.settle("")
    adopted = world.controllers.of("persistentvolumeclaims")["data-zoo-1"]["metadata"]
    assert (adopted["uid"], adopted["labels"]["raftkeeper.io/cluster"]) == (
        claim["metadata"]["uid"],
        "zoo",
    )


async def test_restored_namespace_is_adopted_without_a_restart_or_a_second_restore(
    world: World,
) -> None:
    controllers = world.controllers
    world.want(bootstrap=RESTORE, storage={"retention": {"whenDeleted": "Delete"}})
    await world.settle("")
    before = world.cluster()["status"]
    copy = {"namespace": KEY[0], "name": "mine"}
    copied_labels = controllers.of("secrets")["zoo-admin"]["metadata"]["labels"]
    world.api.put({"kind": "Secret", "metadata": copy | {"labels": copied_labels}})
    world.api.put(
        {"kind": "Service", "metadata": copy | {"labels": {"raftkeeper.io/cluster": "zoo"}}}
    )

    controllers.created_pods.clear()
    await controllers.restore_namespace()
    await world.settle()
    for field in ("clusterId", "revision", "ready"):
        assert world.cluster()["status"][field] == before[field]
    assert [mounts_backup(pod) for pod in controllers.created_pods] == [False] * 3

    world.api.objects.delete(("raftkeeperclusters", *KEY), {})
    left = {
        (kind, name) for kind, space, name in world.api.objects.by_key if space and kind != "events"
    }
    assert left == {("secrets", "zoo-ca"), ("secrets", "mine"), ("services", "mine")}


async def test_existing_budget_gets_the_current_eviction_policy(world: World) -> None:
    await world.settle("")
    key = ("poddisruptionbudgets", *KEY)
    before = dict(world.api.objects.get(key)["spec"])
    world.api.objects.get(key)["spec"]["unhealthyPodEvictionPolicy"] = "AlwaysAllow"
    await world.run_until("unhealthyPodEvictionPolicy")
    assert world.api.objects.get(key)["spec"] == before
    await world.settle("")


async def test_rejected_budget_is_reported_in_the_plan_and_the_conditions(world: World) -> None:
    denied = ApiError(422, "Invalid", "denied by a policy")
    world.api.faults.append(
        lambda method, path: denied if method == "POST" and "budgets" in path else None
    )
    await world.run_until("denied by a policy")
    assert world.plan()["action"] == "SetDisruptionBudget", "the first failure is reported"
    conditions = {one["type"]: one for one in world.cluster()["status"]["conditions"]}
    assert conditions["DisruptionAllowed"]["reason"] == "BudgetNotApplied"
    assert "denied by a policy" in conditions["Reconciling"]["message"]


@pytest.mark.slow
@pytest.mark.parametrize("replicas", [1, 3])
async def test_restored_namespace_is_recovered_once_for_each_declared_restore(
    world: World, replicas: int
) -> None:
    world.failed_voters = 3
    world.want(replicas=replicas)
    await world.settle("")
    await world.controllers.restore_namespace()
    await world.settle("")
    requests = [world.request_recovery()]
    await world.run_until("to choose the copy to keep")
    assert "leader" not in world.cluster()["status"]
    world.request_recovery("zoo-7")
    await world.run_until("to choose the copy to keep")
    assert world.recovery_answer() == "Refused"
    requests.append(world.request_recovery("zoo-0"))
    await world.settle()
    epoch = world.keepers.recovery_epoch
    assert epoch
    assert len(world.keepers.voters()) == replicas
    assert not any("listen" in node.bootstrap for node in world.keepers.nodes.values())

    for request in requests:
        world.annotate(request)
        await world.controllers.restore_namespace()
        await world.settle("")
        assert world.recovery_answer() == "Refused"
    assert world.keepers.recovery_epoch == epoch, "the earlier request was applied again"
