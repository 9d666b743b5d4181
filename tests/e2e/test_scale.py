"""Tests of scaling under load."""

import pytest

from e2e.framework.ensemble import SHARED_NODES, Ensemble
from e2e.framework.images import NODE_IMAGE
from e2e.load import Load


@pytest.mark.shared(placement=SHARED_NODES)
def test_scale_up_and_back_preserves_sessions_and_writes(ensemble: Ensemble, load: Load) -> None:
    scale_there_and_back(ensemble, load, 5)


def test_scale_down_and_back_preserves_sessions_and_writes(ensemble: Ensemble, load: Load) -> None:
    ensemble.apply()
    ensemble.wait_settled(3)
    scale_there_and_back(ensemble, load, 1)


def scale_there_and_back(ensemble: Ensemble, load: Load, replicas: int) -> None:
    """Scale from three members to `replicas` and back, under load."""
    used = {member.id for member in ensemble.members()}
    load.start(ensemble.host, NODE_IMAGE)
    before = used
    for wanted in (replicas, 3):
        ensemble.scale(wanted)
        ensemble.wait_settled(wanted, timeout_s=300)
        load.wait_for_progress()
        now = {member.id for member in ensemble.members()}
        assert not (now - before) & used, f"a member ID was reused: {now}, used {used}"
        before, used = now, used | now
    assert len(used) == 3 + max(replicas - 3, 3 - replicas), f"more ids than members: {used}"
    report = load.finish(ensemble.addresses())
    assert report.counts["expired"] == 0, report
    print(report)
