"""Tests that operations complete when the operator crashes, fails over or has two active instances."""

import pytest

from e2e.framework.api import Api
from e2e.framework.ensemble import SHARED_NODES, Ensemble
from e2e.framework.images import NEXT_NODE_IMAGE, NODE_IMAGE
from e2e.framework.operator_release import Operator
from e2e.framework.provider import Provider
from e2e.load import Load

# These tests crash the operator after every action that it takes, about twenty times in all. Each restart takes
# several seconds, so the timeouts must be long.
SCALE_TIMEOUT_S = 420
ROLLOUT_TIMEOUT_S = 420
# The minimum number of operator restarts to expect. The tests set a failpoint that crashes the operator after every
# action, so fewer restarts mean that the failpoint is not working.
SCALE_RESTARTS_MIN = 4
ROLLOUT_RESTARTS_MIN = 4


@pytest.mark.ci
@pytest.mark.shared(placement=SHARED_NODES)
def test_scaling_completes_despite_operator_crashes(
    ensemble: Ensemble, load: Load, operator: Operator
) -> None:
    load.start(ensemble.host, NODE_IMAGE)
    before = operator.restarts()
    ensemble.annotate(failpoint="after:*")
    for replicas in (5, 3):
        ensemble.scale(replicas)
        ensemble.wait_settled(replicas, timeout_s=SCALE_TIMEOUT_S)
    ensemble.annotate(failpoint=None)
    restarts = operator.restarts() - before
    assert restarts >= SCALE_RESTARTS_MIN, f"the operator restarted only {restarts} times"
    report = load.finish(ensemble.addresses())
    assert report.counts["expired"] == 0, report
    print(f"{restarts} restarts; {report}")


def test_upgrade_completes_despite_operator_crashes(
    ensemble: Ensemble, load: Load, operator: Operator, next_image: str
) -> None:
    ensemble.apply()
    ensemble.wait_settled(3)
    load.start(ensemble.host, NODE_IMAGE)
    before = operator.restarts()
    ensemble.annotate(failpoint="after:*")
    ensemble.change(image={"tag": NEXT_NODE_IMAGE.rpartition(":")[2]})
    ensemble.wait_settled(3, timeout_s=ROLLOUT_TIMEOUT_S)
    ensemble.annotate(failpoint=None)
    restarts = operator.restarts() - before
    assert restarts >= ROLLOUT_RESTARTS_MIN, f"the operator restarted only {restarts} times"
    report = load.finish(ensemble.addresses())
    assert report.counts["expired"] == 0, report
    print(f"{restarts} restarts; {report}")


def test_standby_operator_takes_over_during_scaling(
    ensemble: Ensemble, load: Load, operator: Operator
) -> None:
    ensemble.apply(placement=SHARED_NODES)
    ensemble.wait_settled(3)
    load.start(ensemble.host, NODE_IMAGE)
    for replicas in (5, 3):
        ensemble.scale(replicas)
        for _ in range(3):
            operator.kill_holder()
            operator.wait_ready()
        ensemble.wait_settled(replicas, timeout_s=SCALE_TIMEOUT_S)
    report = load.finish(ensemble.addresses())
    assert report.counts["expired"] == 0, report
    print(report)


def test_two_active_operators_do_not_corrupt_the_membership(
    ensemble: Ensemble, load: Load, operator: Operator, provider: Provider, api: Api
) -> None:
    """Run two operators with separate Leases, so that both are active at once.

    Only the preconditions on their actions keep them from making conflicting changes.
    """
    rival = Operator(provider, api, release="raftkeeper-rival")
    rival.install_operator_chart()
    try:
        ensemble.apply(placement=SHARED_NODES)
        ensemble.wait_settled(3)
        load.start(ensemble.host, NODE_IMAGE)
        used = before = {member.id for member in ensemble.members()}
        for replicas in (5, 3):
            ensemble.scale(replicas)
            ensemble.wait_settled(replicas, timeout_s=SCALE_TIMEOUT_S)
            now = {member.id for member in ensemble.members()}
            assert not (now - before) & used, f"a member ID was reused: {now}, used {used}"
            before, used = now, used | now
        report = load.finish(ensemble.addresses())
        assert report.counts["expired"] == 0, report
        print(report)
    finally:
        rival.uninstall()
