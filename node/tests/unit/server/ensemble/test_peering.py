"""Roles turn into who proposes and what goes out again; what arrives is taken in its own term only."""

from types import SimpleNamespace
from typing import Any

import pytest
from tests.unit.server.ensemble.stand_ins import (
    BatchEngine,
    HandLoop,
    RecordingLinks,
    StandInCore,
    StandInWriter,
)

from harness.memory_nodes import FakeClock
from raftkeeper.raft import (
    NO_MEMBER,
    Append,
    Entry,
    Heartbeat,
    InvalidMessage,
    Membership,
    Message,
)
from raftkeeper.server import limits
from raftkeeper.server.ensemble.peer_message_handler import PeerMessageHandler
from raftkeeper.server.ensemble.peering import Peering
from raftkeeper.server.ensemble.settings import EnsembleSettings
from raftkeeper.server.write_path.driver_metrics import DriverMetrics
from raftkeeper.server.write_path.interfaces import (
    WANTS_PROMPT_BATCH,
    WANTS_WHOLE_BATCH,
    ForwardedBatch,
)


class Bench:
    """Member 1 of three."""

    def __init__(
        self, voters: tuple[int, ...] = (1, 2, 3), core: StandInCore | None = None
    ) -> None:
        self.engine = BatchEngine()
        self.core = core or StandInCore(voters=voters)
        self.links = RecordingLinks()
        self.writer = StandInWriter()
        self.clock = FakeClock()
        self.clock.us = 1_000_000
        self.loop = HandLoop()
        self.readys = 0
        self.peering = Peering(
            engine=self.engine,  # type: ignore[arg-type]
            core=self.core,  # type: ignore[arg-type]
            writer=self.writer,  # type: ignore[arg-type]
            clock=self.clock,
            links=self.links,
            loop=self.loop,
            schedule=self._count_ready,
            randint=lambda low, high: high,
            settings=EnsembleSettings(election_ticks=10),
            metrics=DriverMetrics(),
            record_bytes_max=200,
        )
        self.peering.start()
        self.peering.allow_own_batches(allowed=True)

    def change(self, membership: Membership) -> None:
        """The log's last entry holds it from now on."""
        self.core.change(membership)
        self._follow()

    def take_back(self) -> None:
        """That entry is cut off."""
        self.core.take_back()
        self._follow()

    def hear(self, message: Message) -> None:
        """A link has brought it."""
        driver: Any = SimpleNamespace(
            runner=SimpleNamespace(stopped=False),
            core=self.core,
            writer=self.writer,
            links=self.links,
            advance=self._count_ready,
        )
        PeerMessageHandler(driver).on_message(message)

    def _count_ready(self) -> None:
        self.readys += 1

    def _follow(self) -> None:
        ready: Any = SimpleNamespace(
            membership=self.core.membership,
            reset_election_timeout=False,
            disk_reads=(),
            snapshot_fetch=None,
        )
        self.peering.on_ready(ready)

    def propose(self, *words: bytes) -> bool:
        """What the driver does at the end of a turn."""
        self.engine.gathered.extend(words)
        return self.peering.batcher.propose()


@pytest.fixture
def bench() -> Bench:
    return Bench()


def test_follower_sends_its_batches_with_the_leaders_term(bench: Bench) -> None:
    """The leader of another term must not take them."""
    bench.core.follow(2, term=5)
    bench.peering.follow_role()
    assert bench.propose(b"a")
    assert bench.links.batches == [(2, ForwardedBatch(5, 1, b"a"))]
    assert bench.core.proposed == []


def test_unsettled_batches_go_to_the_next_leader_in_order(bench: Bench) -> None:
    """All of them, because nobody knows what the old one still did."""
    bench.core.follow(2, term=5)
    bench.peering.follow_role()
    bench.propose(b"a")
    bench.propose(b"b")
    bench.links.batches.clear()
    bench.core.follow(NO_MEMBER, term=6)
    bench.peering.follow_role()
    assert bench.links.batches == []
    bench.core.follow(3, term=6)
    bench.peering.follow_role()
    assert bench.links.batches == [(3, ForwardedBatch(6, 1, b"a")), (3, ForwardedBatch(6, 2, b"b"))]


def test_new_leader_gets_no_batch_before_the_older_ones(bench: Bench) -> None:
    """The core may know it a moment before the batches are sent again."""
    bench.core.follow(2, term=5)
    bench.peering.follow_role()
    bench.propose(b"a")
    bench.core.follow(3, term=6)
    assert not bench.propose(b"b")
    bench.peering.follow_role()
    assert bench.propose()
    assert bench.links.batches[1:] == [
        (3, ForwardedBatch(6, 1, b"a")),
        (3, ForwardedBatch(6, 2, b"b")),
    ]


def test_same_leader_in_a_new_term_gets_them_again(bench: Bench) -> None:
    """It has dropped what it had not proposed."""
    bench.core.follow(2, term=5)
    bench.peering.follow_role()
    bench.propose(b"a")
    bench.core.follow(2, term=6)
    bench.peering.follow_role()
    assert bench.links.batches == [(2, ForwardedBatch(5, 1, b"a")), (2, ForwardedBatch(6, 1, b"a"))]


def test_new_link_to_the_leader_gets_them_again(bench: Bench) -> None:
    """What was under way on the old one may be lost."""
    bench.core.follow(2, term=5)
    bench.peering.follow_role()
    bench.propose(b"a")
    bench.peering.link_up(3)
    assert len(bench.links.batches) == 1
    bench.peering.link_up(2)
    assert bench.links.batches[1:] == [(2, ForwardedBatch(5, 1, b"a"))]


def test_leader_proposes_batches_of_all_in_one_entry(bench: Bench) -> None:
    """One fsync for the whole ensemble."""
    bench.core.lead(term=6)
    bench.peering.follow_role()
    assert bench.peering.on_batch(2, ForwardedBatch(6, 1, b"two"))
    assert bench.peering.on_batch(3, ForwardedBatch(6, 4, b"three"))
    assert bench.propose(b"own")
    assert bench.core.proposed == [b"two+three+own"]


def test_batch_of_another_term_is_dropped(bench: Bench) -> None:
    """Its node sends it again to whoever leads then; proposing it here could overtake others."""
    bench.core.lead(term=6)
    bench.peering.follow_role()
    assert not bench.peering.on_batch(2, ForwardedBatch(5, 1, b"late"))
    bench.core.follow(3, term=7)
    bench.peering.follow_role()
    assert not bench.peering.on_batch(2, ForwardedBatch(7, 1, b"lost"))
    assert not bench.engine.queued


def test_engine_hears_when_a_leadership_begins_and_ends(bench: Bench) -> None:
    """It forgets what has arrived then, and queues its own unsettled batches."""
    bench.core.lead(term=6)
    bench.peering.follow_role()
    bench.peering.on_batch(2, ForwardedBatch(6, 1, b"two"))
    bench.core.follow(3, term=7)
    bench.peering.follow_role()
    assert bench.engine.led == [False, True, False]


def test_refused_batch_costs_its_sender_the_link_and_nobody_else(bench: Bench) -> None:
    """The others' batches are proposed all the same."""
    bench.core.lead(term=6)
    bench.peering.follow_role()
    bench.peering.on_batch(2, ForwardedBatch(6, 1, b"good"))
    bench.peering.on_batch(3, ForwardedBatch(6, 1, b"malformed"))
    assert bench.propose()
    assert bench.core.proposed == [b"good"]
    assert bench.links.dropped == [3]


def test_batches_go_with_their_link(bench: Bench) -> None:
    """The next link brings everything again."""
    bench.core.lead(term=6)
    bench.peering.follow_role()
    for member in (2, 3):
        bench.peering.on_batch(member, ForwardedBatch(6, 1, b"one"))
    bench.peering.link_lost(2, reset=False)
    assert bench.engine.queued == [(3, b"one")]
    bench.peering.link_up(3)
    assert bench.engine.queued == []


def test_batches_grow_while_two_are_under_way(bench: Bench) -> None:
    """Until the wait is long enough to be for round trips."""
    bench.core.lead(term=6)
    bench.peering.follow_role()
    for word in (b"a", b"b"):
        assert bench.propose(word)
    assert not bench.propose(b"c")
    bench.clock.us += limits.THINKERS_SPACING_US
    assert bench.propose()
    bench.core.last_index = bench.core.commit_index + limits.BATCHES_UNDER_WAY_MAX
    bench.clock.us += limits.THINKERS_SPACING_US
    assert not bench.propose(b"d")


def test_batch_that_waits_has_one_timer(bench: Bench) -> None:
    """A prompt client that does not come back is awaited for a moment only."""
    bench.core.lead(term=6)
    bench.peering.follow_role()
    assert bench.propose(b"a")
    bench.core.commit_index = bench.core.last_index
    bench.engine.prompt_bits = WANTS_PROMPT_BATCH
    assert not bench.propose(b"b")
    assert not bench.propose()
    assert bench.loop.delays == [limits.BATCH_SPACING_US / 1e6]
    bench.clock.us += limits.BATCH_SPACING_US
    bench.loop.run()
    assert bench.readys == 1
    assert bench.propose()


def test_leader_waits_for_its_own_clients_once_they_are_answered(bench: Bench) -> None:
    """Those who write while an entry is under way do not stand for them."""
    bench.core.lead(term=6)
    bench.peering.follow_role()
    bench.engine.prompt_bits = WANTS_PROMPT_BATCH | WANTS_WHOLE_BATCH
    assert bench.propose(b"a")
    assert not bench.propose(b"b")
    bench.engine.prompt_bits = WANTS_PROMPT_BATCH
    bench.core.commit_index = bench.core.last_index
    assert not bench.propose()
    bench.engine.prompt_bits |= WANTS_WHOLE_BATCH
    assert bench.propose()


def test_follower_waits_for_clients_who_ask_again_at_once(bench: Bench) -> None:
    """The leader is told that there are such clients."""
    bench.core.follow(2, 6)
    bench.peering.follow_role()
    assert bench.propose(b"first")
    bench.engine.unsettled.clear()
    bench.engine.prompt_bits = WANTS_PROMPT_BATCH
    assert not bench.propose(b"a")
    bench.engine.prompt_bits |= WANTS_WHOLE_BATCH
    assert bench.propose()
    assert bench.links.batches[1:] == [(2, ForwardedBatch(6, 2, b"a", is_prompt=True))]


def test_notices_of_commits_wait_in_a_stream_of_batches(bench: Bench) -> None:
    """Until a timer ends that. A lone batch makes nobody wait."""
    bench.core.lead(term=6)
    bench.peering.follow_role()
    bench.peering.on_batch(2, ForwardedBatch(6, 1, b"a"))
    assert bench.propose(b"b")
    assert (bench.core.awaited_by, bench.core.holds_notices) == ([[2]], False)
    bench.clock.us += limits.STREAM_GAP_US
    assert bench.propose(b"c")
    assert bench.core.holds_notices
    assert bench.loop.delays == [limits.COMMIT_NOTICE_WAIT_US / 1e6]
    bench.clock.us += limits.COMMIT_NOTICE_WAIT_US
    assert bench.propose(b"d")
    timer, _ = bench.loop.soon.popleft()
    timer()
    assert bench.core.holds_notices, "the stream goes on"
    bench.clock.us += limits.COMMIT_NOTICE_WAIT_US
    bench.loop.run()
    assert (bench.core.holds_notices, bench.readys) == (False, 1)


def test_leader_that_hands_over_proposes_nothing(bench: Bench) -> None:
    """What waits goes to the next one."""
    bench.core.lead(term=6)
    bench.peering.follow_role()
    bench.core.may_propose = False
    assert not bench.propose(b"a")
    assert list(bench.engine.gathered) == [b"a"]


def test_nothing_leaves_without_a_leader(bench: Bench) -> None:
    """It stays in the engine, which has its bounds."""
    bench.peering.follow_role()
    assert not bench.propose(b"a")
    assert bench.links.batches == []


def test_member_is_leaderless_after_an_election_timeout(bench: Bench) -> None:
    """A change of leaders that takes milliseconds closes nobody."""
    bench.peering.follow_role()
    for _ in range(9):
        bench.peering.tick()
    states = [bench.peering.leaderless]
    for _ in range(20):
        bench.peering.tick()
    states.append(bench.peering.leaderless)
    bench.core.follow(2, term=3)
    bench.peering.follow_role()
    assert [*states, bench.peering.leaderless] == [False, True, False]


def test_follower_tells_whether_it_should_lead(bench: Bench) -> None:
    """Again with each call: words get lost, and leaders change. A leader has nobody to tell."""
    bench.core.follow(2, term=3)
    bench.peering.send_eligibility("it is being drained")
    bench.links.up = {3}
    bench.peering.send_eligibility("")
    bench.links.up = {2}
    bench.peering.send_eligibility("")
    bench.core.lead(term=4)
    bench.peering.send_eligibility("no space")
    assert bench.links.eligibility == [(2, 3, "it is being drained"), (2, 3, "")]


def test_full_disk_takes_no_entries_but_hears_the_leader(bench: Bench) -> None:
    """Else the writer's queue would grow without bound."""
    bench.writer.full = "no space"
    append: Any = Append(2, 1, 3, 10, 1, (Entry(11, 3, 2, b""),), 10, 0)
    beat = Heartbeat(2, 1, 3, 10, 1)
    bench.hear(append)
    bench.hear(beat)
    bench.writer.full = ""
    bench.hear(append)
    assert bench.core.stepped == [beat, append]


def test_reset_link_is_told_to_the_core(bench: Bench) -> None:
    """A killed leader is replaced without waiting for a timeout; a silent link proves nothing."""
    bench.peering.link_lost(2, reset=False)
    assert bench.core.unreachable == []
    bench.peering.link_lost(2, reset=True)
    assert bench.core.unreachable == [2]


def test_sole_member_proposes_by_itself_when_it_may_serve() -> None:
    """With one entry under way: what comes meanwhile makes the next one fuller."""
    bench = Bench(voters=(1,))
    bench.core.lead(term=2)
    bench.peering.follow_role()
    assert bench.propose(b"a")
    assert bench.core.proposed == [b"a"]
    assert not bench.propose(b"b")
    bench.core.commit_index = bench.core.last_index
    assert bench.propose()
    assert bench.core.proposed == [b"a", b"b"]
    assert bench.engine.led == [True]


def test_sole_member_that_is_deposed_proposes_nothing() -> None:
    """A word of a newer term came in this very turn; to propose would be the end of the node."""
    bench = Bench(voters=(1,))
    bench.core.lead(term=2)
    bench.peering.follow_role()
    bench.core.may_propose = False
    assert not bench.propose(b"a")
    assert list(bench.engine.gathered) == [b"a"]


def test_link_to_a_removed_member_stays_until_that_is_committed_and_heard(bench: Bench) -> None:
    """A leader that removes itself leads on until the others have confirmed it."""
    bench.change(Membership.of(voters=[1, 2]))
    assert set(bench.links.members) == {2, 3}
    bench.clock.us += int(limits.DEPARTED_LINK_S * 1_000_000)
    bench.peering.drop_removed_links()
    assert set(bench.links.members) == {2, 3}
    bench.core.commit_index = 11
    bench.peering.drop_removed_links()
    assert set(bench.links.members) == {2}


def test_member_whose_removal_is_taken_back_stays(bench: Bench) -> None:
    """The entry that removed it was cut off."""
    bench.change(Membership.of(voters=[1, 2]))
    bench.take_back()
    bench.core.commit_index = 11
    bench.clock.us += int(limits.DEPARTED_LINK_S * 1_000_000)
    bench.peering.drop_removed_links()
    assert set(bench.links.members) == {2, 3}


def test_new_member_is_dialed_when_its_adding_is_committed(bench: Bench) -> None:
    """The first word binds its disk to the id, which the next leader may give to another disk."""
    bench.change(Membership.of(voters=[1, 2, 3], learners=[4]))
    bench.peering.connect_new_members()
    assert set(bench.links.members) == {2, 3}
    bench.core.commit_index = bench.core.config_index
    bench.peering.connect_new_members()
    assert set(bench.links.members) == {2, 3, 4}


def test_member_whose_adding_is_taken_back_is_never_dialed(bench: Bench) -> None:
    """Nor kept for a while, as one that was removed."""
    bench.change(Membership.of(voters=[1, 2, 3], learners=[4]))
    bench.take_back()
    bench.peering.connect_new_members()
    bench.peering.drop_removed_links()
    assert set(bench.links.members) == {2, 3}


def test_founder_speaks_when_its_first_entry_is_durable() -> None:
    """One that is stopped before bootstraps anew, and nobody may belong to what it has forgotten."""
    core = StandInCore()
    core.before = Membership.of(())
    core.config_index, core.persisted_index, core.commit_index = 1, 0, 0
    bench = Bench(core=core)
    assert bench.links.members == {}
    core.persisted_index = 1
    bench.peering.connect_new_members()
    assert set(bench.links.members) == {2, 3}


def test_who_says_what_cannot_be_is_not_heard_any_more(
    bench: Bench, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The node goes on; the link is made anew, and what is said there first is a handshake."""

    def refuse(_message: object) -> None:
        raise InvalidMessage("sent term 9, which is too far ahead of the local term 2")

    monkeypatch.setattr(bench.core, "step", refuse)
    bench.hear(Heartbeat(2, 1, 9, 10, 1))
    assert bench.links.dropped == [2]
