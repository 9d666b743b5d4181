"""Tests of forced recovery after a permanent loss of quorum, with the commands of its runbook page."""

import json
from collections.abc import Callable

import pytest

from e2e.framework.api import Api, Object
from e2e.framework.backups import VOLUME, make_backup, make_claim, wait_for_backup
from e2e.framework.cache import REPOSITORY
from e2e.framework.ensemble import DEFAULTS, KIND, Ensemble
from e2e.framework.hardened import HardenedEnsemble
from e2e.framework.images import NODE_IMAGE
from e2e.framework.provider import Provider
from e2e.framework.shell import CommandFailed, run
from e2e.framework.terminal import follow, recover, recover_without_plugin
from e2e.load import Load
from e2e.test_scarce_nodes import cordon, hosts, nodes

__all__ = ["cordon", "nodes"]

RECOVERY_TIMEOUT_S = 300
REQUEST = "raftkeeper.io/recover"


def lose_majority(ensemble: Ensemble) -> None:
    """Delete the volumes of all members but zoo-2, and wait until empty ones have replaced them."""
    delete_majority(ensemble)
    wait_for_copies(ensemble)


def delete_majority(ensemble: Ensemble) -> None:
    """Delete the pods and volumes of all members but zoo-2, and wait until their claims are gone."""
    api, uids = ensemble.api, ensemble.claims()
    lost = [f"{ensemble.name}-{number}" for number in (0, 1)]
    for pod in lost:
        api.delete("persistentvolumeclaims", ensemble.namespace, f"data-{pod}")
    for pod in lost:
        api.delete("pods", ensemble.namespace, pod, grace_s=0)

    def are_gone() -> bool:
        claims = ensemble.claims()
        assert all(claims.get(f"data-{pod}") != uids[f"data-{pod}"] for pod in lost), claims
        return True

    ensemble.wait("the claims to be deleted", are_gone, RECOVERY_TIMEOUT_S)


def wait_for_copies(ensemble: Ensemble) -> None:
    """Wait until the status reports one intact copy and two empty ones."""

    def is_explained() -> bool:
        condition = ensemble.condition("RecoveryRequired")
        assert (condition["status"], condition["reason"]) == ("True", "PermanentQuorumLoss"), (
            condition
        )
        # While the new pods start, their volumes may still turn out to hold the data.
        assert [pod["status"].get("phase") for pod in ensemble.pods()] == ["Running"] * 3
        recovery = ensemble.status()["recovery"]
        states = [copy["state"] for copy in recovery.get("copies", [])]
        assert states == ["Intact", "Empty", "Empty"], recovery
        return True

    ensemble.wait("the status to report quorum loss", is_explained, RECOVERY_TIMEOUT_S)


def wait_for_answer(ensemble: Ensemble, result: str) -> None:
    """Wait until the operator has recorded this result of a request, and has removed the annotation."""

    def is_answered() -> bool:
        body = ensemble.api.get(KIND, ensemble.namespace, ensemble.name)
        assert REQUEST not in body["metadata"].get("annotations", {})
        rows = body.get("status", {}).get("requests", [])
        assert [row["result"] for row in rows] == [result], rows
        return True

    ensemble.wait(f"the answer {result}", is_answered)


def test_forced_recovery_requires_consent(
    provider: Provider, ensemble: Ensemble, load: Load, api: Api
) -> None:
    ensemble.apply()
    ensemble.wait_settled(3)
    load.start(ensemble.host, NODE_IMAGE)
    load.wait_for_progress(writes=400)
    print(load.finish(ensemble.addresses()))  # verifies that every member has all writes
    later = Load(api, ensemble.namespace, "later")
    later.start(ensemble.host, NODE_IMAGE)
    old, ids = ensemble.status()["clusterId"], {member.id for member in ensemble.members()}
    with pytest.raises(CommandFailed, match="has a leader"):
        follow(provider, ensemble, "kubectl raftkeeper recover NAME --yes")

    lose_majority(ensemble)
    claims = ensemble.claims()
    with pytest.raises(CommandFailed, match="canceled"):
        follow(provider, ensemble, "kubectl raftkeeper recover NAME", "no")
    ensemble.annotate(recover="true")
    wait_for_answer(ensemble, "Refused")
    assert ensemble.status()["clusterId"] == old, "recovery started without consent"

    assert "Survivor: zoo-2" in recover(provider, ensemble)
    wait_for_answer(ensemble, "Accepted")
    later.wait_for_progress(timeout_s=120)
    ensemble.wait_settled(3, RECOVERY_TIMEOUT_S)
    status = ensemble.status()
    assert status["clusterId"] != old
    assert status["recovery"]["phase"] == "Completed"
    assert min(member.id for member in ensemble.members()) > max(ids)
    assert ensemble.claims() == claims, "the recovery replaced a volume"
    bootstrap = api.get("configmaps", ensemble.namespace, f"{ensemble.name}-bootstrap")["data"]
    assert bootstrap["recovery"].startswith(f"{status['recovery']['epoch']}@"), (
        "the fence was removed"
    )
    print(load.finish(ensemble.addresses()))
    later.wait_for_progress()


def test_recovery_leads_to_a_backup_that_is_newer_than_the_survivor(
    provider: Provider,
    ensemble: Ensemble,
    load: Load,
    api: Api,
    cordon: Callable[[str, bool], None],
) -> None:
    ensemble.apply()
    ensemble.wait_settled(3)
    majority, node = ensemble.addresses()[:2], hosts(ensemble)["zoo-2"]
    cordon(node, True)
    follow(provider, ensemble, "kubectl delete pod zoo-2")
    load.start(ensemble.host, NODE_IMAGE)
    load.wait_for_progress(writes=100)
    print(load.finish(majority))
    make_claim(api, ensemble.namespace)
    make_backup(ensemble, "newer", VOLUME)
    assert wait_for_backup(ensemble, "newer")["phase"] == "Succeeded"
    delete_majority(ensemble)
    cordon(node, False)
    wait_for_copies(ensemble)

    shown = " ".join(follow(provider, ensemble, "kubectl raftkeeper status NAME").split())
    assert "the backup newer is more recent" in shown
    with pytest.raises(CommandFailed, match="no copy is known to be the most recent"):
        follow(provider, ensemble, "kubectl raftkeeper recover NAME --yes")

    restored = Ensemble(api, ensemble.namespace, "restored", NODE_IMAGE)
    restored.apply(bootstrap={"restore": {"backupName": "newer"}})
    restored.wait_settled(3, RECOVERY_TIMEOUT_S)
    print(load.finish(restored.addresses()))


def test_forced_recovery_works_with_tls_and_sasl_required(
    provider: Provider, hardened: HardenedEnsemble
) -> None:
    hardened.apply()
    hardened.wait_settled(3)
    lose_majority(hardened)
    recover(provider, hardened)
    hardened.wait_settled(3, RECOVERY_TIMEOUT_S)


def test_helm_repeats_no_recovery_and_loses_no_later_write(
    provider: Provider, ensemble: Ensemble, load: Load
) -> None:
    repository, _, tag = ensemble.image.rpartition(":")
    values: Object = {"spec": DEFAULTS | {"image": {"repository": repository, "tag": tag}}}
    chart = REPOSITORY / "charts" / "raftkeeper"

    def helm(command: str, *arguments: object, **more_values: object) -> None:
        run(
            *(
                *provider.helm,
                f"--kubeconfig={provider.kubeconfig}",
                f"--namespace={ensemble.namespace}",
            ),
            *(command, ensemble.name, *arguments),
            stdin=json.dumps(values | more_values),
            timeout_s=RECOVERY_TIMEOUT_S,
        )

    helm("install", chart, "--values=-")
    ensemble.wait_settled(3)
    lose_majority(ensemble)
    request = recover_without_plugin(provider, ensemble)
    ensemble.wait_settled(3, RECOVERY_TIMEOUT_S)
    recovered, claims = ensemble.status()["clusterId"], ensemble.claims()
    load.start(ensemble.host, NODE_IMAGE)
    load.wait_for_progress(writes=200)
    print(load.finish(ensemble.addresses()))

    # The worst that can be in Git is the request itself.
    in_git = {REQUEST: request}
    helm("upgrade", chart, "--values=-", annotations=in_git)
    wait_for_answer(ensemble, "Accepted")  # the answer to its one run
    helm("rollback", 1)
    helm("uninstall", "--wait")
    ensemble.wait("the pods to be deleted", lambda: not ensemble.pods())
    helm("install", chart, "--values=-", annotations=in_git)
    wait_for_answer(ensemble, "Refused")
    ensemble.wait_settled(3, RECOVERY_TIMEOUT_S)
    assert (ensemble.status()["clusterId"], ensemble.claims()) == (recovered, claims)
    print(load.finish(ensemble.addresses()))  # verifies every write again
