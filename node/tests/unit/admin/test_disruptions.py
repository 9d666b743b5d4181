"""Tests of the leader's rule for stopping a member, and of the disruption grant."""

from itertools import product

import pytest
from tests.unit.admin.fake_ensemble import FakeEnsemble, member
from tests.unit.admin.test_membership_changes import changes, code_of
from tests.unit.admin.test_reconfig_command import body, command

from raftkeeper.admin.disruptions import judge_disruption
from raftkeeper.admin.reconfig_command import NEW_CONFIG_NO_QUORUM
from raftkeeper.protocol import member_reports
from raftkeeper.protocol.disruption import GrantStatus, Standing, check_disruption
from raftkeeper.protocol.member_reports import DRAINED, LOST_FILES, SLOW_DISK, UNLINKED
from raftkeeper.raft import Grant, Membership


def ensemble_of(voters: int, learners: int = 0) -> FakeEnsemble:
    ids = range(1, voters + learners + 1)
    return FakeEnsemble(membership=Membership.of(ids[:voters], ids[voters:], (), map(member, ids)))


def allowed(ensemble: FakeEnsemble, *, removal: bool = False) -> list[int]:
    members, status = ensemble.members(), ensemble.status()
    verdicts = {one.id: judge_disruption(one, members, status, removal=removal) for one in members}
    return [number for number, verdict in verdicts.items() if verdict and verdict.safe]


async def request(ensemble: FakeEnsemble, number: int, holder: str = "ann") -> dict[str, object]:
    return await changes(ensemble).request_grant(
        Grant(number, holder, 5), ensemble.config_index, removal=False, timeout_s=1
    )


@pytest.mark.parametrize(
    ("voters", "stop", "removal"), [(1, [], []), (2, [], [1, 2]), (3, [1, 2, 3], [1, 2, 3])]
)
def test_a_quorum_must_remain(voters: int, stop: list[int], removal: list[int]) -> None:
    ensemble = ensemble_of(voters)
    assert (allowed(ensemble), allowed(ensemble, removal=True)) == (stop, removal)


@pytest.mark.parametrize("voters", [3, 5])
def test_no_disruption_is_added_to_a_failure(voters: int) -> None:
    down, lagging, full = (ensemble_of(voters) for _ in range(3))
    down.silent, lagging.lagging, full.ineligible = {3}, {3}, {3: "its disk is full"}
    for ensemble in (down, lagging, full):
        assert allowed(ensemble) == allowed(ensemble, removal=True) == [3]


def test_slow_or_drained_voter_is_healthy_but_one_member_must_accept_clients() -> None:
    ensemble = ensemble_of(3)
    ensemble.ineligible = {2: SLOW_DISK, 3: DRAINED}
    assert allowed(ensemble) == [1, 2, 3]
    ensemble.ineligible = {2: DRAINED, 3: DRAINED}
    assert allowed(ensemble) == [2, 3]


def test_member_that_could_not_rejoin_may_be_removed_but_not_stopped() -> None:
    ensemble = ensemble_of(3, 1)
    ensemble.restart_blockers = dict.fromkeys((2, 4), "cannot reload peer.tls")
    assert (allowed(ensemble), allowed(ensemble, removal=True)) == ([1, 3], [1, 2, 3, 4])
    ensemble.lagging = {2}
    assert allowed(ensemble) == []
    ensemble.silent = {2, 4}
    assert allowed(ensemble) == [2, 4]


def test_new_secrets_do_not_let_a_member_stop_that_has_lost_its_data() -> None:
    ensemble = ensemble_of(3, 1)
    ensemble.restart_blockers = {2: "cannot reload peer.tls", 4: LOST_FILES}
    members, status = ensemble.members(), ensemble.status()
    verdicts = [judge_disruption(one, members, status, new_files=True) for one in members]
    assert [verdict and verdict.safe for verdict in verdicts] == [True, True, True, False]
    assert allowed(ensemble, removal=True) == [1, 2, 3, 4]


@pytest.mark.parametrize("damaged", [[3], [2, 3], [1, 2, 3]])
def test_only_the_voters_that_have_lost_files_may_go_until_they_are_replaced(
    damaged: list[int],
) -> None:
    ensemble = ensemble_of(3, 1)
    ensemble.restart_blockers = dict.fromkeys(damaged, LOST_FILES)
    assert allowed(ensemble) == [4]
    assert allowed(ensemble, removal=True) == [*damaged, 4]


def test_unhealthy_voter_may_be_restarted_while_another_has_lost_files() -> None:
    ensemble = ensemble_of(3)
    ensemble.restart_blockers, ensemble.lagging = {3: LOST_FILES}, {2}
    assert allowed(ensemble) == [2]


def test_verdicts_do_not_depend_on_the_words_for_people(monkeypatch: pytest.MonkeyPatch) -> None:
    for code in (LOST_FILES, DRAINED):
        monkeypatch.setitem(member_reports._SENTENCES, code, "says something else")
    ensemble = ensemble_of(3)
    ensemble.ineligible = {2: DRAINED}
    assert allowed(ensemble) == [1, 2, 3]
    ensemble.restart_blockers = {3: LOST_FILES}
    assert allowed(ensemble) == []
    members = ensemble.members()
    verdict = judge_disruption(members[2], members, ensemble.status(), new_files=True)
    assert (verdict.safe, verdict.reason) == (
        False,
        "it could not rejoin: member 3 says something else",
    )


def without_links(voters: int, *pairs: tuple[int, int]) -> FakeEnsemble:
    ensemble = ensemble_of(voters)
    for pair in pairs:
        for one, other in (pair, pair[::-1]):
            ensemble.unlinked.setdefault(one, set()).add(other)
            ensemble.ineligible[one] = UNLINKED
    return ensemble


def test_leader_may_stop_only_if_another_voter_is_linked_to_all_the_rest() -> None:
    assert allowed(without_links(3, (2, 3))) == [2, 3]
    assert allowed(without_links(5, (2, 3))) == [1, 2, 3, 4, 5]
    assert allowed(without_links(5, (2, 3), (4, 5))) == [2, 3, 4, 5]


async def test_leadership_is_not_transferred_to_a_voter_that_would_cut_another_off() -> None:
    for ensemble, to in ((without_links(3, (2, 3)), 0), (without_links(5, (2, 3)), 2)):
        transfer = changes(ensemble).transfer(to, leaving=0, timeout_s=1)
        assert await code_of(transfer) == "TRANSFER_REJECTED"
    down = without_links(3, (2, 3))
    down.silent = {3}
    assert (await changes(down).transfer(2, leaving=0, timeout_s=1))["changed"]


def test_observer_never_blocks_a_voter_but_may_be_the_last_to_accept_clients() -> None:
    ensemble = ensemble_of(3, 2)
    ensemble.silent = {5}
    assert allowed(ensemble) == [1, 2, 3, 4, 5]
    ensemble.ineligible = dict.fromkeys((1, 2, 3), DRAINED)
    assert allowed(ensemble) == [1, 2, 3, 5]


def test_only_an_established_leader_without_a_pending_change_allows_anything() -> None:
    assert allowed(FakeEnsemble(own=2)) == allowed(FakeEnsemble(busy=True)) == []
    assert allowed(FakeEnsemble(is_leader_new=True, silent={3})) == []


@pytest.mark.parametrize("voters", [2, 3, 4, 5])
def test_acting_on_every_permitted_verdict_at_once_keeps_the_quorum(voters: int) -> None:
    """Stop the member with the grant, and every member that needs none, in every state of health."""
    states = ((True, ""), (True, "lags"), (False, "is down"))
    for health, granted in product(product(states, repeat=voters), range(voters + 1)):
        members = [Standing(number, True, *state) for number, state in enumerate(health, 1)]
        grant = GrantStatus(member_id=granted, holder="ann", granted_ms=0) if granted else None
        stopped = set()
        for one in members:
            verdict = check_disruption(
                one, members, grant, removal=False, is_changing=False, is_leader_new=False
            )
            if verdict.safe and (one.id == granted or not verdict.needs_grant):
                stopped.add(one.id)
        if any(one.in_contact for one in members if one.id in stopped):
            assert sum(not one.fault and one.id not in stopped for one in members) > voters // 2


async def test_one_grant_at_a_time_until_it_is_revoked() -> None:
    ensemble = ensemble_of(5, 1)
    assert (await request(ensemble, 2))["changed"]
    assert not (await request(ensemble, 2))["changed"]
    assert allowed(ensemble) == [2, 6]
    assert await code_of(request(ensemble, 3)) == "DISRUPTION_REFUSED"
    assert await code_of(request(ensemble, 2, "bob")) == "DISRUPTION_REFUSED"
    assert await code_of(request(ensemble, 9)) == "UNKNOWN_MEMBER"
    for number, changed in ((3, False), (2, True), (2, False)):
        result = await changes(ensemble).revoke_grant(number, ensemble.config_index, timeout_s=1)
        assert result["changed"] is changed
    assert (await request(ensemble, 3))["changed"]


async def test_holder_can_repeat_its_request_later() -> None:
    ensemble = ensemble_of(3)
    for now_ms, changed in ((1, True), (2, False)):
        grant, index = Grant(2, "ann", now_ms), ensemble.config_index
        result = await changes(ensemble).request_grant(grant, index, removal=False, timeout_s=1)
        assert result["changed"] is changed


async def test_learner_gets_no_grant() -> None:
    ensemble = ensemble_of(3, 1)
    assert "no grant is needed" in str((await request(ensemble, 4))["note"])
    assert ensemble.membership.grant is None
    await request(ensemble, 2)
    assert "no grant is needed" in str((await request(ensemble, 4))["note"])


async def test_request_for_a_silent_voter_still_excludes_others_after_it_is_back() -> None:
    ensemble = ensemble_of(3)
    ensemble.silent = {3}
    assert (await request(ensemble, 3))["changed"]
    ensemble.silent = set()
    assert await code_of(request(ensemble, 2)) == "DISRUPTION_REFUSED"


async def test_request_for_a_silent_voter_is_refused_while_another_has_the_grant() -> None:
    ensemble = ensemble_of(3)
    await request(ensemble, 2)
    ensemble.silent = {3}
    assert await code_of(request(ensemble, 3)) == "DISRUPTION_REFUSED"


async def test_grant_survives_encoding_and_other_changes_and_ends_with_its_member() -> None:
    ensemble = ensemble_of(3, 1)
    await request(ensemble, 2)
    remove = changes(ensemble).remove
    assert await code_of(remove(3, 11, force=False, timeout_s=1)) == "QUORUM_AT_RISK"
    await changes(ensemble).promote(4, 11, force=False, timeout_s=1)
    assert Membership.decode(ensemble.membership.encode()).grant == Grant(2, "ann", 5)
    await remove(2, 12, force=False, timeout_s=1)
    assert ensemble.membership.grant is None


@pytest.mark.parametrize("fault", ["none", "silent", "lagging", "full"])
@pytest.mark.parametrize("voters", [3, 4, 5, 6])
async def test_manual_removal_leaves_a_quorum_without_the_member_that_has_the_grant(
    voters: int, fault: str
) -> None:
    """Member 2 gets the grant, then member 1 fails, then an administrator removes member 3."""
    by_command, by_reconfig = ensemble_of(voters), ensemble_of(voters)
    for ensemble in (by_command, by_reconfig):
        await request(ensemble, 2)
        ensemble.silent = {1} if fault == "silent" else set()
        ensemble.lagging = {1} if fault == "lagging" else set()
        ensemble.ineligible = {1: "its disk is full"} if fault == "full" else {}
    removal = changes(by_command).remove(3, 11, force=False, timeout_s=1)
    code = await command(by_reconfig).run(body(leaving="3"))
    if voters >= (4 if fault == "none" else 6):
        assert ((await removal)["changed"], code) == (True, 0)
    else:
        assert (await code_of(removal), code) == ("QUORUM_AT_RISK", NEW_CONFIG_NO_QUORUM)
        assert 3 in by_command.membership.voters & by_reconfig.membership.voters


async def test_change_is_retried_while_the_quorum_waits_for_a_new_leader_or_a_learner() -> None:
    elected, growing = FakeEnsemble(is_leader_new=True, lagging={2}), ensemble_of(1, 1)
    growing.lagging = {2}
    removal = changes(elected).remove(3, 10, force=False, timeout_s=1)
    assert await code_of(removal) == "CHANGE_IN_PROGRESS"
    for is_leader_new in (False, True):
        growing.is_leader_new = is_leader_new
        promotion = changes(growing).promote(2, 10, force=False, timeout_s=1)
        assert await code_of(promotion) == "NOT_CAUGHT_UP"


async def test_grant_that_a_new_leader_overwrote_is_not_reported() -> None:
    assert await code_of(request(FakeEnsemble(loses=True), 2)) == "NOT_LEADER"


async def test_recorded_grant_is_unusable_until_the_remaining_voters_have_stored_it() -> None:
    ensemble = ensemble_of(3, 1)
    await request(ensemble, 2)
    ensemble.hung_disks = {3}
    assert allowed(ensemble) == allowed(ensemble, removal=True) == [4]
    assert await code_of(request(ensemble, 2)) == "DISRUPTION_REFUSED"
    ensemble.hung_disks = {2, 4}
    assert allowed(ensemble) == allowed(ensemble, removal=True) == [2, 4]
