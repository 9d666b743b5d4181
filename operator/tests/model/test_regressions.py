"""Regression tests for event sequences that once failed in the randomized model tests."""

from tests.model.run import SPECS, VOLUMES, Move, Run, play
from tests.model.world import World, first_desired, want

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


def test_template_is_corrected_at_once_before_bootstrap() -> None:
    run = Run(World(first_desired(3, ("a", "b", "c"))), decide)
    run.world.kube.full_zones = {"b", "c"}
    for revision in ("v1", "v2"):
        want(run.world, revision=revision, progress_deadline_ms=600_000)
        for move in reconcile(20):
            run.move(*move)
        assert [pod.revision for pod in run.world.kube.pods.values()] == [revision] * 3


def test_healthy_cluster_drains_one_voter_at_a_time_without_the_operator() -> None:
    world = play(decide, World(first_desired(3, ("a", "b", "c"))), []).world
    old = {pod.uid for pod in world.kube.pods.values()}
    for _ in range(20):
        for pod in world.kube.pods.values():
            if pod.uid in old and pod.ready_since_ms:
                world.drain(pod.name)
        world.tick()
    assert not old & {pod.uid for pod in world.kube.pods.values()}


def test_refused_recovery_request_is_not_revived_by_a_restore() -> None:
    run = play(decide, World(first_desired(3, ())), [*reconcile(14), ("force", 1)])
    for move in [("lose many", 0), ("restore namespace", 0), ("old request", 0), *reconcile(14)]:
        run.move(*move)
    assert run.step().reason == "PermanentQuorumLoss"
    run.converge()
