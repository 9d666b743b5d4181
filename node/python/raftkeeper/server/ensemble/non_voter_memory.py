"""Stops a learner or observer that is too small for the state, without affecting any other member.

The state size limit protects only the voters, so a non-voter protects itself:

    condition                              effect
    it is under memory pressure            it serves no clients
    the leader's state does not fit        it also accepts no entries or snapshots
    its own state does not fit             it also accepts and applies no entries

It resumes when its memory limit is raised or data is deleted. In the last case, the log leads through a state that
does not fit, so it skips that part with a snapshot.

See docs/design/limits.md#the-memory-budget.
"""

from raftkeeper._engine import Engine
from raftkeeper.raft import Append, RaftCore, SnapshotOffer
from raftkeeper.server.ensemble.peering import Peering
from raftkeeper.server.ensemble.serving_gate import ServingGate
from raftkeeper.server.ensemble.snapshot_installer import SnapshotInstaller
from raftkeeper.server.memory.alarm import MemoryAlarm, read_needed_bytes, why_too_small
from raftkeeper.server.write_path.applier import Applier


class NonVoterMemory:
    """Keeps a member that does not vote within its own memory capacity."""

    def __init__(
        self,
        *,
        engine: Engine,
        core: RaftCore,
        alarm: MemoryAlarm,
        peering: Peering,
        applier: Applier,
        installer: SnapshotInstaller,
        gate: ServingGate,
    ) -> None:
        self.refused: tuple[type, ...] = ()
        """The types of the Raft messages to drop, as if the network had lost them."""
        self._engine = engine
        self._core = core
        self._alarm = alarm
        self._peering = peering
        self._applier = applier
        self._installer = installer
        self._gate = gate
        self._overflows = False

    def check(self) -> None:
        """Stop or resume. Called on each tick, and after each time slice of a log replay."""
        if self._installer.is_busy:
            return
        alarm, core, peering = self._alarm, self._core, self._peering
        # A voter is protected by the limit, and a capacity of 0 fits everything.
        capacity = 0 if core.membership.may_vote(core.config.member_id) else alarm.capacity_bytes
        if not (capacity or self.refused or self._gate.out_of_memory or peering.snapshot_index_min):
            return
        index, needed_bytes, limit_bytes = alarm.demand or (0, 0, 0)
        leader = why_too_small("this member", capacity, needed_bytes)
        own = why_too_small("this member", capacity, read_needed_bytes(self._engine))

        # A member that has stopped applying must not appear caught up, or it could be promoted. If the leader demands
        # nothing, the promotion is already in its log, and the quorum may need this member.
        self.refused = (Append,) if leader or (own and needed_bytes) else ()
        # Until the leader has responded, its snapshot may have any size.
        if leader or (capacity and alarm.demand is None):
            self.refused += (SnapshotOffer,)
        is_smaller = 0 < capacity < limit_bytes and not leader
        peering.snapshot_index_min = (peering.snapshot_index_min or index) if is_smaller else 0

        if own or self._overflows:
            self._overflows = bool(own)
            self._applier.block(blocked=self._overflows)
        can_skip = own and not leader and index > self._engine.applied_index
        self._installer.skip_to(index if can_skip else 0)

        pressure = (
            "this member is almost out of memory" if capacity and alarm.under_pressure else ""
        )
        reason = leader or own or pressure
        self._gate.set_out_of_memory(
            reason and f"{reason}: raise its memory limit, or delete znodes"
        )
