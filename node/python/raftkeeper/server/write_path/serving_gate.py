"""When clients are let in, when they are cut off, and when this node's own requests may go out.

A node serves when its state is as new as the ensemble's was at some moment after its start. It cuts
everybody off when its state is replaced. Without a leader it lets clients in too, to be served
read-only or sent on by the engine; nothing of theirs goes out then.
"""

import asyncio
from collections.abc import Callable

from raftkeeper._engine import Engine, Histogram
from raftkeeper.raft import NO_MEMBER, RaftCore, Role
from raftkeeper.server.clock import Clock
from raftkeeper.server.ensemble.consistency_check import ConsistencyCheck
from raftkeeper.server.ensemble.peering import Peering
from raftkeeper.server.logs import get_logger
from raftkeeper.server.state.snapshot_installer import SnapshotInstaller
from raftkeeper.server.write_path.applier import Applier
from raftkeeper.server.write_path.barriers import Barriers
from raftkeeper.server.write_path.interfaces import Clients

log = get_logger(__name__)


class ServingGate:
    """Part of a driver, which asks it after each step while `peering.may_serve` is not set."""

    def __init__(
        self,
        *,
        engine: Engine,
        core: RaftCore,
        clock: Clock,
        clients: Clients,
        peering: Peering,
        applier: Applier,
        barriers: Barriers,
        installer: SnapshotInstaller,
        consistency: ConsistencyCheck,
        first_entry: Callable[[], bytes],
        schedule: Callable[[], None],
    ) -> None:
        self.serving = asyncio.Event()
        """Clients may be let in. It may be cleared again, while the state is replaced."""
        self._engine = engine
        self._core = core
        self._clock = clock
        self._clients = clients
        self._peering = peering
        self._applier = applier
        self._barriers = barriers
        self._installer = installer
        self._consistency = consistency
        self._first_entry = first_entry
        self._schedule = schedule
        self._first_entry_term = 0
        self._barrier_asked = False
        self.times = Histogram.for_durations()
        """How long this member needed to catch up with the others, after its start or after it had stopped serving."""
        self._behind_since_us = self._clock.now_us()
        self.removed = ""
        """Why this member will never serve again; '' while it belongs to the ensemble."""

    def begin(self) -> None:
        """Lets clients in when this node has caught up. A new ensemble's leader first proposes the bootstrap entry."""
        core, engine = self._core, self._engine
        if self.removed:
            return
        if core.role is Role.LEADER and not engine.bootstrapped:
            self._propose_first_entry()
        elif not engine.bootstrapped or self._installer.diverged:
            return
        elif core.role is Role.LEADER and not self._peering.has_others:
            if core.applied_index == core.last_index:
                self._serve(proven=True)
        elif not self._barrier_asked and core.leader_id != NO_MEMBER:
            self._barrier_asked = True
            self._barriers.ask(self._on_caught_up)
            self._schedule()
        elif self._peering.leaderless and not self.serving.is_set():
            self._serve(proven=False)

    def waits_for(self) -> str:
        """Why no client is served, '' when they are."""
        if self.serving.is_set():
            return ""
        if self.removed:
            return self.removed
        if self._installer.diverged:
            return self._installer.diverged
        if self._installer.is_replacing:
            return "loading a snapshot of another member"
        applied = self._engine.applied_index
        if not self._applier.is_empty:
            return f"replaying the log: entry {applied}"
        if self._core.leader_id == NO_MEMBER:
            return "waiting for a leader"
        return f"catching up: entry {applied} of {self._core.commit_index}"

    def why_no_snapshot(self) -> str:
        """Why this node's state is not to be kept in a snapshot; '' when it may be."""
        if self._installer.is_replacing:
            return "the state is being replaced"
        return self._installer.diverged

    def follow_removal(self) -> None:
        """By each tick. Who was removed hears of no write any more, so it must show nobody its state."""
        core = self._core
        if self.removed or not core.is_removed:
            return
        self.removed = (
            f"member {core.config.member_id} was removed from the ensemble: it serves no client. Stop "
            "it; with an empty data directory it can join anew"
        )
        log.warning("ensemble.removed", reason=self.removed, config_index=core.config_index)
        self.suspend(self.removed)

    def suspend(self, reason: str) -> None:
        """No client is served any more, for now."""
        log.warning("node.not_serving", reason=reason)
        self.serving.clear()
        self._behind_since_us = self._clock.now_us()
        self._peering.allow_own_batches(allowed=False)
        self._consistency.stop()
        self._clients.disconnect_all()

    def _propose_first_entry(self) -> None:
        core = self._core
        is_first = self._first_entry_term != core.term and core.applied_index == core.last_index
        if is_first and core.may_propose:
            self._first_entry_term = core.term
            core.propose(self._first_entry())
            self._schedule()

    def _on_caught_up(self, passed: bool) -> None:  # noqa: FBT001  a barrier's answer
        self._barrier_asked = False
        ready = self._engine.bootstrapped and self._applier.is_empty
        if passed and ready and not (self._installer.diverged or self.removed):
            self._serve(proven=True)

    def _serve(self, *, proven: bool) -> None:
        """Lets clients in. `proven`: their requests may go out too."""
        if proven:
            self._consistency.start()
            if self._installer.diverged:
                return  # what the others have said of this very index is heard already
            self._peering.allow_own_batches(allowed=True)
            if self._peering.has_others:
                self.times.add(self._clock.now_us() - self._behind_since_us)
        self.serving.set()
        self._clients.admit()
        self._schedule()
