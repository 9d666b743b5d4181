"""Tests of linearizable reads on followers."""

from tests.unit.raft.ensemble import core_of, ensemble

from harness.scenarios.scenario_runner import is_empty
from raftkeeper.raft import (
    AppendReply,
    HardState,
    Heartbeat,
    HeartbeatReply,
    InitialState,
    Membership,
    PreVoteReply,
    RaftConfig,
    RaftCore,
    ReadReply,
    ReadRequest,
    VoteReply,
)
from raftkeeper.raft.reads import WAITING_READS_MAX


def test_pending_read_index_requests_are_bounded() -> None:
    core = core_of(ensemble(), 1)
    assert core.leader is not None
    for context in range(WAITING_READS_MAX + 1):
        core.step(ReadRequest(3, 1, 2, context))
    assert len(core.leader.reads.waiting) == WAITING_READS_MAX
    core.ready()
    repeated = ReadRequest(3, 1, 2, WAITING_READS_MAX)
    core.step(repeated)
    assert core.leader.reads.waiting == [repeated]


def test_only_voters_are_asked_to_confirm_a_read() -> None:
    core = core_of(ensemble("nodes 3 learners=4"), 1)
    core.read_index(7)
    assert [message.to for message in core.ready().messages] == [2, 3]
    for _ in range(core.config.heartbeat_ticks):
        core.tick()
    assert [message.to for message in core.ready().messages] == [2, 3, 4]


def test_heartbeats_confirm_no_read_until_the_leader_has_committed_in_its_term() -> None:
    """Entries 51 to 60 may have been committed by an earlier leader."""
    voters = Membership.of([1, 2, 3])
    found = InitialState(HardState(3, 0), 50, 3, voters, term_starts=((51, 3),), last_index=60)
    core = RaftCore(RaftConfig(1, nonce=0), found)
    core.campaign()
    core.step(PreVoteReply(2, 1, 4, True))
    core.persisted(core.ready().number)
    core.step(VoteReply(2, 1, 4, True))
    core.read_index(7)
    for _ in range(core.config.heartbeat_ticks):
        core.tick()
    heartbeats = [one for one in core.ready().messages if isinstance(one, Heartbeat)]
    core.step(HeartbeatReply(2, 1, 4, heartbeats[-1].sequence))
    assert core.ready().reads == ()


def test_follower_reads_share_one_read_index_request() -> None:
    scenario = ensemble(heartbeat_ticks=2)
    core = core_of(scenario, 3)
    core.read_index(7)
    core.read_index(8)
    request = ReadRequest(3, 1, 2, 1)
    assert core.ready().messages == (request,)
    core.tick()
    assert is_empty(core.ready())
    core.tick()
    assert core.ready().messages == (request,)
    core.step(ReadReply(1, 3, 2, 1, 2))
    assert [grant.token for grant in core.ready().reads] == [7, 8]
    core.step(ReadReply(1, 3, 2, 1, 2))
    assert core.ready().reads == ()


def test_read_index_reply_from_before_a_restart_is_ignored() -> None:
    node = ensemble().nodes[3]
    contexts = []
    for nonce in (1000, 2000):
        node.limits = {"nonce": nonce}
        node.start()
        node.alive.step(Heartbeat(1, 3, 2, 2, 1))
        node.alive.read_index(7)
        messages = node.alive.ready().messages
        contexts += [m.context for m in messages if isinstance(m, ReadRequest)]
    node.alive.step(ReadReply(1, 3, 2, contexts[0], 2))
    assert not node.alive.ready().reads
    node.alive.step(ReadReply(1, 3, 2, contexts[1], 2))
    assert [grant.token for grant in node.alive.ready().reads] == [7]


def test_forwarded_read_fails_when_the_leader_changes() -> None:
    core = core_of(ensemble(), 2)
    core.read_index(7)
    core.ready()
    core.step(Heartbeat(3, 2, 3, 0, 1))
    assert core.ready().reads_failed == (7,)


def test_forwarded_read_fails_if_the_leader_never_responds() -> None:
    core = core_of(ensemble(), 2)
    core.read_index(7)
    core.ready()
    for _ in range(2 * core.config.election_ticks):
        core.step(Heartbeat(1, 2, 2, 2, 0))
        core.tick()
    assert core.ready().reads_failed == (7,)


def test_deposed_leader_fails_only_its_own_reads() -> None:
    core = core_of(ensemble(), 1)
    core.read_index(7)
    core.confirm_leadership(8)
    core.step(ReadRequest(2, 1, 2, 9))
    core.step(Heartbeat(3, 1, 3, 0, 1))
    assert core.ready().reads_failed == (7, 8)


def test_read_at_an_offered_index_is_granted_only_once_that_index_is_committed() -> None:
    scenario = ensemble()
    for line in ("forward 1 2 a", "forward 1 2 b", "persist 1", "read 1 7"):
        scenario.do(line)
    core = core_of(scenario, 1)
    core.step(HeartbeatReply(3, 1, 2, 2))
    for index, granted in ((3, []), (4, [7])):
        core.step(AppendReply(3, 1, 2, 2, True, index, 0, 1))
        assert [read.token for read in core.ready().reads] == granted
