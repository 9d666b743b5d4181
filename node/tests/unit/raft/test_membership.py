"""Tests of `Membership`, its encoding and `MembershipHistory`."""

import pytest

from raftkeeper.raft.membership import (
    Member,
    Membership,
    MembershipHistory,
    MembershipTooNew,
)


def test_encoding_round_trips_and_is_deterministic() -> None:
    membership = Membership.of([3, 1], learners=[7], outgoing=[1, 2])
    assert Membership.decode(membership.encode()) == membership
    assert membership.encode() == Membership.of([1, 3], [7], [2, 1]).encode()


@pytest.mark.parametrize(
    "payload",
    [
        b"",
        b"\xff\xfe",
        b"[]",
        b"{}",
        b'{"version":1,"voters":3,"learners":[],"outgoing":[]}',
        b'{"version":1,"voters":[1],"learners":[],"outgoing":[]}',
        b'{"version":1,"voters":[1],"learners":[],"outgoing":[],"next_id":2,"members":[]}',
        b'{"version":1,"voters":[1],"learners":[],"outgoing":[],"next_id":2,"members":[[1,"x"]]}',
    ],
)
def test_malformed_payload_is_rejected(payload: bytes) -> None:
    with pytest.raises(ValueError, match="membership"):
        Membership.decode(payload)


def test_only_voters_and_outgoing_voters_may_vote() -> None:
    membership = Membership.of([1, 2], learners=[4], outgoing=[3])
    assert [membership.may_vote(member) for member in (1, 2, 3, 4)] == [True, True, True, False]
    assert membership.is_joint
    assert not Membership.of([1]).is_joint
    assert Membership.of([1], learners=[2]).is_sole_voter(1)
    assert not Membership.of([1], outgoing=[2]).is_sole_voter(1)


def test_membership_history_handles_truncation_and_compaction() -> None:
    one, two, three = Membership.of([1]), Membership.of([1, 2]), Membership.of([1, 2, 3])
    history = MembershipHistory(5, one, level_max=1)
    history.append(8, two)
    history.append(9, three)
    assert [history.at(index) for index in (1, 5, 7, 8, 9, 99)] == [
        one,
        one,
        one,
        two,
        three,
        three,
    ]
    history.truncate_from(9)
    assert history.current == two
    history.truncate_from(1)
    assert history.current == one
    history.append(8, two)
    history.compact(7)
    assert history.at(7) == one
    history.compact(8)
    assert history.at(8) == history.current == two


def test_initial_membership_keeps_member_details() -> None:
    members = [Member(2, b"b", "host:2", "west", 3), Member(1, b"a", "host:1")]
    membership = Membership.initial(members)
    assert membership.voters == {1, 2}
    assert membership.members == (members[1], members[0])
    assert Membership.decode(membership.encode()) == membership


def test_feature_level_round_trips_through_encoding() -> None:
    raised = Membership.of([1, 2], [4], level=2)
    assert Membership.decode(raised.encode()) == raised
    first = Membership.of([1, 2], [4])
    assert first.level == 1
    assert first.encode() == (
        b'{"version":1,"voters":[1,2],"learners":[4],"outgoing":[],"next_id":5,"members":[],"level":1}'
    )


def test_client_address_round_trips_through_the_membership_encoding() -> None:
    member = Member(
        1, b"a", "host:2888", client_address="host:2181", is_client_address_assigned=True, moves=2
    )
    membership = Membership.initial([member])
    assert membership.members == (member,)
    assert Membership.decode(membership.encode()) == membership


def test_newer_membership_encoding_version_is_rejected() -> None:
    later = Membership.of([1], level=2).encode().replace(b'"version":1', b'"version":2')
    with pytest.raises(MembershipTooNew, match="start the version of RaftKeeper that wrote it"):
        Membership.decode(later)


def test_history_rejects_unsupported_feature_level() -> None:
    low, high = Membership.of([1], level=2), Membership.of([1], level=3)
    with pytest.raises(MembershipTooNew, match="uses feature level 3"):
        MembershipHistory(5, high, level_max=2)
    history = MembershipHistory(5, low, level_max=2)
    with pytest.raises(MembershipTooNew, match="this member supports up to 2"):
        history.append(6, high)
    assert (history.current, history.current_index) == (low, 5)
