"""Tests that run the bounded model check of commit offers (docs/design/consensus.md#commit-offers)."""

import pytest
from tests.model.commit_offers import THREE, Bounds, Flaw, Model

FIVE = (0, 1, 2, 3, 4)
LOST_ENTRY = "a member that lacks a committed entry can be elected"
ONE_WRITE = Bounds(3, THREE, terms=1, writes=1)
TWO_TERMS = Bounds(3, THREE, terms=2, writes=1)
ONE_LEARNER = Bounds(4, THREE, terms=1, writes=1)

COUNTEREXAMPLES = {
    Flaw.NOT_DURABLE_ON_LEADER: (ONE_WRITE, LOST_ENTRY),
    Flaw.ANY_FOLLOWER_IS_A_PARTNER: (ONE_LEARNER, LOST_ENTRY),
    Flaw.OFFER_BEFORE_FIRST_COMMIT: (Bounds(3, THREE, terms=3, writes=0), LOST_ENTRY),
    Flaw.PARTNERS_KEPT_DURING_CHANGE: (ONE_LEARNER._replace(new_voters=(0, 1, 3)), LOST_ENTRY),
    Flaw.OFFER_KEPT_IN_LATER_TERM: (TWO_TERMS, LOST_ENTRY),
    Flaw.LOG_NOT_MATCHED: (TWO_TERMS, "two different entries are committed at one index"),
    Flaw.NOT_DURABLE_ON_FOLLOWER: (ONE_WRITE, LOST_ENTRY),
    Flaw.READ_IGNORES_OFFERS: (ONE_WRITE, "a read misses a committed entry"),
    Flaw.READ_GRANTED_BEFORE_COMMIT: (
        ONE_WRITE._replace(writes=2),
        "a granted read can wait forever",
    ),
}
"""For each flaw, the bounds needed to expose it and the violation that the model check must report."""


@pytest.mark.parametrize(
    "bounds",
    [
        pytest.param(Bounds(2, (0, 1), terms=2, writes=2), id="two voters"),
        pytest.param(Bounds(3, THREE, terms=1, writes=2, truncations=1), id="truncated log"),
        pytest.param(ONE_LEARNER, id="learner"),
        pytest.param(ONE_WRITE._replace(new_voters=(1, 2)), id="leader removed"),
        pytest.param(TWO_TERMS, id="leader change", marks=pytest.mark.slow),
    ],
)
def test_followers_can_safely_commit_before_the_leader(bounds: Bounds) -> None:
    result = Model(bounds).check()
    assert not result.violation, result.trace
    assert result.follower_first_states > 0


@pytest.mark.slow
def test_with_five_voters_no_follower_commits_before_the_leader() -> None:
    result = Model(Bounds(5, FIVE, terms=1, writes=1)).check()
    assert not result.violation, result.trace
    assert result.follower_first_states == 0


@pytest.mark.parametrize(
    "flaw",
    [
        pytest.param(flaw, marks=pytest.mark.slow)
        if flaw is Flaw.PARTNERS_KEPT_DURING_CHANGE
        else flaw
        for flaw in Flaw
    ],
)
def test_each_weakened_rule_has_a_counterexample(flaw: Flaw) -> None:
    bounds, violation = COUNTEREXAMPLES[flaw]
    assert Model(bounds, flaw).check().violation == violation
