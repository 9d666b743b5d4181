"""A sample of the scenarios in last_copies.py. `make scarcity NAME=sieges` runs them all."""

from dataclasses import replace

import pytest
from tests.model.ensemble import InvariantViolation
from tests.model.last_copies import Siege
from tests.model.scarcity import start
from tests.model.scheduler import LARGE_REVISION

from raftkeeper_operator.decide.plan import Plan
from raftkeeper_operator.decide.rules import decide
from raftkeeper_operator.observe.observed_state import ObservedState

SAMPLE = [
    Siege("one voter", "nothing", drains=True),
    Siege("recovered", "nothing", drains=True, fault="silence"),
    Siege("three voters", "hibernate", drains=False, fault="operator restarts"),
    Siege("scaled down", "larger requests", drains=False, fault="delete pod"),
]


@pytest.mark.parametrize("siege", SAMPLE, ids=repr)
def test_cloud_cannot_take_the_last_copies(siege: Siege) -> None:
    siege.play(decide)


@pytest.mark.parametrize("siege", SAMPLE, ids=repr)
def test_cloud_takes_them_from_an_operator_that_trusts_the_nodes(siege: Siege) -> None:
    def trusting(state: ObservedState) -> Plan:
        if not siege.drains and is_unchanged(state):
            return decide(state)
        return decide(replace(state, desired=replace(state.desired, nodes_are_never_deleted=True)))

    with pytest.raises(InvariantViolation, match=r"still have their volumes|the budget keeps"):
        siege.play(trusting)


def is_unchanged(state: ObservedState) -> bool:
    return not state.desired.hibernate and state.desired.revision != LARGE_REVISION


def test_third_voter_ends_the_hold_on_larger_requests() -> None:
    run = start(replicas=1)
    run.change(revision=LARGE_REVISION)
    assert not run.settle()
    assert "Raise replicas to 3" in str(run.stall)
    run.change(replicas=3)
    assert run.settle()
