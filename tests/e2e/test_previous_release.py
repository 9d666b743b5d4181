"""Test of the upgrade from the previous release's operator and image, and of the way back."""

from collections.abc import Iterator

import pytest

from e2e.apps.pods import execute
from e2e.framework import images
from e2e.framework.api import Api
from e2e.framework.backups import VOLUME, make_backup, make_claim, wait_for_backup
from e2e.framework.ensemble import AvailabilityWatch, Ensemble, image_of, name_of
from e2e.framework.operator_release import Operator
from e2e.framework.provider import Provider, Unsupported
from e2e.load import Load
from harness import previous_release

ROLLOUT_TIMEOUT_S = 420
ZNODES = ("/app", "/app/value", "/app/read-only")


@pytest.fixture
def previous_operator(operator: Operator, provider: Provider, api: Api) -> Iterator[Operator]:
    """Yield the previous release's charts and operator, and return to the current ones afterwards."""
    if images.REGISTRY:
        raise Unsupported("the registry does not have the images of the previous release")
    images.provide_previous(provider)
    yield Operator(
        provider, api, sources=previous_release.checkout(), image=images.PREVIOUS_OPERATOR_IMAGE
    )
    operator.install()


def command(provider: Provider, ensemble: Ensemble, pod: str, *words: str) -> str:
    return execute(provider, ensemble.namespace, pod, "raftkeeper", *words, container="raftkeeper")


def describe_znodes(provider: Provider, ensemble: Ensemble) -> set[str]:
    """Return what the pods say of the values, Stats and ACLs of `ZNODES`. Pods that agree yield one element."""
    return {
        "".join(
            command(provider, ensemble, name_of(pod), *words, path, "--json")
            for path in ZNODES
            for words in (["get"], ["stat"], ["acl", "get"])
        )
        for pod in ensemble.pods()
    }


def roll(ensemble: Ensemble, load: Load, image: str) -> None:
    """Change the image, and wait until every member runs it."""
    ensemble.change(image={"tag": image.rpartition(":")[2]})
    with AvailabilityWatch(ensemble) as watch:
        ensemble.wait(
            f"every pod to run {image}",
            lambda: [image_of(pod) for pod in ensemble.pods()] == [image] * 3,
            ROLLOUT_TIMEOUT_S,
        )
        ensemble.wait_settled(3)
    assert len(watch.most_unavailable) <= 1, watch.most_unavailable
    load.wait_for_progress()


def back_up(ensemble: Ensemble, name: str) -> None:
    make_backup(ensemble, name, VOLUME)
    status = wait_for_backup(ensemble, name)
    assert status["phase"] == "Succeeded", status


def test_cluster_is_upgraded_from_the_previous_release_and_back(
    previous_operator: Operator,
    operator: Operator,
    provider: Provider,
    ensemble: Ensemble,
    load: Load,
) -> None:
    api, namespace = ensemble.api, ensemble.namespace
    previous_operator.install()
    ensemble.image = images.PREVIOUS_NODE_IMAGE
    ensemble.apply()
    ensemble.wait_settled(3)
    level, pod = ensemble.status()["featureLevel"], ensemble.leader()
    for path in ZNODES:
        command(provider, ensemble, pod, "create", path, f"the value of {path}")
    command(provider, ensemble, pod, "acl", "set", "/app/read-only", "world:anyone:ra")
    load.start(ensemble.host, images.NODE_IMAGE)
    znodes = describe_znodes(provider, ensemble)
    assert len(znodes) == 1, znodes
    make_claim(api, namespace)
    back_up(ensemble, "by-previous")

    operator.install()
    ensemble.wait_settled(3, ROLLOUT_TIMEOUT_S)
    back_up(ensemble, "of-previous-members")
    roll(ensemble, load, images.NODE_IMAGE)
    assert ensemble.status()["featureLevel"] == level
    roll(ensemble, load, images.PREVIOUS_NODE_IMAGE)
    previous_operator.install_operator_chart()
    ensemble.wait_settled(3, ROLLOUT_TIMEOUT_S)

    operator.install_operator_chart()
    roll(ensemble, load, images.NODE_IMAGE)
    ensemble.change(upgrade={"soakPeriod": "1s"})
    ensemble.wait(
        "the upgrade to be finalized", lambda: ensemble.status()["rollback"] != "Possible"
    )
    load.wait_for_progress()
    report = load.finish(ensemble.addresses())
    assert report.counts["expired"] == 0, report
    assert describe_znodes(provider, ensemble) == znodes

    restored = Ensemble(api, namespace, "restored", images.NODE_IMAGE)
    restored.apply(bootstrap={"restore": {"backupName": "by-previous"}})
    restored.wait_settled(3, timeout_s=300)
    assert describe_znodes(provider, restored) == znodes
    print(report)
