"""Injected bugs in the driver or the engine, for simulations of full nodes.

The engine cannot be patched, so its bugs are emulated by altering its inputs and outputs.
"""

import struct

from harness.sim import releases
from harness.sim.entries import BATCH_ID, ENTRY_HEADER_BYTES, split_batches
from harness.sim.mutations.core import Replace, mutation
from harness.sim.observers import ObservedCore, ObservedEngine
from raftkeeper.raft import Membership, PreVoteRequest, RaftCore, Ready, leader
from raftkeeper.server.basics.feature_level import why_not_raise
from raftkeeper.server.driver.ticker import Ticker
from raftkeeper.server.ensemble.leases import Leases
from raftkeeper.server.ensemble.snapshot_installer import SnapshotInstaller
from raftkeeper.server.interfaces import Touches
from raftkeeper.server.peers.authentication import Role, Transcript
from raftkeeper.server.peers.codec import unpack
from raftkeeper.server.state.digests import Digests
from raftkeeper.server.write_path.barriers import Barriers
from raftkeeper.storage import DataDirectory

_FRAME = struct.Struct(">ii")
"""The start of a response frame: length and xid."""
_XID_EVENT = -1


@mutation("a leader treats a retransmitted batch as a new one", level="node")
def dedupe_table_dropped(replace: Replace) -> None:
    proposed: dict[tuple[int, int, int], int] = {}
    """The sequence number of the last batch that any leader has proposed, keyed by the sender of the batch."""

    def renumber(batch: bytes) -> bytes:
        member, run, origin, sequence = BATCH_ID.unpack_from(batch)
        if sequence == 0 or sequence > proposed.get((member, run, origin), 0):
            proposed[member, run, origin] = sequence
            return batch
        # This batch is a retransmission. Change the sender's `run` number in its header, so that the state machine
        # does not recognize it as a duplicate.
        return BATCH_ID.pack(member, run + 1, origin, 1) + batch[BATCH_ID.size :]

    def propose(
        self: ObservedEngine, now_ms: int, bytes_max: int
    ) -> tuple[bytes, list[int]] | None:
        entry = self._engine.next_entry(now_ms, bytes_max)
        if entry is None:
            return None
        payload, followers = entry
        return payload[:ENTRY_HEADER_BYTES] + b"".join(
            map(renumber, split_batches(payload))
        ), followers

    replace(ObservedEngine, "next_entry", propose)


@mutation("a node serves sync without a read barrier", level="node")
def stale_node_serves_sync(replace: Replace) -> None:
    def complete_immediately(self: Barriers, token: int, **options: bool) -> None:
        if token > 0:
            self._engine.complete_barrier(token, self._engine.applied_index)
        else:
            request(self, token, **options)

    request = Barriers._request
    replace(Barriers, "_request", complete_immediately)


@mutation("a full node sends votes and acknowledgements before they are durable", level="node")
def node_replies_before_fsync(replace: Replace) -> None:
    ready = ObservedCore.ready

    def premature(self: ObservedCore) -> Ready:
        taken = ready(self)
        taken.messages += taken.messages_after_persist
        taken.messages_after_persist = ()
        return taken

    replace(ObservedCore, "ready", premature)


@mutation("every node expires sessions as if it were the leader", level="node")
def followers_expire_sessions(replace: Replace) -> None:
    replace(ObservedEngine, "set_leader", lambda _self, _leading, _now_us: None)


@mutation("snapshots omit each member's last applied batch sequence", level="node")
def sequences_left_out_of_snapshots(replace: Replace) -> None:
    restore_end = ObservedEngine.restore_end

    def forget(self: ObservedEngine) -> None:
        restore_end(self)
        self.__dict__["_runs"] = set()

    def take(self: ObservedEngine, index: int, payload: bytes, now_us: int) -> bool:
        """Apply an entry as if the snapshot had omitted the batch sequence numbers.

        A restore forgets each sender's sequence number, so its batches are dropped until number 1 arrives.
        """
        entry = payload
        runs: set[tuple[int, int, int]] | None = self.__dict__.get("_runs")
        if runs is not None and payload:
            kept = [payload[:ENTRY_HEADER_BYTES]]
            for batch in split_batches(payload):
                *run, sequence = BATCH_ID.unpack_from(batch)
                if sequence <= 1:
                    runs.add(tuple(run))
                if tuple(run) in runs or sequence == 0:
                    kept.append(batch)
            payload = b"".join(kept)
        finished = self._engine.apply(index, payload, now_us)
        if finished:
            self.report_applied(index, entry)
        return finished

    replace(ObservedEngine, "restore_end", forget)
    replace(ObservedEngine, "apply", take)


@mutation("responses that are ready together are sent in reverse order", level="node")
def responses_out_of_order(replace: Replace) -> None:
    def take_replies(self: ObservedEngine) -> list[tuple[int, bytes]]:
        return [
            (conn, b"".join(reversed(_split_frames(data))))
            for conn, data in self._engine.take_replies()
        ]

    replace(ObservedEngine, "take_replies", take_replies)


@mutation("watch events are sent after the responses that are ready with them", level="node")
def events_after_responses(replace: Replace) -> None:
    def take_replies(self: ObservedEngine) -> list[tuple[int, bytes]]:
        return [(conn, _put_events_last(data)) for conn, data in self._engine.take_replies()]

    replace(ObservedEngine, "take_replies", take_replies)


@mutation("the feature level is raised without considering unreachable members", level="node")
def level_raised_without_unreachable_members(replace: Replace) -> None:
    def ignoring_unreachable(level: int, supported: dict[int, int]) -> str:
        return why_not_raise(level, {member: own for member, own in supported.items() if own})

    replace(releases, "why_not_raise", ignoring_unreachable)


@mutation("leaving a joint membership resets the feature level", level="node")
def level_forgotten_by_a_change(replace: Replace) -> None:
    def forget(joint: Membership) -> Membership:
        return Membership.of(joint.voters, joint.learners, (), joint.members, joint.next_id)

    replace(leader, "leave_joint", forget)


@mutation(
    "a member renews its leases when it sends a report, without waiting for the grant", level="node"
)
def lease_renewed_without_a_grant(replace: Replace) -> None:
    def tick(self: Leases, now_us: int) -> None:
        core, touches = self._core, self._engine.take_touches(now_us)
        self._links.send_control(core.leader_id, Touches(core.term, touches))
        self._engine.renew_leases(self._engine.merge_touches(touches, now_us), now_us)

    replace(Leases, "tick", tick)


def _put_events_last(data: bytes) -> bytes:
    frames = _split_frames(data)
    events = [frame for frame in frames if _FRAME.unpack_from(frame)[1] == _XID_EVENT]
    return b"".join([frame for frame in frames if frame not in events] + events)


def _split_frames(data: bytes) -> list[bytes]:
    frames = []
    at = 0
    while at < len(data):
        end = at + 4 + _FRAME.unpack_from(data, at)[0]
        frames.append(data[at:end])
        at = end
    return frames


@mutation(
    "divergence is not persisted, so a diverged member serves clients after a restart", level="node"
)
def divergence_not_persisted(replace: Replace) -> None:
    replace(DataDirectory, "mark_diverged", lambda *_: None)


@mutation("a repair snapshot is loaded although it is ahead of the applied log", level="node")
def healed_ahead_of_the_log(replace: Replace) -> None:
    def restore_immediately(self: SnapshotInstaller) -> None:
        if self._snapshot is not None:
            self._restore(self._snapshot)

    replace(SnapshotInstaller, "_advance", restore_immediately)


@mutation("state digests from other members are never compared", level="node")
def states_not_compared(replace: Replace) -> None:
    replace(Digests, "_evaluate", lambda *_: frozenset())


@mutation("a peer that sends no proof is accepted", level="node")
def missing_proof_accepted(replace: Replace) -> None:
    is_proven = Transcript.is_proven

    def trust(self: Transcript, body: bytes, role: Role) -> bool:
        value = unpack(body)
        if not is_proven(self, body, role) and isinstance(value, dict) and not value["proofs"]:
            self.proven = frozenset(self._known)
        return bool(self.proven)

    replace(Transcript, "is_proven", trust)


@mutation("authentication proofs are not bound to the connection", level="node")
def proof_not_bound_to_connection(replace: Replace) -> None:
    replace(Transcript, "add", lambda _self, body: body)


@mutation(
    "acknowledgements of fragments count as contact with a leader that has stepped down",
    level="node",
)
def acknowledgement_counts_as_leader_contact(replace: Replace) -> None:
    note_contact, on_pre_vote_request = RaftCore.note_contact, RaftCore._on_pre_vote_request

    def any_contact(self: RaftCore, member: int, **_: bool) -> None:
        note_contact(self, member, is_inbound=True)

    def stay_loyal(self: RaftCore, request: PreVoteRequest) -> None:
        if request.sender != self.leader_id or not self._has_live_leader():
            on_pre_vote_request(self, request)

    replace(RaftCore, "note_contact", any_contact)
    replace(RaftCore, "_on_pre_vote_request", stay_loyal)


@mutation("a member that is replaying its log becomes the leader and stays it", level="node")
def replaying_member_leads(replace: Replace) -> None:
    replace(Ticker, "_why_replaying", lambda _self: "")
