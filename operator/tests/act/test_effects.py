"""Tests that actions are idempotent and fail when their precondition no longer holds."""

from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from tests.clients.responses import status_body
from tests.decide.states import with_request
from tests.fake_api.objects import ApiError
from tests.fake_api.server import FakeApi
from tests.flow.controllers import SPACE, Controllers
from tests.flow.keepers import Keepers, KeeperServers
from tests.flow.saved_cluster import SavedCluster

from raftkeeper_operator.act.action_context import Clients
from raftkeeper_operator.act.executor import EFFECTS, Executor
from raftkeeper_operator.act.failpoints import Failpoints
from raftkeeper_operator.api import labels
from raftkeeper_operator.clients.keeper import KeeperClient, open_session
from raftkeeper_operator.clients.kube import Kube
from raftkeeper_operator.decide import plan as plans
from raftkeeper_operator.decide.plan import Action
from raftkeeper_operator.decide.rules import decide
from raftkeeper_operator.manifests.cluster_context import OperatorContext
from raftkeeper_operator.observe.drift import Applied
from raftkeeper_operator.observe.infrastructure import Infrastructure
from raftkeeper_operator.observe.observer import Observation, Observer
from raftkeeper_operator.observe.secret_data import decode
from raftkeeper_operator.report.action_report import Report, Result
from raftkeeper_operator.tls.authority import is_signed_by
from raftkeeper_operator.tls.rotation import PROPAGATION_MS

DONE, STALE, REJECTED, FAILED = Result.DONE, Result.STALE, Result.REJECTED, Result.FAILED


class Harness:
    """A fake cluster with an observer and an executor."""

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

    async def observe(self) -> Observation:
        observed = await self.observer.observe(SPACE, "zoo")
        assert observed is not None
        return observed

    async def act(self, action: Action, observed: Observation | None = None) -> Report:
        return await self.executor.act(observed or await self.observe(), action)

    async def settle(self) -> None:
        """Reconcile until the cluster matches its spec."""
        for _ in range(120):
            observed = await self.observe()
            plan = decide(observed.state)
            if plan.action is None:
                await self.controllers.tick()
                if plan.reason == "Reconciled":
                    return
            else:
                assert (await self.act(plan.action, observed)).result is DONE, plan
        raise AssertionError(plan)

    def get(self, plural: str, name: str) -> dict[str, Any]:
        return self.api.objects.get((plural, SPACE, name))

    def version(self, plural: str, name: str) -> str:
        return str(self.get(plural, name)["metadata"]["resourceVersion"])

    def uid(self, plural: str, name: str) -> str:
        return str(self.get(plural, name)["metadata"]["uid"])


@pytest.fixture
async def empty(api: FakeApi, kube: Kube, tmp_path: Path) -> AsyncIterator[Harness]:
    """Provide a newly created RaftKeeperCluster with no other objects."""
    servers = KeeperServers(Keepers(), tmp_path)
    api.put(
        {
            "apiVersion": "raftkeeper.io/v1beta1",
            "kind": "RaftKeeperCluster",
            "metadata": {"namespace": SPACE, "name": "zoo"},
            "spec": {"replicas": 3, "upgrade": {"minHealthySeconds": 0}},
        }
    )
    async with open_session() as session:
        yield Harness(Controllers(api, servers), kube, KeeperClient(session))
        await servers.stop_all()


_settled: list[SavedCluster] = []


@pytest.fixture
async def env(empty: Harness) -> Harness:
    """Provide a running, fully reconciled cluster."""
    if _settled:
        await _settled[0].restore(empty.controllers)
    else:
        await empty.settle()
        _settled.append(SavedCluster(empty.controllers))
    return empty


def test_every_action_has_an_implementation() -> None:
    classes = [value for value in vars(plans).values() if isinstance(value, type)]
    assert {kind for kind in classes if issubclass(kind, Action)} == {Action, *EFFECTS}


async def assert_stale(
    env: Harness, action: Action, reason: str, observed: Observation | None = None
) -> None:
    """Assert that the action is skipped for the given reason, and changes no object."""
    before = repr(env.api.objects.by_key)
    report = await env.act(action, observed)
    assert report.result == STALE, (action, report)
    assert reason in report.message, (action, report)
    assert repr(env.api.objects.by_key) == before


# Actions on supporting objects


async def test_object_not_owned_by_the_cluster_is_not_modified(empty: Harness) -> None:
    meta = {"namespace": SPACE, "name": "zoo", "labels": {"app": "theirs"}}
    empty.api.put({"kind": "Service", "metadata": meta, "spec": {"theirs": True}})
    report = await empty.act(plans.ApplyObject("Service", "zoo"))
    assert report.result is REJECTED
    assert "does not belong" in report.message
    assert (await empty.act(plans.ApplyObject("Service", "zoo", unwanted=True))).result is DONE
    assert empty.get("services", "zoo")["spec"] == {"theirs": True}


@pytest.mark.parametrize("kind", ["StatefulSet", "ConfigMap", "PodDisruptionBudget"])
async def test_name_conflict_with_an_unrelated_object_is_reported(
    empty: Harness, kind: str
) -> None:
    """An object with the desired name already exists, and belongs to another cluster.

    This can happen if the other cluster is named `<cluster>-<zone>`, because that is also the name of one of this
    cluster's StatefulSets.
    """
    revision = (await empty.observe()).template.revision
    name, action = {
        "StatefulSet": ("zoo", plans.CreateStatefulSet("zoo", "", 3, revision, 1)),
        "ConfigMap": ("zoo-bootstrap", plans.CreateBootstrapConfig(((1, "a:1"),))),
        "PodDisruptionBudget": ("zoo", plans.SetDisruptionBudget(2)),
    }[kind]
    for cluster, result, foreign in (("other", REJECTED, True), ("zoo", STALE, False)):
        object_labels = {labels.CLUSTER: cluster, labels.MANAGED_BY: labels.MANAGER}
        meta = {
            "namespace": SPACE,
            "name": name,
            "labels": object_labels,
            "ownerReferences": [{"uid": "former", "controller": True}],
        }
        theirs = empty.api.put({"kind": kind, "metadata": meta, "spec": {}})
        theirs["metadata"]["labels"] = object_labels
        report = await empty.act(action)
        assert (report.result, report.foreign) == (result, foreign)
        problem = "exists and does not belong" if foreign else "belongs to a previous cluster"
        assert f"{kind} {name} {problem}" in report.message
        assert "delete" not in report.message, "the object may own volumes"


async def test_object_that_the_spec_does_not_require_is_not_written(empty: Harness) -> None:
    await assert_stale(empty, plans.ApplyObject("Service", "other"), "no longer required")
    await assert_stale(empty, plans.RenewCertificate("other"), "does not hold an operator-issued")


async def test_admin_token_is_generated_once(empty: Harness) -> None:
    action = plans.ApplyObject("Secret", "zoo-admin")
    observed = await empty.observe()
    assert (await empty.act(action, observed)).result is DONE
    first = decode(empty.get("secrets", "zoo-admin"))
    assert [len(first[key]) for key in ("token", "members-secret")] == [43, 43]
    assert (await empty.act(action, observed)).result is DONE
    assert decode(empty.get("secrets", "zoo-admin")) == first


@pytest.mark.parametrize("lost", ["token", "members-secret"])
async def test_only_the_missing_secret_key_is_regenerated(env: Harness, lost: str) -> None:
    secret = env.get("secrets", "zoo-admin")
    data = secret["data"]
    kept = secret["data"] = data | {lost: ""}
    env.api.objects.touch(("secrets", SPACE, "zoo-admin"))
    assert decide((await env.observe()).state).target == "zoo-admin"
    await env.act(plans.ApplyObject("Secret", "zoo-admin"))
    updated = env.get("secrets", "zoo-admin")["data"]
    assert updated[lost] not in {"", data[lost]}
    assert updated | {lost: ""} == kept


async def test_concurrent_ca_creation_keeps_the_first_ca(empty: Harness) -> None:
    action = plans.RenewCertificate("zoo-ca")
    observed = await empty.observe()
    assert (await empty.act(action, observed)).result is DONE
    first = decode(empty.get("secrets", "zoo-ca"))
    empty.api.faults.append(_hide_once("/secrets/zoo-ca"))
    await assert_stale(empty, action, "already exists", observed)
    assert decode(empty.get("secrets", "zoo-ca")) == first


async def test_new_ca_is_used_only_after_members_trust_it(env: Harness) -> None:
    first = decode(env.get("secrets", "zoo-tls"))
    env.api.objects.delete(("secrets", SPACE, "zoo-ca"), {})
    await env.settle()
    second = decode(env.get("secrets", "zoo-tls"))
    authority = decode(env.get("secrets", "zoo-ca"))
    assert second["tls.crt"] == first["tls.crt"]
    assert second["ca.crt"] == authority["tls.crt"] + first["ca.crt"]
    assert env.get("configmaps", "zoo-ca-bundle")["data"]["ca.crt"] == second["ca.crt"]
    await env.controllers.tick(PROPAGATION_MS / 1000)
    await env.settle()
    third = decode(env.get("secrets", "zoo-tls"))
    assert is_signed_by(third["tls.crt"], authority["tls.crt"])
    assert third["ca.crt"] == second["ca.crt"]


def _hide_once(path: str) -> Any:
    """Return a fault that responds with 404 to the first GET of a path."""
    observed = []

    def fault(method: str, requested: str) -> ApiError | None:
        if method == "GET" and requested.endswith(path) and not observed:
            observed.append(requested)
            return ApiError(404, "NotFound", "not yet")
        return None

    return fault


async def test_manual_change_to_a_managed_object_is_reverted(env: Harness) -> None:
    """Drift is detected from the object's content, because a manual edit does not change the digest annotation."""
    env.get("services", "zoo")["spec"]["selector"] = {"app": "nothing"}
    env.api.objects.touch(("services", SPACE, "zoo"))
    plan = decide((await env.observe()).state)
    assert plan.action == plans.ApplyObject("Service", "zoo")
    await env.act(plan.action)
    assert env.get("services", "zoo")["spec"]["selector"][labels.CLUSTER] == "zoo"


async def test_server_normalized_value_is_not_treated_as_drift(empty: Harness) -> None:
    env = empty
    await env.settle()  # only the operator that applied an object remembers its version
    service = env.get("services", "zoo")
    assert env.api.objects.applied
    service["spec"]["ports"] = [{**p, "port": str(p["port"])} for p in service["spec"]["ports"]]
    observed = await env.observe()
    assert [r.name for r in observed.state.drifted] == []
    env.api.objects.touch(("services", SPACE, "zoo"))
    observed = await env.observe()
    assert [r.name for r in observed.state.drifted] == ["zoo"]


async def test_deleting_unwanted_object_is_idempotent(env: Harness) -> None:
    action = plans.ApplyObject("Service", "zoo", unwanted=True)
    assert (await env.act(action)).result is DONE
    assert ("services", SPACE, "zoo") not in env.api.objects.by_key
    assert (await env.act(action)).result is DONE


# Bootstrap actions


async def test_bootstrap_config_is_never_overwritten(empty: Harness) -> None:
    observed = await empty.observe()
    assert (await empty.act(plans.CreateBootstrapConfig(((1, "a:1"),)), observed)).result is DONE
    await assert_stale(
        empty, plans.CreateBootstrapConfig(((1, "b:1"),)), "already exists", observed
    )
    assert empty.get("configmaps", "zoo-bootstrap")["data"]["members"] == "1=a:1"


def with_recovery(observed: Observation) -> tuple[Action, Observation]:
    """Return the action that the operator plans for a request to recover from zoo-2, and its observation."""
    state = with_request(observed.state, "zoo-2")
    action = decide(state).action
    assert isinstance(action, plans.StartRecovery)
    return action, replace(observed, state=state)


async def lose_two(env: Harness) -> None:
    """Delete the volumes of two of the three members."""
    for pod in ("zoo-0", "zoo-1"):
        await env.controllers.lose_disk(pod)
    for _ in range(4):
        await env.controllers.tick()


@pytest.mark.parametrize("stateful_set", ["zoo", "zoo-b"])
async def test_no_pod_is_created_on_a_claim_that_has_just_appeared(
    env: Harness, stateful_set: str
) -> None:
    observed = await env.observe()
    meta = {"namespace": SPACE, "name": f"data-{stateful_set}-3"}
    env.api.put({"kind": "PersistentVolumeClaim", "metadata": meta, "spec": {}})
    action: Action = plans.ScaleStatefulSet("zoo", 4, env.version("statefulsets", "zoo"))
    if stateful_set == "zoo-b":
        action = plans.CreateStatefulSet("zoo-b", "b", 4, observed.template.revision, 1 << 30)
    await assert_stale(env, action, "appeared after the cluster was last read", observed)


async def test_forced_recovery_is_recorded_in_the_config_map(env: Harness) -> None:
    await lose_two(env)
    action, observed = with_recovery(await env.observe())
    for kind in ("Pod", "PersistentVolumeClaim"):  # these cannot hold a member's data
        meta = {"namespace": SPACE, "name": "backup", "labels": {labels.CLUSTER: "zoo"}}
        env.api.put({"kind": kind, "metadata": meta, "spec": {}})
    assert (await env.act(action, observed)).result is DONE
    data = env.get("configmaps", "zoo-bootstrap")["data"]
    assert (
        data["recovery"]
        == f"{observed.state.now_ms // 1000}@{observed.cluster.names.peer_address('zoo-2')}"
    )
    assert data["recovery-request"] == observed.state.recovery_request
    assert set(data["recovery-outdated-pods"].split(",")) == {
        pod.uid for pod in observed.state.pods
    }
    assert (data["cluster-id"], data["bootstrap"], data["join"]) == ("c" * 32, "false", "true")
    await assert_stale(env, action, "has been modified", observed)


async def test_forced_recovery_is_rejected_if_the_observation_is_stale(env: Harness) -> None:
    await lose_two(env)
    action, observed = with_recovery(await env.observe())
    await assert_stale(env, action, "cannot query the members", replace(observed, access=None))
    env.keepers.nodes["zoo-2"].disk.recovery_epoch = 7
    env.keepers.nodes["zoo-2"].disk.cluster_id = "d" * 32
    await assert_stale(env, action, "the cluster has changed", observed)
    await lose_two(env)
    appeared = "appeared after the cluster was last read (data-zoo-0, data-zoo-1, zoo-0, zoo-1)"
    await assert_stale(env, action, appeared, observed)
    assert env.get("configmaps", "zoo-bootstrap")["data"]["recovery"] == ""


async def test_newer_recovery_request_is_not_removed_with_the_answered_one(env: Harness) -> None:
    metadata = env.get("raftkeeperclusters", "zoo")["metadata"]
    metadata["annotations"] = {labels.RECOVER: "newer"}
    await assert_stale(env, plans.RemoveRecoveryRequest("answered"), "changed", await env.observe())
    assert (await env.act(plans.RemoveRecoveryRequest("newer"), await env.observe())).result is DONE
    assert not env.get("raftkeeperclusters", "zoo")["metadata"].get("annotations")


async def test_enabling_bootstrap_is_rejected_with_a_stale_resource_version(
    env: Harness,
) -> None:
    await assert_stale(env, plans.OpenBootstrap(((1, "a:1"),), "1"), "has been modified")
    assert env.get("configmaps", "zoo-bootstrap")["data"]["bootstrap"] == "false"


# Actions on StatefulSets


async def test_stateful_set_actions_are_rejected_with_a_stale_resource_version_or_uid(
    env: Harness,
) -> None:
    revision = (await env.observe()).template.revision
    for action, reason in (
        (plans.ScaleStatefulSet("zoo", 5, "1"), "modified concurrently"),
        (plans.ScaleStatefulSet("gone", 5, "1"), "or deleted"),
        (plans.SetPodTemplate("zoo", revision, "1"), "modified concurrently"),
        (plans.UpdateStatefulSet("zoo", "1"), "modified concurrently"),
        (plans.UpdateStatefulSet("gone", "1"), "does not exist"),
        (plans.DeleteStatefulSet("zoo", env.uid("statefulsets", "zoo"), "1"), "resourceVersion is"),
        (plans.OrphanStatefulSet("zoo", "another"), "the uid is"),
    ):
        await assert_stale(env, action, reason)
    assert env.get("statefulsets", "zoo")["spec"]["replicas"] == 3


async def test_scaling_preserves_other_stateful_set_fields(env: Harness) -> None:
    stateful_set = env.get("statefulsets", "zoo")
    stateful_set["metadata"]["annotations"]["theirs"] = "yes"
    env.api.objects.touch(("statefulsets", SPACE, "zoo"))
    action = plans.ScaleStatefulSet("zoo", 4, env.version("statefulsets", "zoo"))
    assert (await env.act(action)).result is DONE
    stateful_set = env.get("statefulsets", "zoo")
    assert stateful_set["spec"]["replicas"] == 4
    assert stateful_set["metadata"]["annotations"]["theirs"] == "yes"
    await assert_stale(env, action, "modified concurrently")


async def test_template_is_recorded_before_stateful_set_update(env: Harness) -> None:
    """A rollback needs the recorded template, so it must be recorded before any pod can use it."""
    spec = {"replicas": 3, "version": "1.0.1"}
    env.api.put({**env.get("raftkeeperclusters", "zoo"), "spec": spec})
    observed = await env.observe()
    version = env.version("statefulsets", "zoo")
    action = plans.SetPodTemplate("zoo", observed.template.revision, version)
    env.api.faults.append(
        lambda method, path: (
            ApiError(503, "Down", "down") if method == "PUT" and "statefulsets" in path else None
        )
    )
    assert (await env.act(action, observed)).result is FAILED
    assert f"template-{observed.template.revision}" in env.get("secrets", "zoo-revisions")["data"]
    env.api.faults.clear()
    assert (await env.act(action, observed)).result is DONE


async def test_set_pod_template_rejects_an_unrecorded_revision(
    env: Harness,
) -> None:
    action = plans.SetPodTemplate("zoo", "lost", env.version("statefulsets", "zoo"))
    report = await env.act(action)
    assert report.result == STALE
    assert "is not in the revisions Secret" in report.message


async def test_rollback_restores_the_recorded_template(env: Harness) -> None:
    good = (await env.observe()).template.revision
    before = env.get("statefulsets", "zoo")["spec"]["template"]
    env.api.put({**env.get("raftkeeperclusters", "zoo"), "spec": {"version": "1.0.1"}})
    observed = await env.observe()
    for revision in (observed.template.revision, good):
        action = plans.SetPodTemplate("zoo", revision, env.version("statefulsets", "zoo"))
        assert (await env.act(action, observed)).result is DONE
    assert env.get("statefulsets", "zoo")["spec"]["template"] == before
    # A lost template must not be replaced with that of an untested revision.
    del env.get("secrets", "zoo-revisions")["data"][f"template-{good}"]
    record = plans.RecordGoodRevision(good, "", 1, env.version("secrets", "zoo-revisions"))
    assert (await env.act(record, observed)).result is DONE
    assert f"template-{good}" not in env.get("secrets", "zoo-revisions")["data"]


async def test_repeated_revision_update_writes_nothing(env: Harness) -> None:
    revision = (await env.observe()).template.revision
    for action in (plans.RejectRevision("bad"), plans.RecordGoodRevision(revision, "bad", 1)):
        observed = env.version("secrets", "zoo-revisions")
        once = replace(action, resource_version=observed)
        assert (await env.act(once)).result is DONE
        version = env.version("secrets", "zoo-revisions")
        await assert_stale(env, once, "modified concurrently")
        await assert_stale(env, action, "modified concurrently")
        assert env.version("secrets", "zoo-revisions") == version
    state = (await env.observe()).state
    assert (state.revisions.good, state.revisions.rejected) == (revision, "bad")


async def test_revisions_of_a_previous_cluster_are_not_modified(empty: Harness) -> None:
    """A leftover revisions Secret from a deleted cluster with the same name must not be reused.

    The Secret is about to be garbage-collected, so anything written to it would be lost.
    """
    object_labels = {labels.CLUSTER: "zoo", labels.MANAGED_BY: labels.MANAGER}
    meta = {
        "namespace": SPACE,
        "name": "zoo-revisions",
        "labels": object_labels,
        "ownerReferences": [{"uid": "former", "controller": True}],
    }
    empty.api.put({"kind": "Secret", "metadata": meta, "data": {"good": "theirs"}})
    observed = await empty.observe()
    revision = observed.template.revision
    for action in (
        plans.CreateStatefulSet("zoo", "", 3, revision, 1),
        plans.RecordGoodRevision(revision, ""),
        plans.RejectRevision(revision),
    ):
        report = await empty.act(action, observed)
        assert report.result == STALE, action
        assert "previous cluster" in report.message, action
    assert empty.get("secrets", "zoo-revisions")["data"] == {"good": "theirs"}
    assert ("statefulsets", SPACE, "zoo") not in empty.api.objects.by_key


async def test_deleted_revisions_secret_is_recreated(env: Harness) -> None:
    env.api.objects.delete(("secrets", SPACE, "zoo-revisions"), {})
    await env.settle()
    revision = (await env.observe()).template.revision
    data = env.get("secrets", "zoo-revisions")["data"]
    assert decode({"data": data})["good"] == revision
    assert f"template-{revision}" in data
    del data[f"template-{revision}"]
    env.api.objects.touch(("secrets", SPACE, "zoo-revisions"))
    await env.settle()
    assert f"template-{revision}" in env.get("secrets", "zoo-revisions")["data"]


async def test_disruption_budget_update_is_rejected_with_a_stale_resource_version(
    env: Harness,
) -> None:
    """A PodDisruptionBudget computed from stale state could allow two voters to be evicted."""
    version = env.version("poddisruptionbudgets", "zoo")
    for stale, reason in (
        (plans.SetDisruptionBudget(3, ""), "changed since it was observed"),
        (plans.SetDisruptionBudget(3, "1"), "changed since it was observed"),
        (plans.DeleteDisruptionBudget("1"), "resourceVersion is"),
    ):
        await assert_stale(env, stale, reason)
    assert env.get("poddisruptionbudgets", "zoo")["spec"]["minAvailable"] == 2
    assert (await env.act(plans.SetDisruptionBudget(3, version))).result is DONE
    assert env.get("poddisruptionbudgets", "zoo")["spec"]["minAvailable"] == 3
    await assert_stale(env, plans.SetDisruptionBudget(2, version), "changed since it was observed")
    version = env.version("poddisruptionbudgets", "zoo")
    assert (await env.act(plans.DeleteDisruptionBudget(version))).result is DONE
    assert (await env.act(plans.SetDisruptionBudget(2))).result is DONE


async def test_disruption_budget_that_changes_after_the_check_is_not_overwritten(
    env: Harness,
) -> None:
    def race(method: str, _path: str) -> None:
        if method == "PATCH":
            env.api.objects.touch(("poddisruptionbudgets", SPACE, "zoo"))

    env.api.faults.append(race)
    report = await env.act(plans.SetDisruptionBudget(3, env.version("poddisruptionbudgets", "zoo")))
    assert report.result == STALE
    assert "has been modified" in report.message


async def test_orphaning_a_stateful_set_keeps_its_pods(env: Harness) -> None:
    env.get("pods", "zoo-0")["metadata"]["ownerReferences"] = [
        {"uid": env.uid("statefulsets", "zoo")}
    ]
    action = plans.OrphanStatefulSet("zoo", env.uid("statefulsets", "zoo"))
    assert (await env.act(action)).result is DONE
    assert env.get("pods", "zoo-0")
    assert (await env.act(action)).result is DONE


async def test_deleting_a_stateful_set_keeps_the_volumes_it_owns(env: Harness) -> None:
    """Deleting a StatefulSet must not garbage-collect its volumes.

    With `whenDeleted: Delete`, the StatefulSet owns all of its volumes, including quarantined ones.
    """
    env.get("persistentvolumeclaims", "data-zoo-2")["metadata"]["ownerReferences"] = [
        {"uid": env.uid("statefulsets", "zoo"), "kind": "StatefulSet", "name": "zoo"}
    ]
    uid, version = env.uid("statefulsets", "zoo"), env.version("statefulsets", "zoo")
    assert (await env.act(plans.DeleteStatefulSet("zoo", uid, version))).result is DONE
    assert ("statefulsets", SPACE, "zoo") not in env.api.objects.by_key
    claim = env.get("persistentvolumeclaims", "data-zoo-2")
    assert claim["metadata"]["ownerReferences"] == []
    assert "deletionTimestamp" not in claim["metadata"]


# Actions on pods and volumes


async def test_pod_deletion_and_eviction_require_a_matching_uid(env: Harness) -> None:
    await assert_stale(env, plans.DeletePod("zoo-0", "another"), "the uid is")
    await assert_stale(env, plans.EvictPod("zoo-0", "another"), "the uid is")
    assert env.get("pods", "zoo-0")
    action = plans.DeletePod("zoo-0", env.uid("pods", "zoo-0"))
    assert (await env.act(action)).result is DONE
    assert (await env.act(action)).result is DONE


async def test_eviction_is_rejected_by_the_disruption_budget(env: Harness) -> None:
    assert (await env.act(plans.EvictPod("zoo-1", env.uid("pods", "zoo-1")))).result is DONE
    report = await env.act(plans.EvictPod("zoo-0", env.uid("pods", "zoo-0")))
    assert report.result == REJECTED
    assert "budget" in report.message


async def test_volume_of_a_current_member_is_never_deleted(env: Harness) -> None:
    """A volume is protected if its pod name or its member ID label matches a current member.

    Without a leader, the membership is unknown, so no volume may be deleted.
    """
    action = plans.DeleteVolume("data-zoo-0", env.uid("persistentvolumeclaims", "data-zoo-0"))
    await assert_stale(env, action, "pod of a current member")
    moved = env.keepers.rows[0]
    moved.address = "elsewhere.example:2888"
    env.get("persistentvolumeclaims", "data-zoo-0")["metadata"]["labels"][labels.MEMBER] = "1"
    report = await env.act(action)
    assert report.result == STALE
    assert "holds the data of member 1" in report.message
    env.keepers.rows.remove(moved)
    observed = await env.observe()
    env.keepers.leader_id = 0
    report = await env.act(action, observed)
    assert report.result == STALE
    assert "no leader is reachable" in report.message
    await assert_stale(env, action, "cannot query the members", replace(observed, access=None))
    assert env.get("persistentvolumeclaims", "data-zoo-0")


async def test_volume_at_a_members_pod_is_deleted_only_if_its_labels_name_a_removed_member(
    env: Harness,
) -> None:
    observed, ours = await env.observe(), env.keepers.cluster_id
    metadata = env.get("persistentvolumeclaims", "data-zoo-0")["metadata"]
    action = plans.DeleteVolume("data-zoo-0", metadata["uid"])
    for member, ensemble, reason in (
        ("2", ours, "holds the data of member 2"),
        ("2", "another", "another ensemble"),
        ("9", "", "pod of a current member"),
        ("", ours, "pod of a current member"),
    ):
        metadata["labels"] |= {labels.MEMBER: member, labels.ENSEMBLE: ensemble}
        await assert_stale(env, action, reason, observed)
    metadata["labels"] |= {labels.MEMBER: "9", labels.ENSEMBLE: ours}
    assert (await env.act(action, observed)).result is DONE


def unbootstrap(env: Harness) -> plans.DeleteEmptyVolume:
    """Make zoo-2 a waiting node of a cluster that has no ensemble. Return the action that deletes its volume."""
    env.keepers.leader_id = env.keepers.nodes["zoo-2"].disk.member_id = 0
    env.get("configmaps", "zoo-bootstrap")["data"]["cluster-id"] = ""
    return plans.DeleteEmptyVolume("data-zoo-2", env.uid("persistentvolumeclaims", "data-zoo-2"))


async def test_empty_volume_is_deleted_only_while_its_node_waits_and_is_no_member(
    env: Harness, monkeypatch: pytest.MonkeyPatch
) -> None:
    action, reason = unbootstrap(env), "cannot confirm that zoo-2 has an empty disk"
    observed = await env.observe()
    for identity in (
        {"state": "member", "member_id": 3},
        {"state": "waiting", "member_id": 3},
        {"state": "starting", "member_id": 0},
        {"state": "waiting", "member_id": 0, "recovery_epoch": 1},
    ):
        with monkeypatch.context() as patch:
            patch.setattr(env.keepers, "status", lambda _, one=identity: status_body(identity=one))
            await assert_stale(env, action, reason, observed)
    await assert_stale(env, action, reason, replace(observed, endpoints={}))
    env.keepers.leader_id = 1
    await assert_stale(env, action, "zoo-2 was added to the ensemble", observed)
    env.keepers.leader_id = 0
    await assert_stale(env, replace(action, uid="another"), "deleted or replaced", observed)
    await assert_stale(env, replace(action, volume="data-zoo-9"), "deleted or replaced", observed)
    assert (await env.act(action, observed)).result is DONE
    assert env.get("persistentvolumeclaims", "data-zoo-2")["metadata"]["deletionTimestamp"]


async def test_empty_volume_is_kept_if_its_node_could_join_an_ensemble(env: Harness) -> None:
    action, reason = unbootstrap(env), "cannot confirm that zoo-2 has not joined an ensemble"
    observed = await env.observe()
    await assert_stale(env, action, reason, replace(observed, access=None))
    config = env.get("configmaps", "zoo-bootstrap")
    config["data"] |= {"bootstrap": "true"}
    await assert_stale(env, action, reason, observed)
    env.api.objects.delete(("configmaps", SPACE, "zoo-bootstrap"), {})
    await assert_stale(env, action, reason, observed)
    # No node can have written to a claim that was never bound.
    env.get("persistentvolumeclaims", "data-zoo-2")["status"] = {"phase": "Pending"}
    assert (await env.act(action, observed)).result is DONE


async def test_retaining_volumes_updates_the_policy_and_owner_references(
    env: Harness,
) -> None:
    stateful_set = env.get("statefulsets", "zoo")
    stateful_set["spec"]["persistentVolumeClaimRetentionPolicy"]["whenDeleted"] = "Delete"
    env.api.objects.touch(("statefulsets", SPACE, "zoo"))
    version = env.version("statefulsets", "zoo")
    await assert_stale(env, plans.RetainVolumes("zoo", "1"), "modified concurrently")
    assert (await env.act(plans.RetainVolumes("zoo", version))).result is DONE
    policy = env.get("statefulsets", "zoo")["spec"]["persistentVolumeClaimRetentionPolicy"]
    assert policy == {"whenDeleted": "Retain", "whenScaled": "Retain"}
    other = {"kind": "Other", "uid": "other", "name": "other"}
    owner = {"kind": "StatefulSet", "uid": env.uid("statefulsets", "zoo"), "name": "zoo"}
    env.get("persistentvolumeclaims", "data-zoo-2")["metadata"]["ownerReferences"] = [other, owner]
    uid = env.uid("persistentvolumeclaims", "data-zoo-2")
    await assert_stale(env, plans.RemoveVolumeOwner("data-zoo-2", "another"), "deleted or replaced")
    for _ in range(2):
        assert (await env.act(plans.RemoveVolumeOwner("data-zoo-2", uid))).result is DONE
    owners = env.get("persistentvolumeclaims", "data-zoo-2")["metadata"]["ownerReferences"]
    assert owners == [other]


async def test_unused_volume_deletion_requires_a_matching_uid(env: Harness) -> None:
    env.keepers.rows = [row for row in env.keepers.rows if row.id != 3]
    await env.controllers.tick()
    await assert_stale(env, plans.DeleteVolume("data-zoo-2", "another"), "deleted or replaced")
    uid = env.uid("persistentvolumeclaims", "data-zoo-2")
    assert (await env.act(plans.DeleteVolume("data-zoo-2", uid))).result is DONE
    claim = env.get("persistentvolumeclaims", "data-zoo-2")
    assert claim["metadata"]["deletionTimestamp"]


async def test_volumes_and_ca_are_marked_for_deletion_only_as_the_retention_policy_says(
    env: Harness,
) -> None:
    uid = env.uid("persistentvolumeclaims", "data-zoo-2")
    for scaled, deleted in (("Retain", "Retain"), ("Quarantine", "Delete")):
        storage = {"retention": {"whenScaled": scaled, "whenDeleted": deleted}}
        env.api.put({**env.get("raftkeeperclusters", "zoo"), "spec": {"storage": storage}})
        observed = await env.observe()
        for action in (
            plans.RetireVolume("data-zoo-2", uid),
            plans.AdoptVolume("data-zoo-2", uid),
            plans.FinishDeletion(),
        ):
            assert (await env.act(action, observed)).result is DONE
        claim = env.get("persistentvolumeclaims", "data-zoo-2")["metadata"]
        assert labels.RETIRED in claim["labels"]
        assert (labels.DELETE_AFTER in claim["annotations"]) == (scaled == "Quarantine")
        owners = env.get("secrets", "zoo-ca")["metadata"].get("ownerReferences")
        assert bool(owners) == (deleted == "Delete")


async def test_volume_actions_are_idempotent(env: Harness) -> None:
    uid = env.uid("persistentvolumeclaims", "data-zoo-2")
    for action in (
        plans.RetireVolume("data-zoo-2", uid),
        plans.AdoptVolume("data-zoo-2", uid, reuse=True),
        plans.ExpandVolume("data-zoo-2", uid, 20 << 30),
    ):
        for _ in range(2):
            assert (await env.act(action)).result is DONE, action
        volume = next(v for v in (await env.observe()).state.volumes if v.name == "data-zoo-2")
        assert bool(volume.retired_ms) is isinstance(action, plans.RetireVolume)
        other = replace(action, uid="another")
        await assert_stale(env, other, "deleted or replaced")
    assert volume.requested_bytes == 20 << 30


# Actions on the ensemble


async def test_remove_member_rejects_a_stale_config_index_and_is_idempotent(
    env: Harness,
) -> None:
    observed = await env.observe()
    index = env.keepers.config_index
    await assert_stale(env, plans.RemoveMember(3, index - 1), "CONFIG_INDEX_STALE", observed)
    assert len(env.keepers.rows) == 3
    for _ in range(2):
        assert (await env.act(plans.RemoveMember(3, index), observed)).result is DONE
    assert [row.id for row in env.keepers.rows] == [1, 2]
    assert env.keepers.config_index == index + 1


async def test_member_keeps_its_address_unless_the_update_has_one(env: Harness) -> None:
    observed, row = await env.observe(), env.keepers.row(2)
    for address, expected in (("", row.address), ("moved:2888", "moved:2888")):
        action = plans.UpdateMember(2, "z", env.keepers.config_index, address)
        assert (await env.act(action, observed)).result is DONE
        assert row.address == expected


async def test_membership_actions_are_reported_as_stale_without_a_leader(env: Harness) -> None:
    env.keepers.leader_id = 0
    for action in (
        plans.PromoteLearner(1, 1),
        plans.ReplaceMember(1, 2, 1),
        plans.RemoveMember(1, 1),
        plans.UpdateMember(1, "z", 1),
        plans.SetClientAddress(1, "a:1", 1),
        plans.TransferLeadership(1, 2, 1),
        plans.AddLearner("zoo-0", "a:1", "00", "z", 1),
    ):
        await assert_stale(env, action, "has no leader")


async def test_leadership_transfer_can_be_repeated_in_a_later_term(env: Harness) -> None:
    """The operation ID includes the term, so a later transfer to the same member is not treated as a duplicate."""
    for leaving, to in ((1, 2), (2, 1), (1, 2)):
        observed = await env.observe()
        assert observed.state.ensemble is not None
        action = plans.TransferLeadership(leaving, to, observed.state.ensemble.term)
        assert (await env.act(action, observed)).result is DONE
        assert env.keepers.leader_id == to


async def test_drain_requires_a_matching_pod_uid(env: Harness) -> None:
    uid = env.uid("pods", "zoo-1")
    await assert_stale(
        env, plans.DrainMember("zoo-1", "another", 2), "admin API of zoo-1 is unavailable"
    )
    assert (await env.act(plans.DrainMember("zoo-1", uid, 2))).result is DONE
    assert env.keepers.nodes["zoo-1"].draining
    assert (await env.act(plans.UndrainMember("zoo-1", uid, 2))).result is DONE
    assert not env.keepers.nodes["zoo-1"].draining


async def test_action_fails_when_the_member_is_unreachable(env: Harness) -> None:
    observed = await env.observe()
    await env.controllers.servers.stop("zoo-0")
    report = await env.act(plans.PromoteLearner(2, env.keepers.config_index), observed)
    assert report.result == FAILED
    assert "UNREACHABLE" in report.message


async def test_action_fails_when_the_api_server_is_unavailable(env: Harness) -> None:
    observed = await env.observe()
    env.api.faults.append(lambda _method, _path: ApiError(503, "Down", "down"))
    report = await env.act(plans.DeletePod("zoo-0", env.uid("pods", "zoo-0")), observed)
    assert report.result is FAILED
