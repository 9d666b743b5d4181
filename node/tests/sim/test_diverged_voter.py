"""Tests that a diverged voter does not become the only one, because no member would repair it then."""

import pytest
from tests.sim.scripted import ScriptedWorld, driver_of

from harness.faulty_files import Survival
from harness.sim.administrator import Administrator
from raftkeeper.admin.errors import AdminApiError
from raftkeeper.admin.membership_changes import MembershipChanges
from raftkeeper.server.driver.driver import Driver
from raftkeeper.server.driver.operations import Operations


async def remove_leader(driver: Driver) -> str:
    """Ask the admin API's code to remove the leader, and return the refusal, or ''."""
    changes, core = MembershipChanges(driver, Operations(driver), None), driver.core
    try:
        await changes.remove(core.leader_id, core.config_index, force=False, timeout_s=1)
    except AdminApiError as error:
        return str(error)
    return ""


@pytest.mark.parametrize("condition", ["unaware", "aware", "down"])
def test_last_healthy_voter_is_removed_only_if_the_other_seems_healthy(
    monkeypatch: pytest.MonkeyPatch, condition: str
) -> None:
    """The simulated administrator must decide as the admin API does."""
    world = ScriptedWorld(voters=2)
    leader, (follower,) = world.current_leader, world.followers()
    follower.is_diverged = True
    if condition != "unaware":
        # Only a third voter, which has since been removed, could have revealed the divergence.
        installer = driver_of(follower).installer
        monkeypatch.setattr(installer, "_fetch_for_repair", lambda: None)
        installer.on_mismatch(frozenset({leader.member, 3}))
    world.wait(1)
    if condition == "down":
        follower.crash(Survival.KILLED, "test")
        world.wait(0.1)
    is_allowed = Administrator(world)._may_remove(leader, leader.member)

    assert leader.event_loop is not None
    removal = leader.event_loop.create_task(remove_leader(driver_of(leader)))
    world.wait(1)
    if condition == "unaware":
        assert is_allowed
        assert not removal.result()
    else:
        assert not is_allowed
        assert "0 of 1 voter would remain healthy" in removal.result()
    if condition == "aware":
        assert "the state of this member differs" in removal.result()
