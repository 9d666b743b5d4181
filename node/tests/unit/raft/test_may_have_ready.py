"""Tests that the core sets `may_have_ready` when it has work for the driver.

If the core fails to set the flag, the work is delayed until the next tick. `check_core` also verifies this as an
invariant.
"""

from tests.unit.raft.ensemble import core_of, ensemble

from raftkeeper.raft import Append, AppendReply, CommitOffer, Heartbeat, RaftCore, Ready, TimeoutNow


def leader(**limits: int) -> RaftCore:
    """Return the leader of three members, with its whole log committed and applied."""
    core = core_of(ensemble(**limits), 1)
    assert not core.may_have_ready
    assert core.applied_index == core.last_index
    return core


def acknowledge(core: RaftCore, follower: int, index: int, sequence: int = 0) -> None:
    """Deliver a follower's acknowledgement of all entries up to `index`."""
    core.step(AppendReply(follower, 1, core.term, index - 1, True, index, 0, sequence))


def take(core: RaftCore) -> Ready:
    """Assert that `may_have_ready` is set, and take the next `Ready`."""
    assert core.may_have_ready
    ready = core.ready()
    assert not core.may_have_ready
    return ready


def test_ack_of_a_committed_entry_produces_no_ready() -> None:
    core = leader()
    index = core.propose(b"a", in_stream=True)
    core.persisted(take(core).number)
    assert not core.may_have_ready
    acknowledge(core, 2, index)
    assert [entry.payload for entry in take(core).committed] == [b"a"]
    acknowledge(core, 3, index)
    assert not core.may_have_ready


def test_persisting_an_already_committed_entry_produces_a_ready() -> None:
    core = leader()
    index = core.propose(b"a", in_stream=True)
    number = take(core).number
    acknowledge(core, 2, index)
    acknowledge(core, 3, index)
    assert take(core).committed == ()
    core.persisted(number)
    assert [entry.payload for entry in take(core).committed] == [b"a"]


def test_ack_that_frees_the_inflight_window_produces_a_ready() -> None:
    core = leader(window_count=1)
    first = core.propose(b"a", in_stream=True)
    take(core)
    core.propose(b"b", in_stream=True)
    assert not take(core).messages
    acknowledge(core, 3, first)
    (message,) = take(core).messages
    assert isinstance(message, Append)
    assert [entry.payload for entry in message.entries] == [b"b"]


def test_persisting_an_awaited_entry_produces_a_commit_offer() -> None:
    core = leader()
    index = core.propose(b"a", [3], in_stream=True)
    core.persisted(take(core).number)
    assert take(core).messages == (CommitOffer(1, 3, core.term, index),)
    acknowledge(core, 2, index)
    assert not take(core).messages
    acknowledge(core, 3, index)
    assert not core.may_have_ready


def test_commit_offer_produces_a_ready_only_if_it_commits_an_entry() -> None:
    core = core_of(ensemble(), 2)
    core.step(CommitOffer(1, 2, core.term, core.last_index + 1))
    assert not core.may_have_ready


def test_commit_offer_from_a_later_term_produces_a_ready() -> None:
    core = core_of(ensemble(), 2)
    core.step(CommitOffer(3, 2, core.term + 1, core.last_index + 1))
    assert take(core).hard_state is not None


def test_heartbeat_acknowledgement_confirms_a_read_index_request() -> None:
    core = leader()
    core.read_index(7)
    (heartbeat, _) = take(core).messages
    assert isinstance(heartbeat, Heartbeat)
    acknowledge(core, 2, core.last_index, heartbeat.sequence)
    assert [grant.token for grant in take(core).reads] == [7]


def test_timeout_now_is_sent_once_the_transferee_catches_up() -> None:
    core = leader()
    index = core.propose(b"a", in_stream=True)
    take(core)
    core.transfer(2)
    assert not take(core).messages
    acknowledge(core, 2, index)
    assert take(core).messages == (TimeoutNow(1, 2, core.term),)


def test_rejected_append_triggers_probe() -> None:
    core = leader()
    index = core.propose(b"a", in_stream=True)
    take(core)
    core.step(AppendReply(2, 1, core.term, index, False, index - 1, core.term, 0))
    (message,) = take(core).messages
    assert isinstance(message, Append)
    assert message.prev_index == index - 1
