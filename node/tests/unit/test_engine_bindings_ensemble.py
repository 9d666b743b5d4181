"""Tests of the engine bindings that an ensemble uses: batches, barriers, session activity and digests."""

import struct

import pytest

from harness.engines import engine_with
from harness.frames import parse_responses, read_request_frame
from raftkeeper._engine import EngineError
from raftkeeper.protocol.wire import (
    CREATE,
    GET_DATA,
    NO_NODE,
    NOT_READ_ONLY,
    OK,
    PING,
    SYNC,
    connect_frame,
    create_body,
    request_frame,
    string,
)

WANTS_BATCH, WANTS_ACTIONS, WANTS_BARRIER, WANTS_WHOLE_BATCH = 1, 2, 4, 32
CLOSE, ABORT = 1, 2
TIMEOUT_MS = 10_000
NOW_MS = 1_700_000_000_000
TICK_US = 100_000
BYTES_MAX = 1 << 20


def create(xid: int, path: str) -> bytes:
    return request_frame(xid, CREATE, create_body(path, b""))


def outcomes(data: bytes) -> list[tuple[int, int]]:
    """Return the (xid, error) of each response."""
    return [(reply.xid, reply.error) for reply in parse_responses(data)]


class Member:
    """One engine in an ensemble, to which the test passes committed entries."""

    def __init__(
        self, member: int, *, leads: bool, linearizable: bool = False, read_only: bool = False
    ) -> None:
        self.engine = engine_with(
            origin=member, member=member, linearizable_reads=linearizable, read_only_mode=read_only
        )
        self.now_us = 0
        self.engine.set_leader(leads, 0)

    def apply(self, payload: bytes) -> dict[int, bytes]:
        self.engine.apply(self.engine.applied_index + 1, payload, self.now_us)
        return dict(self.engine.take_replies())

    def tick(self, count: int) -> None:
        for _ in range(count):
            self.now_us += TICK_US
            self.engine.tick(self.now_us)


class Ensemble:
    """A leader and a follower that apply the same entries."""

    def __init__(self, *, linearizable: bool = False, read_only: bool = False) -> None:
        self.leader = Member(1, leads=True)
        self.follower = Member(2, leads=False, linearizable=linearizable, read_only=read_only)
        self.commit(
            self.leader.engine.bootstrap_entry(
                cluster_id=bytes(16), secret=b"s" * 32, first_session=0x1000, now_ms=1
            )
        )

    def commit(self, payload: bytes | None) -> dict[int, bytes]:
        """Apply an entry on both members and return the responses for the follower's clients."""
        assert payload is not None
        assert self.leader.apply(payload) == {}
        return self.follower.apply(payload)

    def forward(self) -> dict[int, bytes]:
        """Commit the follower's oldest batch through the leader."""
        taken = self.follower.engine.next_batch(BYTES_MAX)
        assert taken is not None
        # Some tests drop a batch, and the leader would then reject the next batch as out of order. Simulate a
        # reconnect, which makes the leader forget which batch number it expects.
        self.leader.engine.discard_queued_batches(2)
        self.leader.engine.queue_batch(2, *taken)
        return self.commit(self.leader.engine.take_entry(NOW_MS))

    def client(self) -> int:
        conn = self.follower.engine.connect("127.0.0.1", 0)
        assert self.follower.engine.feed(conn, connect_frame(TIMEOUT_MS), 0) == b""
        assert len(self.forward()[conn]) == 41
        return conn


@pytest.fixture
def ensemble() -> Ensemble:
    return Ensemble()


def test_duplicate_forwarded_batch_is_applied_once(ensemble: Ensemble) -> None:
    conn = ensemble.client()
    engine = ensemble.follower.engine
    assert engine.pending_batch_count == 0
    engine.feed(conn, create(7, "/a"), 0)
    assert engine.pending_work == WANTS_BATCH | WANTS_WHOLE_BATCH
    taken = engine.next_batch(BYTES_MAX)
    assert taken is not None
    number, batch = taken
    assert (number, engine.pending_batches(), engine.next_batch(BYTES_MAX)) == (2, [taken], None)
    for sequence in (number, number + 1):
        ensemble.leader.engine.queue_batch(2, sequence, batch)
    written = ensemble.commit(ensemble.leader.engine.take_entry(NOW_MS))
    assert outcomes(written[conn]) == [(7, OK)]
    assert engine.pending_batch_count == 0
    assert engine.metrics()["batches_skipped"] == 1


def test_lost_forwarded_batch_disconnects_the_affected_clients(
    ensemble: Ensemble,
) -> None:
    conn = ensemble.client()
    engine = ensemble.follower.engine
    engine.feed(conn, create(1, "/lost"), 0)
    assert engine.next_batch(BYTES_MAX) is not None
    engine.feed(conn, create(2, "/behind"), 0)
    assert ensemble.forward() == {}
    [(closed, action, reason)] = engine.take_actions()
    assert (closed, action) == (conn, ABORT)
    assert "lost" in reason
    assert engine.pending_batches() == []


def test_malformed_peer_input_raises_value_error(ensemble: Ensemble) -> None:
    """Bad input from a peer must not stop the node.

    A ValueError only closes the peer's connection, whereas an EngineError is fatal.
    """
    with pytest.raises(ValueError, match="batch"):
        ensemble.leader.engine.queue_batch(2, 1, b"\x01\x02")
    with pytest.raises(ValueError, match="activity report"):
        ensemble.leader.engine.merge_touches(b"\x01", 0)
    assert ensemble.leader.engine.take_entry(NOW_MS) is None


def test_unknown_entry_format_error_suggests_fix(ensemble: Ensemble) -> None:
    with pytest.raises(EngineError, match=r"format 9.*run the RaftKeeper version"):
        ensemble.leader.engine.apply(2, b"\x09whatever", 0)


def test_sync_uses_a_read_barrier_instead_of_a_log_entry(ensemble: Ensemble) -> None:
    conn = ensemble.client()
    engine = ensemble.follower.engine
    assert engine.feed(conn, request_frame(1, SYNC, string("/a")), 0) == b""
    assert engine.pending_work == WANTS_BARRIER
    token = engine.take_barrier()
    assert token is not None
    assert (engine.pending_work, engine.take_barrier(), engine.next_batch(BYTES_MAX)) == (
        0,
        None,
        None,
    )
    engine.complete_barrier(token, engine.applied_index + 1)
    assert engine.pending_work == 0
    assert outcomes(ensemble.follower.apply(b"")[conn]) == [(1, OK)]


def test_linearizable_reads_use_barriers_but_pings_do_not() -> None:
    ensemble = Ensemble(linearizable=True)
    conn = ensemble.client()
    engine = ensemble.follower.engine
    assert outcomes(engine.feed(conn, request_frame(-2, PING), 0)) == [(-2, OK)]
    assert engine.feed(conn, read_request_frame(1, GET_DATA, "/a"), 0) == b""
    token = engine.take_barrier()
    assert token is not None
    engine.complete_barrier(token, engine.applied_index)
    assert engine.pending_work == WANTS_ACTIONS
    [(responded, data)] = engine.take_replies()
    assert (responded, outcomes(data)) == (conn, [(1, NO_NODE)])


def test_session_on_follower_expires_without_activity_reports(ensemble: Ensemble) -> None:
    conn = ensemble.client()
    leader, follower = ensemble.leader, ensemble.follower
    follower.engine.require_leases(True, follower.now_us)
    follower.engine.check_leases(follower.now_us, grace_us=5_000_000, tolerance_us=0, paused_us=0)
    for _ in range(3):
        leader.tick(50)
        follower.tick(50)
        follower.engine.feed(conn, request_frame(-2, PING), follower.now_us)
        touches = follower.engine.take_touches(follower.now_us)
        grant = leader.engine.merge_touches(touches, leader.now_us)
        assert follower.engine.renew_leases(grant, follower.now_us)
    assert not leader.engine.pending_work
    leader.tick(103)
    assert leader.engine.pending_work & WANTS_BATCH
    assert leader.engine.next_batch(BYTES_MAX) is None
    ensemble.commit(leader.engine.take_entry(NOW_MS))
    assert [action[:2] for action in follower.engine.take_actions()] == [(conn, CLOSE)]
    assert list(leader.engine.sessions()) == []


def test_digests_match_across_members_and_change_on_write(ensemble: Ensemble) -> None:
    conn = ensemble.client()
    before = ensemble.leader.engine.digest()
    assert before == ensemble.follower.engine.digest()
    assert before[:2] == (ensemble.leader.engine.applied_index, ensemble.leader.engine.last_zxid)
    ensemble.follower.engine.feed(conn, create(1, "/a"), 0)
    ensemble.forward()
    assert ensemble.leader.engine.digest()[2] != before[2]
    assert ensemble.leader.engine.digest() == ensemble.follower.engine.digest()


def test_read_only_mode_lasts_until_the_lease_is_renewed() -> None:
    ensemble = Ensemble(read_only=True)
    member, engine = ensemble.follower, ensemble.follower.engine
    member.tick(1)
    engine.require_leases(True, member.now_us)
    assert not engine.read_only
    member.tick(7)
    assert engine.read_only
    rejected = engine.connect("127.0.0.1", member.now_us)
    assert engine.feed(rejected, connect_frame(TIMEOUT_MS), member.now_us) == b""
    conn = engine.connect("127.0.0.1", member.now_us)
    response = engine.feed(conn, connect_frame(TIMEOUT_MS, read_only=True), member.now_us)
    assert struct.unpack(">iiiqi16s?", response)[6] is True
    written = engine.feed(
        conn, create(1, "/a") + request_frame(2, SYNC, string("/")), member.now_us
    )
    assert outcomes(written) == [(1, NOT_READ_ONLY), (2, NOT_READ_ONLY)]
    grant = ensemble.leader.engine.merge_touches(engine.take_touches(member.now_us), 0)
    engine.renew_leases(grant, member.now_us)
    engine.check_leases(member.now_us, grace_us=0, tolerance_us=0, paused_us=0)
    assert [action[:2] for action in engine.take_actions()] == [(rejected, CLOSE), (conn, CLOSE)]
    assert not engine.read_only


def test_drain_closes_connections_in_batches(ensemble: Ensemble) -> None:
    conns = [ensemble.client() for _ in range(3)]
    engine = ensemble.follower.engine
    assert [engine.drain(2), engine.drain(2)] == [1, 0]
    assert [action[:2] for action in engine.take_actions()] == [(conn, CLOSE) for conn in conns]
    late = engine.connect("127.0.0.1", 0)
    engine.feed(late, connect_frame(TIMEOUT_MS), 0)
    assert [action[:2] for action in engine.take_actions()] == [(late, CLOSE)]
    engine.undrain()
    ensemble.client()


def test_member_id_can_be_set_after_construction() -> None:
    ensemble = Ensemble()
    ensemble.follower.engine.set_member(5)
    ensemble.client()
    assert ensemble.follower.engine.pending_batches() == []
