"""Tests with the tools of a platform: a namespace restore, a node autoscaler and Helm's wait."""

import json
import shutil
from functools import partial

import pytest

from e2e.framework.api import Api, Object
from e2e.framework.backups import BACKUPS, VOLUME, make_backup, make_claim, wait_for_backup
from e2e.framework.cache import REPOSITORY
from e2e.framework.ensemble import (
    DEFAULTS,
    KIND,
    SHARED_NODES,
    AvailabilityWatch,
    Ensemble,
    name_of,
    owner_kind,
    pod_uids,
)
from e2e.framework.hardened import HardenedEnsemble
from e2e.framework.namespaces import RESTRICTED
from e2e.framework.operator_release import Operator
from e2e.framework.provider import Provider, Unsupported
from e2e.framework.shell import CommandFailed, run
from e2e.load import Load
from e2e.test_hardened import cli
from e2e.test_quick_start import kubectl

TIMEOUT_S = 400
CLAIMS = "persistentvolumeclaims"
RESTORE_ORDER = (
    *(CLAIMS, "serviceaccounts", "secrets", "configmaps", "pods", "services"),
    *("networkpolicies", "poddisruptionbudgets", BACKUPS, KIND, "statefulsets"),
)
TAINT = "karpenter.sh/disrupted:NoSchedule"


def as_restored(kind: str, body: Object) -> Object:
    """Return an object without its UID, its owners, its status and what Kubernetes has assigned to it."""
    kept = ("name", "labels") if kind == CLAIMS else ("name", "labels", "annotations")
    metadata = {key: value for key, value in body["metadata"].items() if key in kept}
    spec = body.get("spec", {})
    for key in ("nodeName", "clusterIP", "clusterIPs") if spec.get("clusterIP") != "None" else ():
        spec.pop(key, None)
    return {key: value for key, value in body.items() if key != "status"} | {"metadata": metadata}


def lose_and_restore_namespace(ensemble: Ensemble) -> None:
    """Delete the namespace but keep its disks, and then create its objects again, as Velero does."""
    api, namespace = ensemble.api, ensemble.namespace
    saved = {kind: api.list(kind, namespace) for kind in RESTORE_ORDER} | {"pods": ensemble.pods()}

    def patch_volumes(**spec: object) -> None:
        for claim in saved[CLAIMS]:
            api.patch("persistentvolumes", None, claim["spec"]["volumeName"], {"spec": spec})

    patch_volumes(persistentVolumeReclaimPolicy="Retain")
    api.delete("namespaces", None, namespace)
    ensemble.wait("the namespace to go", lambda: not api.find("namespaces", None, namespace))
    patch_volumes(claimRef={"uid": None, "resourceVersion": None})
    api.create("namespaces", None, {"metadata": {"name": namespace, "labels": RESTRICTED}})
    for kind, bodies in saved.items():
        for body in bodies:
            if name_of(body) not in {"default", "kube-root-ca.crt"}:
                api.create(kind, namespace, as_restored(kind, body))
    ensemble.wait(
        "the claims",
        lambda: all(one["status"]["phase"] == "Bound" for one in api.list(CLAIMS, namespace)),
    )
    patch_volumes(persistentVolumeReclaimPolicy="Delete")


def test_restored_namespace_keeps_its_data_and_backups_and_scales(
    hardened: HardenedEnsemble, load: Load, provider: Provider, api: Api
) -> None:
    namespace = hardened.namespace
    hardened.apply(placement=SHARED_NODES, storage={"retention": {"whenDeleted": "Delete"}})
    hardened.wait_settled(3)
    make_claim(api, namespace)
    make_backup(hardened, "monday", VOLUME)
    backup, before = wait_for_backup(hardened, "monday"), hardened.status()
    cli(provider, hardened, "create", "/kept", "yes")

    lose_and_restore_namespace(hardened)
    hardened.wait_settled(3, TIMEOUT_S)
    assert cli(provider, hardened, "get", "/kept") == "yes"
    assert all(hardened.status()[key] == before[key] for key in ("clusterId", "revision"))
    for kind in ("statefulsets", "services", "networkpolicies", "poddisruptionbudgets"):
        assert set(map(owner_kind, api.list(kind, namespace))) == {"RaftKeeperCluster"}
    assert wait_for_backup(hardened, "monday")["sha256"] == backup["sha256"]
    assert not api.list("jobs", namespace)

    api.delete(BACKUPS, namespace, "monday")
    make_backup(hardened, "monday", VOLUME)  # as from Git, without the annotation
    again = wait_for_backup(hardened, "monday")
    assert again["phase"] == "Succeeded", again
    assert again["index"] > backup["index"]
    assert again["file"] != backup["file"]

    hardened.start_load(load)
    hardened.scale(5)
    hardened.wait_settled(5, TIMEOUT_S)
    report = load.finish(hardened.addresses())
    assert report.counts["expired"] == 0, report
    print(report)

    # The earlier file has outlived its object, and the restore verifies its checksum.
    earlier = VOLUME | {"file": backup["file"], "sha256": backup["sha256"]}
    other = Ensemble(api, namespace, "other", hardened.image)
    other.apply(replicas=1, bootstrap={"restore": {"source": earlier}})
    other.wait_settled(1, TIMEOUT_S)
    assert "kept" not in cli(provider, other, "ls", "/")


def test_taints_and_evictions_empty_every_node_with_and_without_the_operator(
    hardened: HardenedEnsemble, load: Load, provider: Provider, api: Api, operator: Operator
) -> None:
    """The volumes are local, so a node without its taint stands in for its replacement."""
    hardened.apply(placement={"zones": provider.zones[:3]})
    hardened.wait_settled(3)
    hardened.start_load(load)

    def replace_node_of(member: Object) -> None:
        node = member["spec"]["nodeName"]
        kubectl(provider, "taint", "node", node, TAINT)
        try:
            for pod in (
                member,
                *(one for one in operator.pods() if one["spec"].get("nodeName") == node),
            ):
                hardened.wait(f"the eviction of {name_of(pod)}", partial(api.evict, pod))
            hardened.wait("a pending replacement", lambda: name_of(member) in pod_uids(hardened))
            assert not any(
                api.evict(pod) for pod in hardened.pods() if name_of(pod) != name_of(member)
            )
            load.wait_for_progress()
        finally:
            kubectl(provider, "taint", "node", node, f"{TAINT}-")

    with AvailabilityWatch(hardened) as watch:
        for operators in (0, 2):
            hardened.wait("an allowed disruption", lambda: hardened.allowed_disruptions() == 1)
            operator.scale(operators)
            for member in hardened.pods():
                replace_node_of(member)
        hardened.wait_settled(3)
    assert len(watch.most_unavailable) == 1, watch.most_unavailable
    report = load.finish(hardened.addresses())
    assert report.counts["expired"] == 0, report
    print(report)


def test_helm_waits_until_the_spec_is_reached(ensemble: Ensemble, provider: Provider) -> None:
    if not shutil.which("helm") or run("helm", "version", "--short").startswith("v3."):
        raise Unsupported("Helm 4 is not in PATH, and older versions do not wait by kstatus")
    helm = ("helm", f"--kubeconfig={provider.kubeconfig}", f"--namespace={ensemble.namespace}")
    repository, _, tag = ensemble.image.rpartition(":")

    def install(tag: str, timeout_s: int = TIMEOUT_S, **spec: object) -> None:
        image = {"repository": repository, "tag": tag}
        run(
            *(*helm, "upgrade", "--install", ensemble.name, REPOSITORY / "charts" / "raftkeeper"),
            *("--values=-", "--wait", f"--timeout={timeout_s}s"),
            stdin=json.dumps({"spec": DEFAULTS | {"image": image} | spec}),
            timeout_s=timeout_s + 60,
        )

    for replicas in (1, 3):
        install(tag, replicas=replicas)
        assert ensemble.status()["ready"] == f"{replicas}/{replicas}"
    ensemble.wait_for_rollback_target()
    broken = partial(install, "absent", 15, upgrade={"progressDeadline": "20s"})
    with pytest.raises(CommandFailed, match="InProgress"):
        broken()
    ensemble.wait_for_message("Stalled", "rolled back")
    with pytest.raises(CommandFailed, match="Failed"):
        broken()
    install(tag)
