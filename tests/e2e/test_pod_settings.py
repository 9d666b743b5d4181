"""Tests of members and Jobs in namespaces with quotas, assigned user IDs and injected sidecars."""

import pytest
import yaml

from e2e.framework.admission import mutating, rejecting
from e2e.framework.api import Api, path_of
from e2e.framework.backups import BACKUPS, VOLUME, make_backup, make_claim, wait_for_backup
from e2e.framework.cache import REPOSITORY
from e2e.framework.ensemble import Ensemble, is_ready
from e2e.framework.images import OPERATOR_IMAGE
from e2e.framework.provider import Provider
from e2e.framework.shell import run
from harness.polling import wait_until

UID = 1_000_680_000
IDS_IN_RANGE = " && ".join(
    f"object.spec.?securityContext.?{name}.orValue({UID}) >= {UID}"
    for name in ("runAsUser", "fsGroup")
)
ASSIGN_IDS = "[{}]".format(
    ", ".join(
        f'JSONPatch{{op: "add", path: "/spec/securityContext/{name}", value: {value}}}'
        for name, value in (("runAsUser", UID), ("runAsGroup", 0), ("fsGroup", UID))
    )
)
INJECT_SIDECAR = """[
  JSONPatch{op: "add", path: "/spec/containers/0", value: Object.spec.containers{
    name: "proxy", image: object.spec.containers[0].image, command: ["tini", "--", "sleep", "3600"],
    securityContext: Object.spec.containers.securityContext{
      allowPrivilegeEscalation: false,
      capabilities: Object.spec.containers.securityContext.capabilities{drop: ["ALL"]}}}}
]"""


def test_backup_succeeds_under_a_resource_quota(ensemble: Ensemble, api: Api) -> None:
    namespace = ensemble.namespace
    quota = {"metadata": {"name": "team"}, "spec": {"hard": {"limits.cpu": "3"}}}
    api.create("resourcequotas", namespace, quota)
    ensemble.wait(
        "the quota to apply", lambda: api.get("resourcequotas", namespace, "team").get("status")
    )
    ensemble.apply(replicas=1)
    ensemble.wait_for_message("Ready", "failed quota: team: must specify limits.cpu")
    ensemble.change(resources={"limits": {"cpu": "2"}})
    ensemble.wait_settled(1)
    make_claim(api, namespace)
    make_backup(ensemble, "once", VOLUME)

    def is_quoted() -> bool:
        status = api.get(BACKUPS, namespace, "once").get("status", {})
        assert "exceeded quota: team" in status.get("message", ""), status
        return True

    ensemble.wait("the backup to quote the rejection", is_quoted)
    api.patch("resourcequotas", namespace, "team", {"spec": {"hard": {"limits.cpu": "4"}}})
    assert wait_for_backup(ensemble, "once")["phase"] == "Succeeded"


def test_pods_run_with_platform_assigned_user_ids(ensemble: Ensemble, api: Api) -> None:
    namespace = ensemble.namespace
    with rejecting(api, namespace, IDS_IN_RANGE, "the user ID is out of range"):
        ensemble.apply(replicas=1)
        ensemble.wait_for_message("Ready", "the user ID is out of range")
        ensemble.change(userIds="Platform")
        (pod,) = ensemble.wait("the pod to be admitted", ensemble.pods)
        assert "runAsUser" not in pod["spec"]["securityContext"]
        with mutating(api, namespace, ASSIGN_IDS):
            other = Ensemble(api, namespace, "assigned", ensemble.image)
            other.apply(replicas=1, userIds="Platform")
            ensemble.delete()
            other.wait_settled(1)
            assert other.pods()[0]["spec"]["securityContext"]["runAsUser"] == UID
            make_claim(api, namespace)
            make_backup(other, "once", VOLUME)
            assert wait_for_backup(other, "once")["phase"] == "Succeeded"


@pytest.mark.usefixtures("operator")
def test_operator_runs_with_an_assigned_user_id(
    provider: Provider, api: Api, namespace: str
) -> None:
    """Install a second operator with a platform-assigned user ID.

    It watches only the empty test namespace, so it does not interfere with the main operator.
    """
    repository, _, tag = OPERATOR_IMAGE.rpartition(":")
    values = {
        "image": {"repository": repository, "tag": tag},
        "userIds": "Platform",
        "replicas": 1,
        "namespaces": [namespace],
        "aggregateRoles": False,
    }
    helm = [*provider.helm, f"--kubeconfig={provider.kubeconfig}", "--namespace", namespace]
    chart = REPOSITORY / "charts" / "raftkeeper-operator"
    with mutating(api, namespace, ASSIGN_IDS):
        run(*helm, "install", "assigned", chart, "--values", "-", stdin=yaml.safe_dump(values))
        try:
            wait_until(lambda: api.list("leases", namespace), "a Lease", timeout_s=240)
            wait_until(lambda: is_ready(api.list("pods", namespace)[0]), "readiness", timeout_s=240)
            deployment = api.call("GET", path_of("deployments", namespace, "assigned"))
            assert "runAsUser" not in deployment["spec"]["template"]["spec"]["securityContext"]
        finally:
            run(*helm, "uninstall", "assigned")


def test_backup_succeeds_although_a_sidecar_never_exits(ensemble: Ensemble, api: Api) -> None:
    namespace = ensemble.namespace
    with mutating(api, namespace, INJECT_SIDECAR):
        ensemble.apply(
            replicas=1,
            podTemplate={"metadata": {"labels": {"team": "data"}}},
            jobPodTemplate={"metadata": {"annotations": {"example.test/mesh": "off"}}},
        )
        ensemble.wait_settled(1)
        make_backup(ensemble, "once", VOLUME)
        # The backup's PersistentVolumeClaim does not exist yet, so the backup pod stays pending and can be
        # inspected.
        selector = "raftkeeper.io/backup=once,team=data"
        (pod,) = ensemble.wait("the backup's pod", lambda: api.list("pods", namespace, selector))
        assert pod["metadata"]["annotations"]["example.test/mesh"] == "off"
        assert [container["name"] for container in pod["spec"]["containers"]] == ["proxy", "backup"]
        make_claim(api, namespace)
        assert wait_for_backup(ensemble, "once")["phase"] == "Succeeded"
        ensemble.wait("the sidecar to stop", lambda: not api.list("pods", namespace, selector))
