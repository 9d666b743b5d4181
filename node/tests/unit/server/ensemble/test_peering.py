"""Tests of how role, link and membership changes affect batch forwarding, proposals and peer connections."""

from types import SimpleNamespace
from typing import Any

import pytest
from tests.unit.server.ensemble.fakes import (
    BatchEngine,
    FakeCore,
    FakeLogWriter,
    ManualLoop,
    RecordingLinks,
)

from harness.memory_nodes import FakeClock
from raftkeeper.protocol.member_reports import UNLINKED
from raftkeeper.raft import (
    NO_MEMBER,
    Append,
    Entry,
    Heartbeat,
    InvalidMessage,
    Membership,
    Message,
    RecordAddresses,
)
from raftkeeper.raft.membership_change import decide_change
from raftkeeper.raft.messages import SnapshotFetch
from raftkeeper.server.basics import limits
from raftkeeper.server.driver.peer_message_handler import PeerMessageHandler
from raftkeeper.server.ensemble.peering import Peering
from raftkeeper.server.ensemble.voter_links import encode_members
from raftkeeper.server.interfaces import WANTS_WHOLE_BATCH, Eligibility, ForwardedBatch
from raftkeeper.server.settings.ensemble_settings import EnsembleSettings
from raftkeeper.server.write_path.driver_metrics import DriverMetrics
from raftkeeper.server.write_path.entry_interval import ENTRIES_UNPACED


class Fixture:
    """The peering logic of member 1 in a three-member ensemble, with fake dependencies."""

    def __init__(self, voters: tuple[int, ...] = (1, 2, 3), core: FakeCore | None = None) -> None:
        self.engine = BatchEngine()
        self.core = core or FakeCore(voters=voters)
        self.links = RecordingLinks()
        self.writer = FakeLogWriter()
        self.clock = FakeClock()
        self.clock.us = 1_000_000
        self.loop = ManualLoop()
        self.readys = 0
        self.metrics = DriverMetrics()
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
            metrics=self.metrics,
            record_bytes_max=200,
        )
        self.peering.start()
        self.peering.allow_own_batches(allowed=True)

    def change(self, membership: Membership) -> None:
        """Append a membership entry."""
        self.core.change(membership)
        self._follow()

    def truncate_change(self) -> None:
        """Undo the last membership change, as if its log entry had been truncated."""
        self.core.truncate_change()
        self._follow()

    def receive(self, message: Message) -> None:
        """Deliver a message from a peer."""
        driver: Any = SimpleNamespace(
            runner=SimpleNamespace(stopped=False),
            core=self.core,
            writer=self.writer,
            links=self.links,
            non_voter_memory=SimpleNamespace(refused=()),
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

    def propose(self, *payloads: bytes) -> bool:
        """Queue payloads and run the batcher, as the driver does at the end of a loop iteration."""
        self.engine.gathered.extend(payloads)
        return self.peering.batcher.propose()


@pytest.fixture
def fixture() -> Fixture:
    return Fixture()


def test_follower_forwards_batches_with_current_term(fixture: Fixture) -> None:
    fixture.core.follow(2, term=5)
    fixture.peering.sync_role()
    assert fixture.propose(b"a")
    assert fixture.links.batches == [(2, ForwardedBatch(5, 1, b"a"))]
    assert fixture.core.proposed == []


def test_pending_batches_are_resent_to_new_leader_in_order(fixture: Fixture) -> None:
    fixture.core.follow(2, term=5)
    fixture.peering.sync_role()
    fixture.propose(b"a")
    fixture.propose(b"b")
    fixture.links.batches.clear()
    fixture.core.follow(NO_MEMBER, term=6)
    fixture.peering.sync_role()
    assert fixture.links.batches == []
    fixture.core.follow(3, term=6)
    fixture.peering.sync_role()
    assert fixture.links.batches == [
        (3, ForwardedBatch(6, 1, b"a")),
        (3, ForwardedBatch(6, 2, b"b")),
    ]


def test_new_batches_wait_until_pending_ones_are_resent(fixture: Fixture) -> None:
    fixture.core.follow(2, term=5)
    fixture.peering.sync_role()
    fixture.propose(b"a")
    fixture.core.follow(3, term=6)
    assert not fixture.propose(b"b")
    fixture.peering.sync_role()
    assert fixture.propose()
    assert fixture.links.batches[1:] == [
        (3, ForwardedBatch(6, 1, b"a")),
        (3, ForwardedBatch(6, 2, b"b")),
    ]


def test_pending_batches_are_resent_to_same_leader_in_new_term(fixture: Fixture) -> None:
    fixture.core.follow(2, term=5)
    fixture.peering.sync_role()
    fixture.propose(b"a")
    fixture.core.follow(2, term=6)
    fixture.peering.sync_role()
    assert fixture.links.batches == [
        (2, ForwardedBatch(5, 1, b"a")),
        (2, ForwardedBatch(6, 1, b"a")),
    ]


def test_pending_batches_are_resent_on_new_link_to_leader(fixture: Fixture) -> None:
    fixture.core.follow(2, term=5)
    fixture.peering.sync_role()
    fixture.propose(b"a")
    fixture.peering.link_up(3)
    assert len(fixture.links.batches) == 1
    fixture.peering.link_up(2)
    assert fixture.links.batches[1:] == [(2, ForwardedBatch(5, 1, b"a"))]


def test_leader_combines_all_batches_in_one_entry(fixture: Fixture) -> None:
    fixture.core.lead(term=6)
    fixture.peering.sync_role()
    assert fixture.peering.on_batch(2, ForwardedBatch(6, 1, b"two"))
    assert fixture.peering.on_batch(3, ForwardedBatch(6, 4, b"three"))
    assert fixture.propose(b"own")
    assert fixture.core.proposed == [b"two+three+own"]


def test_batch_from_another_term_is_dropped(fixture: Fixture) -> None:
    """The sender will resend the batch in the new term. Accepting the old copy could reorder batches."""
    fixture.core.lead(term=6)
    fixture.peering.sync_role()
    assert not fixture.peering.on_batch(2, ForwardedBatch(5, 1, b"late"))
    fixture.core.follow(3, term=7)
    fixture.peering.sync_role()
    assert not fixture.peering.on_batch(2, ForwardedBatch(7, 1, b"lost"))
    assert not fixture.engine.queued


def test_engine_is_notified_of_leadership_changes(fixture: Fixture) -> None:
    fixture.core.lead(term=6)
    fixture.peering.sync_role()
    fixture.peering.on_batch(2, ForwardedBatch(6, 1, b"two"))
    fixture.core.follow(3, term=7)
    fixture.peering.sync_role()
    assert fixture.engine.led == [False, True, False]


def test_malformed_batch_drops_only_its_senders_link(fixture: Fixture) -> None:
    fixture.core.lead(term=6)
    fixture.peering.sync_role()
    fixture.peering.on_batch(2, ForwardedBatch(6, 1, b"good"))
    fixture.peering.on_batch(3, ForwardedBatch(6, 1, b"malformed"))
    assert fixture.propose()
    assert fixture.core.proposed == [b"good"]
    assert fixture.links.dropped == [3]


def test_queued_batches_are_discarded_on_link_change(fixture: Fixture) -> None:
    fixture.core.lead(term=6)
    fixture.peering.sync_role()
    for member in (2, 3):
        fixture.peering.on_batch(member, ForwardedBatch(6, 1, b"one"))
    fixture.peering.link_lost(2, reset=False)
    assert fixture.engine.queued == [(3, b"one")]
    fixture.peering.link_up(3)
    assert fixture.engine.queued == []


def test_leader_proposes_one_entry_per_interval(fixture: Fixture) -> None:
    fixture.core.lead(term=6)
    fixture.peering.sync_role()
    interval_us = 1_200
    fixture.peering.entry_interval.us = interval_us
    assert fixture.propose(b"a")
    fixture.clock.us += interval_us - 1
    assert not fixture.propose(b"b")
    fixture.clock.us += 1
    assert fixture.propose()


def test_leader_keeps_proposing_throughout_a_long_round_trip(fixture: Fixture) -> None:
    fixture.core.lead(term=6)
    fixture.peering.sync_role()
    fixture.peering.entry_interval.us = limits.ENTRY_INTERVAL_US_MAX
    for _ in range(500_000 // limits.ENTRY_INTERVAL_US_MAX):
        assert fixture.propose(b"a")
        fixture.clock.us += limits.ENTRY_INTERVAL_US_MAX
    fixture.core.last_index = fixture.core.commit_index + limits.ENTRIES_IN_FLIGHT_MAX
    assert not fixture.propose(b"b")


def test_burst_is_paced_before_its_first_entry_has_committed(fixture: Fixture) -> None:
    fixture.core.lead(term=6)
    fixture.peering.sync_role()
    fixture.core.commit_index = fixture.core.last_index
    for _ in range(ENTRIES_UNPACED):
        assert fixture.propose(b"a")
    assert not fixture.propose(b"b")
    fixture.core.commit_index += 1
    assert fixture.propose()
    assert not fixture.propose(b"c")
    fixture.clock.us += limits.ENTRY_INTERVAL_US_MAX
    assert fixture.propose()


@pytest.mark.parametrize("depth", [1, 4])
def test_single_member_has_as_many_entries_in_flight_as_its_disk_takes(depth: int) -> None:
    fixture = Fixture(voters=(1,))
    fixture.writer.depth = depth
    fixture.core.lead(term=6)
    fixture.peering.sync_role()
    assert [fixture.propose(b"a") for _ in range(depth + 1)] == [True] * depth + [False]


def test_delayed_entry_schedules_one_timer(fixture: Fixture) -> None:
    fixture.core.lead(term=6)
    fixture.peering.sync_role()
    fixture.peering.entry_interval.us = 2_000
    assert fixture.propose(b"a")
    fixture.loop.delays.clear()
    assert not fixture.propose(b"b")
    assert not fixture.propose()
    assert fixture.loop.delays == [0.002]
    fixture.clock.us += 2_000
    fixture.loop.run()
    assert fixture.readys == 1
    assert fixture.propose()


def test_leader_proposes_early_after_a_commit_if_expected_writes_arrived(
    fixture: Fixture,
) -> None:
    fixture.core.lead(term=6)
    fixture.peering.sync_role()
    fixture.peering.entry_interval.us = 2_000
    fixture.engine.extra_work = WANTS_WHOLE_BATCH
    assert fixture.propose(b"a")
    assert not fixture.propose(b"b")
    fixture.engine.extra_work = 0
    fixture.core.commit_index = fixture.core.last_index
    assert not fixture.propose()
    fixture.engine.extra_work = WANTS_WHOLE_BATCH
    assert fixture.propose()


def test_follower_forwards_immediately_until_many_batches_are_in_flight(fixture: Fixture) -> None:
    fixture.core.follow(2, 6)
    fixture.peering.sync_role()
    for _ in range(limits.FORWARDED_BATCHES_UNPACED):
        assert fixture.propose(b"a")
    assert not fixture.propose(b"b")
    fixture.clock.us += limits.FORWARD_INTERVAL_US
    assert fixture.propose()
    assert not fixture.propose(b"c")
    fixture.engine.unsettled.clear()
    assert fixture.propose()


def test_commit_notices_are_deferred_under_continuous_writes(fixture: Fixture) -> None:
    fixture.core.lead(term=6)
    fixture.peering.sync_role()
    fixture.peering.on_batch(2, ForwardedBatch(6, 1, b"a"))
    assert fixture.propose(b"b")
    assert (fixture.core.awaited_by, fixture.core.holds_notices) == ([[2]], False)
    fixture.clock.us += limits.STREAM_GAP_US
    assert fixture.propose(b"c")
    assert fixture.core.holds_notices
    assert fixture.loop.delays == [limits.COMMIT_NOTICE_WAIT_US / 1e6]
    fixture.clock.us += limits.COMMIT_NOTICE_WAIT_US
    assert fixture.propose(b"d")
    timer, _ = fixture.loop.soon.popleft()
    timer()
    assert fixture.core.holds_notices, "the stream is still active"
    fixture.clock.us += limits.COMMIT_NOTICE_WAIT_US
    fixture.loop.run()
    assert (fixture.core.holds_notices, fixture.readys) == (False, 1)


def test_leader_does_not_propose_during_a_leadership_transfer(fixture: Fixture) -> None:
    fixture.core.lead(term=6)
    fixture.peering.sync_role()
    fixture.core.may_propose = False
    assert not fixture.propose(b"a")
    assert list(fixture.engine.gathered) == [b"a"]


def test_nothing_is_forwarded_without_leader(fixture: Fixture) -> None:
    fixture.peering.sync_role()
    assert not fixture.propose(b"a")
    assert fixture.links.batches == []


def test_member_is_leaderless_only_after_election_timeout(fixture: Fixture) -> None:
    fixture.peering.sync_role()
    for _ in range(9):
        fixture.peering.tick()
    states = [fixture.peering.leaderless]
    for _ in range(20):
        fixture.peering.tick()
    states.append(fixture.peering.leaderless)
    fixture.core.follow(2, term=3)
    fixture.peering.sync_role()
    assert [*states, fixture.peering.leaderless] == [False, True, False]


def test_follower_reports_its_leadership_eligibility_to_the_leader(fixture: Fixture) -> None:
    fixture.core.follow(2, term=3)
    for waited_us in (0, 1, limits.REPEAT_REPORTS_US):
        fixture.clock.us += waited_us
        fixture.peering.send_eligibility("it is being drained")
    fixture.links.up = {3}
    fixture.peering.send_eligibility("")
    fixture.links.up = {2, 3}
    fixture.peering.send_eligibility("")
    fixture.links.up = {2}
    fixture.peering.send_eligibility("")
    fixture.core.lead(term=4)
    fixture.peering.send_eligibility("no space")
    assert fixture.links.eligibility == [
        *[(2, 3, "it is being drained", b"", "", b"")] * 2,
        (2, 3, "", b"", "", b""),
        (2, 3, UNLINKED, encode_members([3]), "", b""),
    ]


def test_eligibility_report_of_another_term_is_ignored(fixture: Fixture) -> None:
    fixture.core.lead(term=4)
    fixture.peering.on_eligibility(2, Eligibility(4, "no space"))
    fixture.peering.on_eligibility(2, Eligibility(3, ""))
    assert fixture.core.ineligible == {2: "no space"}


def test_member_with_a_full_disk_drops_appends(fixture: Fixture) -> None:
    """Appends must be dropped because the log writer's queue would otherwise grow without bound."""
    fixture.writer.full = "no space"
    append: Any = Append(2, 1, 3, 10, 1, (Entry(11, 3, 2, b""),), 10, 0)
    heartbeat = Heartbeat(2, 1, 3, 10, 1)
    fixture.receive(append)
    fixture.receive(heartbeat)
    fixture.writer.full = ""
    fixture.receive(append)
    assert fixture.core.stepped == [heartbeat, append]


def test_member_that_waits_for_space_drops_appends_once_its_log_has_no_room(
    fixture: Fixture,
) -> None:
    fixture.writer.expects_space = True
    append: Any = Append(2, 1, 3, 10, 1, (Entry(11, 3, 2, b""),), 10, 0)
    fixture.receive(append)
    fixture.writer.available_bytes = 0
    fixture.receive(append)
    assert fixture.core.stepped == [append]


def test_transport_learns_of_a_move_as_soon_as_it_is_appended(fixture: Fixture) -> None:
    assert fixture.links.is_membership_committed
    fixture.change(decide_change(fixture.core.membership, RecordAddresses(peer=((3, "new:1"),))))
    assert not fixture.links.is_membership_committed


def test_only_a_connection_reset_marks_the_leader_unreachable(fixture: Fixture) -> None:
    fixture.peering.link_lost(2, reset=False)
    assert fixture.core.unreachable == []
    fixture.peering.link_lost(2, reset=True)
    assert fixture.core.unreachable == [2]


def test_sole_member_keeps_one_entry_in_flight() -> None:
    fixture = Fixture(voters=(1,))
    fixture.core.lead(term=2)
    fixture.peering.sync_role()
    assert fixture.propose(b"a")
    assert fixture.core.proposed == [b"a"]
    assert not fixture.propose(b"b")
    fixture.core.commit_index = fixture.core.last_index
    assert fixture.propose()
    assert fixture.core.proposed == [b"a", b"b"]
    assert fixture.engine.led == [True]


def test_sole_member_does_not_propose_while_raft_disallows_proposals() -> None:
    fixture = Fixture(voters=(1,))
    fixture.core.lead(term=2)
    fixture.peering.sync_role()
    fixture.core.may_propose = False
    assert not fixture.propose(b"a")
    assert list(fixture.engine.gathered) == [b"a"]


def test_peer_link_stays_open_until_removal_commits(fixture: Fixture) -> None:
    fixture.change(Membership.of(voters=[1, 2]))
    assert set(fixture.links.members) == {2, 3}
    fixture.clock.us += int(limits.DEPARTED_LINK_S * 1_000_000)
    fixture.peering.drop_removed_links()
    assert set(fixture.links.members) == {2, 3}
    fixture.core.commit_index = 11
    fixture.peering.drop_removed_links()
    assert set(fixture.links.members) == {2}


def test_link_stays_open_if_the_removal_entry_is_truncated(fixture: Fixture) -> None:
    fixture.change(Membership.of(voters=[1, 2]))
    fixture.truncate_change()
    fixture.core.commit_index = 11
    fixture.clock.us += int(limits.DEPARTED_LINK_S * 1_000_000)
    fixture.peering.drop_removed_links()
    assert set(fixture.links.members) == {2, 3}


def test_new_member_is_dialed_only_after_its_addition_commits(fixture: Fixture) -> None:
    """The peer handshake permanently stores the member ID on the new member's disk.

    The handshake must wait for the addition to commit. Until then, the ID could still be given to another member.
    """
    fixture.change(Membership.of(voters=[1, 2, 3], learners=[4]))
    fixture.peering.connect_new_members()
    assert set(fixture.links.members) == {2, 3}
    fixture.core.commit_index = fixture.core.config_index
    fixture.peering.connect_new_members()
    assert set(fixture.links.members) == {2, 3, 4}


def test_member_whose_addition_is_truncated_is_never_dialed(fixture: Fixture) -> None:
    fixture.change(Membership.of(voters=[1, 2, 3], learners=[4]))
    fixture.truncate_change()
    fixture.peering.connect_new_members()
    fixture.peering.drop_removed_links()
    assert set(fixture.links.members) == {2, 3}


def test_bootstrap_member_dials_once_its_first_entry_is_durable() -> None:
    """A member that crashes before its bootstrap entry is durable bootstraps a new ensemble on restart.

    Any peers that it had already contacted would be stranded in the first ensemble.
    """
    core = FakeCore()
    core.before = Membership.of(())
    core.config_index, core.persisted_index, core.commit_index = 1, 0, 0
    fixture = Fixture(core=core)
    assert fixture.links.members == {}
    core.persisted_index = 1
    fixture.peering.connect_new_members()
    assert set(fixture.links.members) == {2, 3}


def test_invalid_message_drops_link(fixture: Fixture, monkeypatch: pytest.MonkeyPatch) -> None:
    def reject(_message: object) -> None:
        raise InvalidMessage("the peer's term 9 is too far ahead of the local term 2")

    monkeypatch.setattr(fixture.core, "step", reject)
    fixture.receive(Heartbeat(2, 1, 9, 10, 1))
    assert fixture.links.dropped == [2]


@pytest.mark.parametrize(
    ("sender", "waited_s", "abandoned"), [(3, 1.0, 1), (3, 0.9, 0), (2, 60.0, 0)]
)
def test_snapshot_fetch_is_abandoned_only_if_a_former_leader_is_silent(
    fixture: Fixture, sender: int, waited_s: float, abandoned: int
) -> None:
    fixture.core.follow(2, term=3)
    fixture.core.follower.fetch = SnapshotFetch(sender, 20)
    fixture.links.up, fixture.links.waited_s = {2, 3}, waited_s
    fixture.peering.tick()
    assert fixture.core.failed_fetches == abandoned
