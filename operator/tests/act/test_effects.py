"""Actions: each can be carried out twice, and each is refused when its precondition no longer holds."""

from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path
from typing import Any, get_args

import pytest
from tests.fake_api.objects import Refusal
from tests.fake_api.server import FakeApi
from tests.flow.controllers import SPACE, Controllers, decode
from tests.flow.keepers import Keepers, KeeperServers

from raftkeeper_operator.act.action_context import Clients
from raftkeeper_operator.act.executor import EFFECTS, Executor, Report, Result
from raftkeeper_operator.api import labels
from raftkeeper_operator.app.failpoints import Failpoints
from raftkeeper_operator.clients.keeper import KeeperClient, open_session
from raftkeeper_operator.clients.kube import Kube
from raftkeeper_operator.decide import plan as plans
from raftkeeper_operator.decide.plan import Action
from raftkeeper_operator.decide.rules import decide
from raftkeeper_operator.manifests.cluster_context import OperatorContext
from raftkeeper_operator.observe.drift import Applied
from raftkeeper_operator.observe.infrastructure import Infrastructure
from raftkeeper_operator.observe.observer import Observation, Observer
from raftkeeper_operator.tls.authority import is_signed_by
from raftkeeper_operator.tls.rotation import PROPAGATION_MS

DONE, STALE, REJECTED, FAILED = Result.DONE, Result.STALE, Result.REJECTED, Result.FAILED


class Stage:
    """A running cluster, with an observer and an executor."""

    def __init__(self, controllers: Controllers, kube: Kube, keeper: KeeperClient) -> None:
        self.controllers = controllers
        self.api = controllers.api
        self.keepers = controllers.servers.keepers
        clock = lambda: controllers.now_ms  # noqa: E731
        applied = Applied()
        self.observer = Observer(
            kube,
            keeper,
            Infrastructure(kube, lambda: controllers.now_ms / 1000),
            OperatorContext("operators", "1.0.0"),
            applied=applied,
            clock_ms=clock,
        )
        self.executor = Executor(Clients(kube, keeper, applied, clock), Failpoints())

    async def look(self) -> Observation:
        seen = await self.observer.observe(SPACE, "zoo")
        assert seen is not None
        return seen

    async def act(self, action: Action, seen: Observation | None = None) -> Report:
        return await self.executor.act(seen or await self.look(), action)

    async def settle(self) -> None:
        """Runs steps until the cluster is as the spec has it."""
        for _ in range(120):
            seen = await self.look()
            plan = decide(seen.state)
            if plan.action is None:
                await self.controllers.tick()
                if plan.reason == "Reconciled":
                    return
            else:
                assert (await self.act(plan.action, seen)).result is DONE, plan
        raise AssertionError(plan)

    def of(self, plural: str, name: str) -> dict[str, Any]:
        return self.api.objects.get((plural, SPACE, name))

    def version(self, plural: str, name: str) -> str:
        return str(self.of(plural, name)["metadata"]["resourceVersion"])

    def uid(self, plural: str, name: str) -> str:
        return str(self.of(plural, name)["metadata"]["uid"])


@pytest.fixture
async def bare(api: FakeApi, kube: Kube, tmp_path: Path) -> AsyncIterator[Stage]:
    """A RaftKeeperCluster has been created, and nothing else exists."""
    servers = KeeperServers(Keepers(), tmp_path)
    api.put(
        {
            "apiVersion": "raftkeeper.io/v1",
            "kind": "RaftKeeperCluster",
            "metadata": {"namespace": SPACE, "name": "zoo"},
            "spec": {"replicas": 3, "upgrade": {"minHealthySeconds": 0}},
        }
    )
    async with open_session() as session:
        yield Stage(Controllers(api, servers), kube, KeeperClient(session))
        await servers.stop_all()


@pytest.fixture
async def stage(bare: Stage) -> Stage:
    """The cluster runs."""
    await bare.settle()
    return bare


def test_every_action_has_its_effect() -> None:
    """An action without a function would be decided again for ever."""
    kinds = {kind for union in get_args(plans.Action) for kind in (get_args(union) or (union,))}
    assert kinds == set(EFFECTS)


# ---- ordinary objects ------------------------------------------------------------------------------


async def test_an_object_of_somebody_else_is_left_alone(bare: Stage) -> None:
    """If a name is taken, the operator reports it and does not change that object."""
    meta = {"namespace": SPACE, "name": "zoo", "labels": {"app": "theirs"}}
    bare.api.put({"kind": "Service", "metadata": meta, "spec": {"theirs": True}})
    report = await bare.act(plans.ApplyObject("Service", "zoo"))
    assert report.result is REJECTED
    assert "does not belong" in report.message
    assert bare.of("services", "zoo")["spec"] == {"theirs": True}


@pytest.mark.parametrize("kind", ["StatefulSet", "ConfigMap", "PodDisruptionBudget"])
async def test_name_conflict_is_reported(bare: Stage, kind: str) -> None:
    """It may belong to another cluster whose name ends like a zone of this one."""
    revision = (await bare.look()).template.revision
    name, action = {
        "StatefulSet": ("zoo", plans.CreateStatefulSet("zoo", "", 3, revision, 1)),
        "ConfigMap": ("zoo-bootstrap", plans.CreateBootstrapConfig(((1, "a:1"),))),
        "PodDisruptionBudget": ("zoo", plans.SetDisruptionBudget(2)),
    }[kind]
    for cluster, result, foreign in (("other", REJECTED, True), ("zoo", STALE, False)):
        marks = {labels.CLUSTER: cluster, labels.CLUSTER_UID: "another"}
        meta = {"namespace": SPACE, "name": name, "labels": marks}
        theirs = bare.api.put({"kind": kind, "metadata": meta, "spec": {}})
        theirs["metadata"]["labels"] = marks
        report = await bare.act(action)
        assert (report.result, report.foreign) == (result, foreign)
        assert f"{kind} {name} exists and does not belong" in report.message


async def test_a_token_is_made_once(bare: Stage) -> None:
    """The second action changes nothing, because members know the first token."""
    action = plans.ApplyObject("Secret", "zoo-admin")
    seen = await bare.look()
    assert (await bare.act(action, seen)).result is DONE
    first = decode(bare.of("secrets", "zoo-admin"))
    assert [len(first[key]) for key in ("token", "members-secret")] == [43, 43]
    assert (await bare.act(action, seen)).result is DONE
    assert decode(bare.of("secrets", "zoo-admin")) == first


@pytest.mark.parametrize("lost", ["token", "members-secret"])
async def test_missing_secret_is_added_beside_the_token(stage: Stage, lost: str) -> None:
    """An older release has created no members' secret. It is added, and the token that pods use stays."""
    secret = stage.of("secrets", "zoo-admin")
    data = secret["data"]
    kept = secret["data"] = data | {lost: ""}
    stage.api.objects.touch(("secrets", SPACE, "zoo-admin"))
    assert decide((await stage.look()).state).target == "zoo-admin"
    await stage.act(plans.ApplyObject("Secret", "zoo-admin"))
    made = stage.of("secrets", "zoo-admin")["data"]
    assert made[lost] not in {"", data[lost]}
    assert made | {lost: ""} == kept


async def test_of_two_operators_one_makes_the_ca(bare: Stage) -> None:
    """Both see no CA. The second one gets a conflict, and the certificates come from the first CA."""
    action = plans.RenewCertificate("zoo-ca")
    seen = await bare.look()
    assert (await bare.act(action, seen)).result is DONE
    first = decode(bare.of("secrets", "zoo-ca"))
    bare.api.faults.append(_hide_once("/secrets/zoo-ca"))
    assert (await bare.act(action, seen)).result is STALE
    assert decode(bare.of("secrets", "zoo-ca")) == first


async def test_a_lost_ca_is_followed_by_one_that_signs_later(stage: Stage) -> None:
    """Members keep their certificate until all of them trust the new CA. Until then they trust both."""
    first = decode(stage.of("secrets", "zoo-tls"))
    stage.api.objects.delete(("secrets", SPACE, "zoo-ca"), {})
    await stage.settle()
    second = decode(stage.of("secrets", "zoo-tls"))
    authority = decode(stage.of("secrets", "zoo-ca"))
    assert second["tls.crt"] == first["tls.crt"]
    assert second["ca.crt"] == authority["tls.crt"] + first["ca.crt"]
    assert stage.of("configmaps", "zoo-ca-bundle")["data"]["ca.crt"] == second["ca.crt"]
    await stage.controllers.tick(PROPAGATION_MS / 1000)
    await stage.settle()
    third = decode(stage.of("secrets", "zoo-tls"))
    assert is_signed_by(third["tls.crt"], authority["tls.crt"])
    assert third["ca.crt"] == second["ca.crt"]


def _hide_once(path: str) -> Any:
    """The first reader does not find the object."""
    seen = []

    def fault(method: str, asked: str) -> Refusal | None:
        if method == "GET" and asked.endswith(path) and not seen:
            seen.append(asked)
            return Refusal(404, "NotFound", "not yet")
        return None

    return fault


async def test_manual_change_is_reverted(stage: Stage) -> None:
    """A changed Service is noticed although its annotation has the right digest."""
    stage.of("services", "zoo")["spec"]["selector"] = {"app": "nothing"}
    stage.api.objects.touch(("services", SPACE, "zoo"))
    plan = decide((await stage.look()).state)
    assert plan.action == plans.ApplyObject("Service", "zoo")
    await stage.act(plan.action)
    assert stage.of("services", "zoo")["spec"]["selector"][labels.CLUSTER] == "zoo"


async def test_value_that_the_server_rewrites_is_applied_once(stage: Stage) -> None:
    """If the server writes a value in another way than we do, one apply is enough."""
    service = stage.of("services", "zoo")
    assert stage.api.objects.applied
    service["spec"]["ports"] = [{**p, "port": str(p["port"])} for p in service["spec"]["ports"]]
    seen = await stage.look()
    assert [r.name for r in seen.state.drifted] == []
    stage.api.objects.touch(("services", SPACE, "zoo"))
    seen = await stage.look()
    assert [r.name for r in seen.state.drifted] == ["zoo"]


async def test_an_unwanted_object_goes_if_it_is_ours(stage: Stage) -> None:
    """Deleting it twice is no error."""
    action = plans.ApplyObject("Service", "zoo", unwanted=True)
    assert (await stage.act(action)).result is DONE
    assert ("services", SPACE, "zoo") not in stage.api.objects.by_key
    assert (await stage.act(action)).result is DONE


# ---- bootstrap -------------------------------------------------------------------------------------


async def test_bootstrap_is_created_and_never_overwritten(bare: Stage) -> None:
    """The second operator gets a conflict."""
    seen = await bare.look()
    assert (await bare.act(plans.CreateBootstrapConfig(((1, "a:1"),)), seen)).result is DONE
    assert (await bare.act(plans.CreateBootstrapConfig(((1, "b:1"),)), seen)).result is STALE
    assert bare.of("configmaps", "zoo-bootstrap")["data"]["members"] == "1=a:1"


def recovery(stage: Stage, seen: Observation) -> plans.StartRecovery:
    """The action as the rule would decide it from this observation."""
    return plans.StartRecovery(
        1,
        "zoo-2.zoo-members:2888",
        "c" * 32,
        tuple(pod.uid for pod in seen.state.pods),
        tuple(volume.uid for volume in seen.state.volumes),
        stage.version("configmaps", "zoo-bootstrap"),
    )


async def lose_two(stage: Stage) -> None:
    """Two of the three members lose their volumes, and the operator observes that."""
    for pod in ("zoo-0", "zoo-1"):
        await stage.controllers.lose_disk(pod)
    for _ in range(4):
        await stage.controllers.tick()


async def test_recovery_is_ordered_when_a_majority_is_lost(stage: Stage) -> None:
    """The order is added to the bootstrap ConfigMap, with the pods that started before it."""
    await lose_two(stage)
    seen = await stage.look()
    assert (await stage.act(recovery(stage, seen), seen)).result is DONE
    data = stage.of("configmaps", "zoo-bootstrap")["data"]
    assert data["recovery"] == "1@zoo-2.zoo-members:2888"
    assert set(data["recovery-outdated-pods"].split(",")) == {pod.uid for pod in seen.state.pods}
    assert (data["cluster-id"], data["bootstrap"], data["join"]) == ("c" * 32, "false", "true")
    assert (await stage.act(recovery(stage, seen), seen)).result is DONE, "again"


async def test_recovery_is_not_ordered_on_an_old_look(stage: Stage) -> None:
    """There is a leader or a majority by now, a pod has appeared, or the bootstrap ConfigMap has been replaced."""
    well = await stage.look()
    report = await stage.act(recovery(stage, well), well)
    assert (report.result, report.message) == (STALE, "there is a leader")
    stage.keepers.leader_id = 0
    report = await stage.act(recovery(stage, well), well)
    assert (report.result, report.message) == (STALE, "a majority of the voters can come back")
    await lose_two(stage)
    report = await stage.act(recovery(stage, well), well)
    assert report.result is STALE
    assert "zoo-0, zoo-1 appeared since the observation" in report.message
    seen = await stage.look()
    old = replace(recovery(stage, seen), resource_version="1")
    assert (await stage.act(old, seen)).result is STALE
    assert stage.of("configmaps", "zoo-bootstrap")["data"]["recovery"] == ""


async def test_bootstrap_is_opened_only_as_it_was_seen(stage: Stage) -> None:
    """If the ConfigMap was closed since the observation, it stays closed."""
    report = await stage.act(plans.OpenBootstrap(((1, "a:1"),), "1"))
    assert report.result is STALE
    assert stage.of("configmaps", "zoo-bootstrap")["data"]["bootstrap"] == "false"


# ---- StatefulSets ----------------------------------------------------------------------------------


async def test_a_stateful_set_is_changed_only_as_it_was_seen(stage: Stage) -> None:
    """Replicas, template, other fields and deletion all require the observed version."""
    revision = (await stage.look()).template.revision
    for action in (
        plans.ScaleStatefulSet("zoo", 5, "1"),
        plans.SetPodTemplate("zoo", revision, "1"),
        plans.UpdateStatefulSet("zoo", "1"),
        plans.DeleteStatefulSet("zoo", stage.uid("statefulsets", "zoo"), "1"),
        plans.OrphanStatefulSet("zoo", "another"),
    ):
        assert (await stage.act(action)).result is STALE, action
    assert stage.of("statefulsets", "zoo")["spec"]["replicas"] == 3


async def test_replicas_are_set_and_nothing_else(stage: Stage) -> None:
    """Fields that others have added to the StatefulSet stay."""
    stateful_set = stage.of("statefulsets", "zoo")
    stateful_set["metadata"]["annotations"]["theirs"] = "yes"
    stage.api.objects.touch(("statefulsets", SPACE, "zoo"))
    action = plans.ScaleStatefulSet("zoo", 4, stage.version("statefulsets", "zoo"))
    assert (await stage.act(action)).result is DONE
    stateful_set = stage.of("statefulsets", "zoo")
    assert stateful_set["spec"]["replicas"] == 4
    assert stateful_set["metadata"]["annotations"]["theirs"] == "yes"
    assert (await stage.act(action)).result is STALE


async def test_a_template_is_kept_before_a_stateful_set_has_it(stage: Stage) -> None:
    """Otherwise a rollback could not find it."""
    spec = {"replicas": 3, "version": "1.0.1"}
    stage.api.put({**stage.of("raftkeeperclusters", "zoo"), "spec": spec})
    seen = await stage.look()
    version = stage.version("statefulsets", "zoo")
    action = plans.SetPodTemplate("zoo", seen.template.revision, version)
    stage.api.faults.append(
        lambda method, path: (
            Refusal(503, "Down", "down") if method == "PUT" and "statefulsets" in path else None
        )
    )
    assert (await stage.act(action, seen)).result is FAILED
    assert f"template-{seen.template.revision}" in stage.of("configmaps", "zoo-revisions")["data"]
    stage.api.faults.clear()
    assert (await stage.act(action, seen)).result is DONE


async def test_a_template_that_was_not_kept_cannot_be_used(stage: Stage) -> None:
    """The operator never invents a template."""
    action = plans.SetPodTemplate("zoo", "lost", stage.version("statefulsets", "zoo"))
    report = await stage.act(action)
    assert (report.result, "was not recorded" in report.message) == (STALE, True)


async def test_records_are_safe_to_repeat(stage: Stage) -> None:
    """This is about good and rejected revisions. The second action fails its precondition and writes nothing."""
    revision = (await stage.look()).template.revision
    for action in (plans.RejectRevision("bad"), plans.RecordGoodRevision(revision, "bad", 1)):
        seen = stage.version("configmaps", "zoo-revisions")
        once = replace(action, resource_version=seen)
        assert (await stage.act(once)).result is DONE
        version = stage.version("configmaps", "zoo-revisions")
        assert (await stage.act(once)).result is STALE
        assert (await stage.act(action)).result is STALE
        assert stage.version("configmaps", "zoo-revisions") == version
    state = (await stage.look()).state
    assert (state.revisions.good, state.revisions.rejected) == (revision, "bad")


async def test_a_record_of_a_former_cluster_is_not_written_to(bare: Stage) -> None:
    """Kubernetes will delete that ConfigMap, and the template with it."""
    marks = {labels.CLUSTER: "zoo", labels.CLUSTER_UID: "former"}
    meta = {"namespace": SPACE, "name": "zoo-revisions", "labels": marks}
    bare.api.put({"kind": "ConfigMap", "metadata": meta, "data": {"good": "theirs"}})
    seen = await bare.look()
    revision = seen.template.revision
    for action in (
        plans.CreateStatefulSet("zoo", "", 3, revision, 1),
        plans.RecordGoodRevision(revision, ""),
        plans.RejectRevision(revision),
    ):
        report = await bare.act(action, seen)
        assert (report.result, "does not belong" in report.message) == (STALE, True), action
    assert bare.of("configmaps", "zoo-revisions")["data"] == {"good": "theirs"}
    assert ("statefulsets", SPACE, "zoo") not in bare.api.objects.by_key


async def test_a_lost_record_is_made_anew_with_its_template(stage: Stage) -> None:
    """Without the template the next rollout could not be rolled back."""
    stage.api.objects.delete(("configmaps", SPACE, "zoo-revisions"), {})
    await stage.settle()
    revision = (await stage.look()).template.revision
    data = stage.of("configmaps", "zoo-revisions")["data"]
    assert (data["good"], f"template-{revision}" in data) == (revision, True)
    del data[f"template-{revision}"]
    stage.api.objects.touch(("configmaps", SPACE, "zoo-revisions"))
    await stage.settle()
    assert f"template-{revision}" in stage.of("configmaps", "zoo-revisions")["data"]


async def test_a_budget_is_set_only_in_the_place_of_the_one_that_was_seen(stage: Stage) -> None:
    """A budget from an old decision could let two voters go."""
    version = stage.version("poddisruptionbudgets", "zoo")
    for asked in ((0, ""), (0, "1"), (None, "1")):
        assert (await stage.act(plans.SetDisruptionBudget(*asked))).result is STALE, asked
    assert stage.of("poddisruptionbudgets", "zoo")["spec"]["minAvailable"] == 2
    assert (await stage.act(plans.SetDisruptionBudget(1, version))).result is DONE
    assert stage.of("poddisruptionbudgets", "zoo")["spec"]["minAvailable"] == 1
    assert (await stage.act(plans.SetDisruptionBudget(0, version))).result is STALE
    version = stage.version("poddisruptionbudgets", "zoo")
    assert (await stage.act(plans.SetDisruptionBudget(None, version))).result is DONE
    assert (await stage.act(plans.SetDisruptionBudget(2))).result is DONE


async def test_a_stateful_set_that_is_orphaned_leaves_its_pods(stage: Stage) -> None:
    """The pods stay, and belong to the new StatefulSet later."""
    stage.of("pods", "zoo-0")["metadata"]["ownerReferences"] = [
        {"uid": stage.uid("statefulsets", "zoo")}
    ]
    action = plans.OrphanStatefulSet("zoo", stage.uid("statefulsets", "zoo"))
    assert (await stage.act(action)).result is DONE
    assert stage.of("pods", "zoo-0")
    assert (await stage.act(action)).result is DONE


async def test_stateful_set_that_is_deleted_leaves_the_volumes_that_it_owns(stage: Stage) -> None:
    """With whenDeleted: Delete the StatefulSet owns its volumes, and some may be in quarantine."""
    stage.of("persistentvolumeclaims", "data-zoo-2")["metadata"]["ownerReferences"] = [
        {"uid": stage.uid("statefulsets", "zoo"), "kind": "StatefulSet", "name": "zoo"}
    ]
    uid, version = stage.uid("statefulsets", "zoo"), stage.version("statefulsets", "zoo")
    assert (await stage.act(plans.DeleteStatefulSet("zoo", uid, version))).result is DONE
    assert ("statefulsets", SPACE, "zoo") not in stage.api.objects.by_key
    claim = stage.of("persistentvolumeclaims", "data-zoo-2")
    assert claim["metadata"]["ownerReferences"] == []
    assert "deletionTimestamp" not in claim["metadata"]


# ---- pods and volumes ------------------------------------------------------------------------------


async def test_a_pod_is_meant_by_its_uid(stage: Stage) -> None:
    """A new pod with the same name is not touched."""
    stage.of("poddisruptionbudgets", "zoo")["status"] = {"disruptionsAllowed": 1}
    assert (await stage.act(plans.DeletePod("zoo-0", "another"))).result is STALE
    assert (await stage.act(plans.EvictPod("zoo-0", "another"))).result is STALE
    assert stage.of("pods", "zoo-0")
    action = plans.DeletePod("zoo-0", stage.uid("pods", "zoo-0"))
    assert (await stage.act(action)).result is DONE
    assert (await stage.act(action)).result is DONE


async def test_an_eviction_waits_for_the_budget(stage: Stage) -> None:
    """The report says that the budget forbids it now."""
    stage.of("poddisruptionbudgets", "zoo")["status"] = {"disruptionsAllowed": 0}
    report = await stage.act(plans.EvictPod("zoo-0", stage.uid("pods", "zoo-0")))
    assert (report.result, "budget" in report.message) == (REJECTED, True)


async def test_a_volume_of_a_member_is_never_deleted(stage: Stage) -> None:
    """The member is found by the volume's slot or by its label. If no member can be asked, nothing is deleted."""
    action = plans.DeleteVolume("data-zoo-0", stage.uid("persistentvolumeclaims", "data-zoo-0"))
    assert (await stage.act(action)).result is STALE
    moved = stage.keepers.rows[0]
    moved.address = "elsewhere.example:2888"
    stage.of("persistentvolumeclaims", "data-zoo-0")["metadata"]["labels"][labels.MEMBER] = "1"
    report = await stage.act(action)
    assert (report.result, "holds member 1" in report.message) == (STALE, True)
    stage.keepers.rows.remove(moved)
    seen = await stage.look()
    stage.keepers.leader_id = 0
    report = await stage.act(action, seen)
    assert (report.result, "there is no leader" in report.message) == (STALE, True)
    assert stage.of("persistentvolumeclaims", "data-zoo-0")


async def test_volumes_are_kept_from_going_with_their_stateful_set(stage: Stage) -> None:
    """The policy and the owner are removed, each twice. Other owners stay."""
    stateful_set = stage.of("statefulsets", "zoo")
    stateful_set["spec"]["persistentVolumeClaimRetentionPolicy"]["whenDeleted"] = "Delete"
    stage.api.objects.touch(("statefulsets", SPACE, "zoo"))
    version = stage.version("statefulsets", "zoo")
    assert (await stage.act(plans.RetainVolumes("zoo", "1"))).result is STALE
    assert (await stage.act(plans.RetainVolumes("zoo", version))).result is DONE
    policy = stage.of("statefulsets", "zoo")["spec"]["persistentVolumeClaimRetentionPolicy"]
    assert policy == {"whenDeleted": "Retain", "whenScaled": "Retain"}
    other = {"kind": "Other", "uid": "other", "name": "other"}
    tie = {"kind": "StatefulSet", "uid": stage.uid("statefulsets", "zoo"), "name": "zoo"}
    stage.of("persistentvolumeclaims", "data-zoo-2")["metadata"]["ownerReferences"] = [other, tie]
    uid = stage.uid("persistentvolumeclaims", "data-zoo-2")
    assert (await stage.act(plans.RemoveVolumeOwner("data-zoo-2", "another"))).result is STALE
    for _ in range(2):
        assert (await stage.act(plans.RemoveVolumeOwner("data-zoo-2", uid))).result is DONE
    owners = stage.of("persistentvolumeclaims", "data-zoo-2")["metadata"]["ownerReferences"]
    assert owners == [other]


async def test_a_free_volume_is_deleted_once(stage: Stage) -> None:
    """A new volume with the same name is not deleted."""
    stage.keepers.rows = [row for row in stage.keepers.rows if row.id != 3]
    await stage.controllers.tick()
    assert (await stage.act(plans.DeleteVolume("data-zoo-2", "another"))).result is STALE
    uid = stage.uid("persistentvolumeclaims", "data-zoo-2")
    assert (await stage.act(plans.DeleteVolume("data-zoo-2", uid))).result is DONE
    claim = stage.of("persistentvolumeclaims", "data-zoo-2")
    assert claim["metadata"]["deletionTimestamp"]


async def test_volumes_are_labelled_and_grown(stage: Stage) -> None:
    """Volumes are retired, adopted and expanded, each twice."""
    uid = stage.uid("persistentvolumeclaims", "data-zoo-2")
    for action in (
        plans.RetireVolume("data-zoo-2", uid),
        plans.AdoptVolume("data-zoo-2", uid),
        plans.ExpandVolume("data-zoo-2", uid, 20 << 30),
    ):
        for _ in range(2):
            assert (await stage.act(action)).result is DONE, action
        volume = next(v for v in (await stage.look()).state.volumes if v.name == "data-zoo-2")
        assert bool(volume.retired_ms) is isinstance(action, plans.RetireVolume)
        other = replace(action, uid="another")
        assert (await stage.act(other)).result is STALE
    assert volume.requested_bytes == 20 << 30
    assert volume.owned


# ---- the ensemble ----------------------------------------------------------------------------------


async def test_membership_changes_compare_and_repeat(stage: Stage) -> None:
    """The change is refused if the membership is another one. Repeating the same change has no effect."""
    seen = await stage.look()
    index = stage.keepers.config_index
    assert (await stage.act(plans.RemoveMember(3, index - 1), seen)).result is STALE
    assert len(stage.keepers.rows) == 3
    for _ in range(2):
        assert (await stage.act(plans.RemoveMember(3, index), seen)).result is DONE
    assert [row.id for row in stage.keepers.rows] == [1, 2]
    assert stage.keepers.config_index == index + 1


async def test_nothing_is_changed_without_a_leader(stage: Stage) -> None:
    """The observation has no leader, so there is nobody to ask."""
    stage.keepers.leader_id = 0
    for action in (
        plans.PromoteLearner(1, 1),
        plans.ReplaceMember(1, 2, 1),
        plans.UpdateMember(1, "z", 1),
        plans.TransferLeadership(1, 2, 1),
        plans.AddLearner("zoo-0", "a:1", "00", "z", 1),
    ):
        assert (await stage.act(action)).result is STALE, action


async def test_a_transfer_back_and_forth_is_two_transfers(stage: Stage) -> None:
    """The term makes their operation ids different."""
    for leaving, to in ((1, 2), (2, 1), (1, 2)):
        seen = await stage.look()
        assert seen.state.ensemble is not None
        action = plans.TransferLeadership(leaving, to, seen.state.ensemble.term)
        assert (await stage.act(action, seen)).result is DONE
        assert stage.keepers.leader_id == to


async def test_that_very_pod_is_drained(stage: Stage) -> None:
    """The same pod can be undrained. A new pod with its name is not touched."""
    uid = stage.uid("pods", "zoo-1")
    assert (await stage.act(plans.DrainMember("zoo-1", "another", 2))).result is STALE
    assert (await stage.act(plans.DrainMember("zoo-1", uid, 2))).result is DONE
    assert stage.keepers.nodes["zoo-1"].draining
    assert (await stage.act(plans.UndrainMember("zoo-1", uid, 2))).result is DONE
    assert not stage.keepers.nodes["zoo-1"].draining


async def test_a_member_that_vanishes_meanwhile_is_an_unknown_outcome(stage: Stage) -> None:
    """Without an answer the action may have been carried out."""
    seen = await stage.look()
    await stage.controllers.servers.stop("zoo-0")
    report = await stage.act(plans.PromoteLearner(2, stage.keepers.config_index), seen)
    assert (report.result, "UNREACHABLE" in report.message) == (FAILED, True)


async def test_an_unreachable_api_server_is_an_unknown_outcome(stage: Stage) -> None:
    """The next observation shows whether the action was carried out."""
    seen = await stage.look()
    stage.api.faults.append(lambda _method, _path: Refusal(503, "Down", "down"))
    report = await stage.act(plans.DeletePod("zoo-0", stage.uid("pods", "zoo-0")), seen)
    assert report.result is FAILED
