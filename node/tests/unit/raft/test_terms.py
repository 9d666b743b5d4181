"""Tests of how a member handles messages with a stale or future term, or with the wrong sender or receiver."""

import pytest
from tests.unit.raft.ensemble import core_of, ensemble

from harness.scenarios.scenario_runner import is_empty
from raftkeeper.raft import (
    Append,
    AppendReply,
    Heartbeat,
    HeartbeatReply,
    InvalidMessage,
    PreVoteReply,
    ReadReply,
    ReadRequest,
    SnapshotOffer,
    VoteReply,
    VoteRequest,
)
from raftkeeper.raft.elections import TERMS_AHEAD_MAX


@pytest.mark.parametrize("kind", [Heartbeat, VoteRequest, PreVoteReply])
def test_message_with_a_term_too_far_ahead_is_rejected(kind: type) -> None:
    core = core_of(ensemble(), 2)
    more = {Heartbeat: (0, 1), VoteRequest: (9, 9, True), PreVoteReply: (False,)}[kind]
    with pytest.raises(
        InvalidMessage,
        match="the peer's term 9223372036854775807 is too far ahead of the local term 2",
    ):
        core.step(kind(1, 2, (1 << 63) - 1, *more))
    assert core.ready().hard_state is None
    core.step(kind(1, 2, 2 + TERMS_AHEAD_MAX, *more))
    assert core.term == 2 + TERMS_AHEAD_MAX


def test_message_for_another_member_is_ignored() -> None:
    core = core_of(ensemble(), 2)
    core.step(Heartbeat(1, 3, 9, 0, 1))
    assert core.term == 2
    assert is_empty(core.ready())


def test_follower_ignores_messages_meant_for_a_leader_or_candidate() -> None:
    core = core_of(ensemble(), 2)
    core.step(AppendReply(3, 2, 2, 1, True, 2, 0, 1))
    core.step(HeartbeatReply(3, 2, 2, 1))
    core.step(ReadRequest(3, 2, 2, 5))
    core.step(ReadReply(1, 2, 2, 77, 2))
    core.step(VoteReply(3, 2, 2, True))
    core.step(VoteReply(3, 2, 1, True))
    assert is_empty(core.ready())


def test_replies_from_non_members_are_ignored() -> None:
    core = core_of(ensemble(), 1)
    core.step(AppendReply(9, 1, 2, 1, True, 2, 0, 1))
    core.step(HeartbeatReply(9, 1, 2, 1))
    assert {view.member for view in core.followers()} == {2, 3}


def test_stale_leader_is_told_the_current_term() -> None:
    core = core_of(ensemble(), 2)
    for message in (
        Append(3, 2, 1, 1, 1, (), 0, 1),
        Heartbeat(3, 2, 1, 0, 1),
        SnapshotOffer(3, 2, 1, 5),
    ):
        core.step(message)
        assert core.ready().messages == (HeartbeatReply(2, 3, 2, 0),)
