"""Regression tests for event sequences that once failed in the randomized model tests."""

from tests.model.run import SPECS, VOLUMES, Move, play
from tests.model.world import World, first_desired

from raftkeeper_operator.decide.rules import decide


def reconcile(times: int, kind: str = "step") -> list[Move]:
    return [(kind, 0), ("tick", 0)] * times


def change_spec(**change: object) -> Move:
    return "spec", SPECS.index(change)


def test_rollout_recovers_from_a_bad_revision_and_a_misspelled_storage_class() -> None:
    moves = [
        *reconcile(14),
        ("volumes", VOLUMES.index({"data_class": "fst"})),
        *reconcile(6),
        change_spec(revision="bad"),
        *reconcile(6),
        change_spec(revision="v2"),
        ("lose volume", 2),
    ]
    play(decide, World(first_desired(5, ())), moves)


def test_unrecorded_promotion_is_not_mistaken_for_permanent_quorum_loss() -> None:
    moves = [
        *reconcile(14),
        change_spec(replicas=3),
        *reconcile(30, "die"),
        ("lose volume", 0),
        ("crash", 1),
        ("crash", 2),
        ("step", 0),
    ]
    play(decide, World(first_desired(1, ())), moves)


def test_unrecorded_removal_is_not_mistaken_for_permanent_quorum_loss() -> None:
    moves = [
        *reconcile(14),
        change_spec(replicas=1),
        *reconcile(30, "die"),
        ("crash", 0),
        ("step", 0),
    ]
    play(decide, World(first_desired(3, ())), moves)
