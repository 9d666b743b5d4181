"""Tests of the result of each membership change, and of the reasons for rejecting one."""

import pytest
from tests.unit.raft.ensemble import core_of, ensemble

from raftkeeper.raft import (
    AddLearner,
    ChangeRejected,
    ChangeRejection,
    Grant,
    InitialState,
    Member,
    Membership,
    Promote,
    RaftConfig,
    RaftCore,
    RaiseLevel,
    RecordAddresses,
    Remove,
    Replace,
    SetGrant,
    SetMembers,
    Update,
)
from raftkeeper.raft.membership_change import Change, decide_change, leave_joint

CURRENT = Membership.of([1, 2, 3], learners=[4])


def test_member_ids_are_never_reused() -> None:
    added = decide_change(CURRENT, AddLearner(b"disk", "host:1", "west", 7))
    assert added.member(5) == Member(5, b"disk", "host:1", "west", 7)
    assert (added.learners, added.next_id, added.is_joint) == ({4, 5}, 6, False)
    removed = decide_change(added, Remove(5))
    assert removed.member(5) is None
    assert decide_change(removed, AddLearner(b"other", "")).learners == {4, 6}


def test_new_member_id_is_confirmed_on_commit() -> None:
    """A new member's ID is not final until the change commits.

    If the entry is truncated, the same ID may be assigned to another member.
    """
    scenario = ensemble("nodes 3 learners=4")
    leader, follower = core_of(scenario, 1), core_of(scenario, 2)
    scenario.do("change 1 add m5")
    scenario.do("deliver")
    assert leader.members == {2, 3, 4, 5}
    assert leader.confirmed_members() == follower.confirmed_members() == {1, 2, 3, 4}
    scenario.do("settle")
    assert leader.confirmed_members() == follower.confirmed_members() == {1, 2, 3, 4, 5}
    # A restarted member forgets its commit index, so it cannot tell whether the change that added member 5 was
    # committed. It confirms only the members of the previous membership, which must have been committed.
    scenario.do("crash 1")
    scenario.do("restart 1")
    assert core_of(scenario, 1).confirmed_members() == {1, 2, 3, 4}


def test_bootstrap_member_ids_are_confirmed_once_durable() -> None:
    core = RaftCore(RaftConfig(1, nonce=0), InitialState())
    assert core.confirmed_members() == frozenset()
    core.bootstrap(Membership.of([1, 2, 3]))
    number = core.ready().number
    assert core.confirmed_members() == frozenset()
    core.persisted(number)
    assert core.confirmed_members() == {1, 2, 3}


def test_learner_with_a_duplicate_incarnation_is_rejected() -> None:
    added = decide_change(CURRENT, AddLearner(b"disk", ""))
    with pytest.raises(ChangeRejected, match="already") as rejected:
        decide_change(added, AddLearner(b"disk", "elsewhere"))
    assert rejected.value.member == 5
    assert decide_change(CURRENT, AddLearner(b"", "")).learners == {4, 5}


@pytest.mark.parametrize(
    ("change", "voters", "learners"),
    [
        (Promote(4), {1, 2, 3, 4}, set()),
        (Remove(3), {1, 2}, {4}),
        (Replace(3, 4), {1, 2, 4}, set()),
        (SetMembers(frozenset({1, 4}), frozenset({2})), {1, 4}, {2}),
    ],
)
def test_change_of_voters_uses_joint_consensus(
    change: Change, voters: set[int], learners: set[int]
) -> None:
    joint = decide_change(CURRENT, change)
    assert (joint.voters, joint.outgoing, joint.learners) == (voters, {1, 2, 3}, learners)
    after = leave_joint(joint)
    assert (after.voters, after.outgoing, after.learners) == (voters, set(), learners)
    assert {member.id for member in after.members} == voters | learners
    assert after.next_id == CURRENT.next_id


def test_change_that_keeps_the_same_voters_skips_joint_consensus() -> None:
    alone = Membership.of([1, 2, 3], next_id=5)
    assert decide_change(CURRENT, Remove(4)) == alone
    assert decide_change(CURRENT, SetMembers(alone.voters, frozenset())) == alone
    updated = decide_change(CURRENT, Update(2, "host:2", "east", 3))
    assert updated.member(2) == Member(2, b"", "host:2", "east", 3)
    assert updated.member(1) == Member(1)
    assert not updated.is_joint


@pytest.mark.parametrize(
    ("now", "change", "reason"),
    [
        (CURRENT, Promote(9), ChangeRejection.UNKNOWN_MEMBER),
        (CURRENT, Promote(1), ChangeRejection.WRONG_ROLE),
        (CURRENT, Replace(4, 4), ChangeRejection.WRONG_ROLE),
        (CURRENT, Replace(1, 2), ChangeRejection.WRONG_ROLE),
        (CURRENT, SetMembers(frozenset({1, 9}), frozenset()), ChangeRejection.UNKNOWN_MEMBER),
        (CURRENT, SetMembers(frozenset(), frozenset({1})), ChangeRejection.LAST_VOTER),
        (CURRENT, Remove(9), ChangeRejection.UNKNOWN_MEMBER),
        (CURRENT, Update(9, "", "", 0), ChangeRejection.UNKNOWN_MEMBER),
        (Membership.of([1]), Remove(1), ChangeRejection.LAST_VOTER),
        (Membership.of([1], level=2), RaiseLevel(2), ChangeRejection.STALE),
        (Membership.of([1], level=2), RaiseLevel(1), ChangeRejection.STALE),
    ],
)
def test_invalid_change_is_rejected_with_reason(
    now: Membership, change: Change, reason: ChangeRejection
) -> None:
    with pytest.raises(ChangeRejected) as rejected:
        decide_change(now, change)
    assert rejected.value.reason is reason
    assert str(rejected.value) == reason.value


@pytest.mark.parametrize(
    "change",
    [
        AddLearner(b"disk", "host:1"),
        Promote(4),
        Remove(3),
        Remove(4),
        Replace(3, 4),
        SetMembers(frozenset({1, 4}), frozenset({2})),
        Update(2, "host:2", "east", 3),
        RecordAddresses(((2, "host:2181"),)),
    ],
)
def test_every_change_keeps_the_feature_level(change: Change) -> None:
    raised = decide_change(CURRENT, RaiseLevel(2))
    assert (raised.level, raised.voters, raised.learners) == (2, CURRENT.voters, CURRENT.learners)
    after = decide_change(raised, change)
    assert (after.level, leave_joint(after).level) == (2, 2)


def test_disruption_grant_is_replicated_until_it_is_revoked_or_its_voter_is_removed() -> None:
    grant = Grant(3, "operator", 1)
    granted = decide_change(Membership.of([1, 2, 3], [4]), SetGrant(grant))
    assert Membership.decode(granted.encode()).grant == grant
    assert decide_change(granted, Remove(4)).grant == grant
    assert decide_change(granted, SetGrant(None)).grant is None
    assert leave_joint(decide_change(granted, Remove(3))).grant is None
    with pytest.raises(ChangeRejected, match=ChangeRejection.WRONG_ROLE.value):
        decide_change(granted, SetGrant(Grant(4, "operator", 1)))


def test_membership_does_not_change_during_a_leadership_transfer() -> None:
    core = core_of(ensemble(), 1)
    core.transfer(2)
    with pytest.raises(ChangeRejected, match=ChangeRejection.BUSY.value):
        core.change(Remove(2), core.config_index)
