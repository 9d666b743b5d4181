"""Tests of rolling upgrades, configuration changes and rollback."""

import pytest

from e2e.framework.ensemble import (
    DEFAULTS,
    AvailabilityWatch,
    Ensemble,
    image_of,
    is_ready,
    name_of,
)
from e2e.framework.images import NODE_IMAGE
from e2e.load import Load

# Maximum pause in writes during an upgrade. The leader transfers leadership before it stops, so clients only need
# to reconnect. The limit is generous because the test machine runs three Kubernetes nodes.
UPGRADE_GAP_MAX_MS = 5_000
ROLLOUT_TIMEOUT_S = 300


@pytest.fixture
def other_image(ensemble: Ensemble, next_image: str) -> str:
    """Return an image that the shared ensemble does not run, whether or not an earlier test upgraded it."""
    return NODE_IMAGE if image_of(ensemble.pods()[0]) == next_image else next_image


@pytest.mark.ci
@pytest.mark.shared
def test_upgrade_restarts_the_leader_last(ensemble: Ensemble, load: Load, other_image: str) -> None:
    load.start(ensemble.host, NODE_IMAGE)
    leader, ids = ensemble.leader(), {member.id for member in ensemble.members()}
    ensemble.change(image={"tag": other_image.rpartition(":")[2]})
    order: list[str] = []

    def all_upgraded() -> bool:
        pods = ensemble.pods()
        for pod in pods:
            if image_of(pod) == other_image and name_of(pod) not in order:
                order.append(name_of(pod))
        return len(order) == 3

    with AvailabilityWatch(ensemble) as watch:
        ensemble.wait("every pod to run the new image", all_upgraded, ROLLOUT_TIMEOUT_S)
        ensemble.wait_settled(3)
    assert len(watch.most_unavailable) == 1, (
        f"unavailable at the same time: {watch.most_unavailable}"
    )
    assert order[-1] == leader, f"the leader {leader} was not restarted last: {order}"
    assert ensemble.status()["rollback"] == "SameFeatureLevelOnly", "both images have one level"
    assert {member.id for member in ensemble.members()} == ids
    load.wait_for_progress()
    report = load.finish(ensemble.addresses())
    assert report.counts["expired"] == 0, report
    assert report.gap_max_ms <= UPGRADE_GAP_MAX_MS, report
    print(report)


def test_configuration_change_restarts_every_member(ensemble: Ensemble, load: Load) -> None:
    ensemble.apply()
    ensemble.wait_settled(3)
    load.start(ensemble.host, NODE_IMAGE)
    before = {name_of(pod): pod["metadata"]["uid"] for pod in ensemble.pods()}
    ensemble.change(keeper={"maxSessionTimeout": "60s"})
    ensemble.wait(
        "every pod to be replaced",
        lambda: all(pod["metadata"]["uid"] not in before.values() for pod in ensemble.pods()),
        ROLLOUT_TIMEOUT_S,
    )
    ensemble.wait_settled(3)
    report = load.finish(ensemble.addresses())
    assert report.counts["expired"] == 0, report
    print(report)


@pytest.mark.shared
def test_bad_image_is_rolled_back_after_the_first_pod(
    ensemble: Ensemble, load: Load, other_image: str
) -> None:
    load.start(ensemble.host, NODE_IMAGE)
    previous = image_of(ensemble.pods()[0])
    ensemble.change(image={"tag": "no-such-image"}, upgrade={"progressDeadline": "15s"})
    touched: set[str] = set()

    def rolled_back() -> bool:
        pods = ensemble.pods()
        touched.update(name_of(pod) for pod in pods if image_of(pod).endswith(":no-such-image"))
        return ensemble.condition("Upgraded")["reason"] == "RolledBack" and bool(touched)

    ensemble.wait("the rollback", rolled_back, ROLLOUT_TIMEOUT_S)
    assert len(touched) == 1, f"the bad image reached several pods: {touched}"
    ensemble.wait(
        "all pods to run the previous image",
        lambda: [image_of(pod) for pod in ensemble.pods() if is_ready(pod)] == [previous] * 3,
    )
    load.wait_for_progress()
    ensemble.change(image={"tag": other_image.rpartition(":")[2]}, upgrade=DEFAULTS["upgrade"])
    ensemble.wait(
        "all pods to run the new image",
        lambda: [image_of(pod) for pod in ensemble.pods() if is_ready(pod)] == [other_image] * 3,
        ROLLOUT_TIMEOUT_S,
    )
    ensemble.wait_settled(3)
    report = load.finish(ensemble.addresses())
    assert report.counts["expired"] == 0, report
    print(report)
