"""Model-based tests of spec.applications."""

from collections.abc import Callable

import pytest
from tests.model.applications import (
    ANYONE,
    ENTRIES,
    ApplicationsRun,
    ApplicationsWorld,
    play_applications,
)
from tests.model.world import first_desired

from raftkeeper_operator.decide.rules import decide


@pytest.mark.parametrize("seed", range(30))
def test_no_change_opens_a_closed_tree_or_revives_a_removed_certificate(seed: int) -> None:
    play_applications(decide, seed)


def start(build: str, replicas: int = 3) -> ApplicationsRun:
    run = ApplicationsRun(ApplicationsWorld(first_desired(replicas, ()), build), decide)
    run.work(40)
    return run


def until(run: ApplicationsRun, is_reached: Callable[[], object]) -> None:
    for _ in range(300):
        if is_reached():
            return
        run.move("kubelet", 0)
        run.work(1)
    raise AssertionError("\n".join(run.history[-20:]))


@pytest.mark.parametrize("replicas", [1, 3])
def test_rollback_does_not_drop_a_list_that_is_in_force(replicas: int) -> None:
    run = start("new", replicas)
    world = run.world
    world.entries = ENTRIES[:1]
    until(run, lambda: world.is_closed)
    assert world.revisions.good == "new"
    world.build = "bad"
    run.work(60)
    assert any(pod.revision == "bad+list" for pod in world.kube.pods.values())
    assert not world.revisions.rejected
    run.finish()


@pytest.mark.parametrize("replicas", [1, 3])
def test_first_list_that_fails_to_start_is_rolled_back(replicas: int) -> None:
    run = start("new", replicas)
    run.world.entries, run.world.build = ENTRIES[:1], "bad"
    until(run, lambda: run.world.revisions.rejected == "bad+list")
    run.finish()


def test_certificate_waits_until_no_rollback_can_restore_the_old_build() -> None:
    run = start("old")
    world = run.world
    world.entries = (ANYONE,)
    until(run, lambda: world.revisions.good == "old+list")
    world.entries, world.build = (ANYONE, ENTRIES[0]), "new"
    until(run, lambda: all(pod.revision == "new+list" for pod in world.kube.pods.values()))
    until(run, lambda: world.stored.identities)
    assert world.revisions.good == "new+list"


def test_first_list_restarts_nothing_while_an_entry_waits() -> None:
    run = start("old")
    run.world.entries = ENTRIES[:1]
    run.work(40)
    assert "would lock out a" in run.history[-1]
    assert {pod.revision for pod in run.world.kube.pods.values()} == {"old"}
    run.finish()


def test_emptied_list_stays_while_the_only_pod_is_gone() -> None:
    run = start("new", 1)
    world = run.world
    world.entries = ENTRIES[:1]
    until(run, lambda: world.published)
    assert world.revisions.good == "new"
    world.entries = ()
    world.kube.pods.clear()
    run.step()
    assert not world.stored.content.has_ended
    run.finish()
    assert world.desired.revision == "newest+list"


def test_outdated_end_of_the_list_is_not_rolled_out() -> None:
    run = start("new")
    world = run.world
    world.entries = ENTRIES[:1]
    until(run, lambda: world.revisions.good == "new+list")
    world.entries, world.requires_login = (), True
    until(run, lambda: world.stored.content.has_ended)
    world.requires_login = False
    run.move("reject list", 0)
    for _ in range(60):
        run.step()
        world.tick()
    assert {pod.revision for pod in world.kube.pods.values()} == {"new+list"}
