"""Puts another member's snapshot in the place of this member's state, while the node runs.

There are two reasons. The log of the others no longer reaches back to this member: then the core asks for a
snapshot. Or a majority has another state: then this member heals. The diagram of the steps, and what must be true in
each of them, is in the first file of this package.
"""

import asyncio
from collections.abc import Callable, Iterator
from enum import Enum

from raftkeeper._engine import Engine
from raftkeeper.raft import Membership, RaftCore
from raftkeeper.raft import SnapshotMeta as CoreMeta
from raftkeeper.server import limits
from raftkeeper.server.clock import Clock
from raftkeeper.server.logs import get_logger
from raftkeeper.server.state.recovered_state import restore_in_steps
from raftkeeper.server.write_path.applier import Applier
from raftkeeper.server.write_path.interfaces import Clients, DataFaults, Loop, PeerLinks, Snapshots
from raftkeeper.server.write_path.step_runner import StepRunner
from raftkeeper.storage import DataFault, SnapshotMeta, SnapshotStore, StorageFull, Writer

log = get_logger(__name__)


class Purpose(Enum):
    """Why a snapshot is being fetched."""

    CATCH_UP = "the core asks for it"
    HEAL = "the own state is wrong"


class Step(Enum):
    """What is done with the snapshot that has arrived."""

    NONE = "there is none"
    WAITING = "it heals, and waits for the core"
    CLEARING = "all other snapshots are being removed"
    CLEARED = "it heals, and is the only snapshot on this disk"
    INSTALLING = "the core has given up its log for it"
    RESTORING = "the engine loads it"


class SnapshotInstaller:
    """Part of a driver. One fetch at a time; the core's outranks one that heals, because it heals too."""

    def __init__(
        self,
        runner: StepRunner,
        *,
        clients: Clients,
        applier: Applier,
        engine: Engine,
        core: RaftCore,
        writer: Writer,
        clock: Clock,
        loop: Loop,
        links: PeerLinks,
        snapshots: Snapshots | None,
        suspend: Callable[[str], None],
    ) -> None:
        """`suspend` cuts all clients off, and says why."""
        self.diverged = ""
        """Why this member's state is wrong; '' when it is not known to be."""
        self.on_replace: Callable[[SnapshotMeta], None] = lambda _meta: None
        """Told before the state is replaced."""
        self._runner = runner
        self._clients = clients
        self._applier = applier
        self._engine = engine
        self._core = core
        self._writer = writer
        self._clock = clock
        self._loop = loop
        self._links = links
        self._snapshots = snapshots
        self._suspend = suspend
        self._faults: DataFaults | None = None
        self._is_noted = False
        self._right: frozenset[int] = frozenset()
        self._retry_at_us = 0
        self._fetching: Purpose | None = None
        self._step = Step.NONE
        self._snapshot: SnapshotMeta | None = None
        """What the step is about. None while others are removed for one that is not wanted any more."""
        self._restoring: Iterator[None] | None = None

    @property
    def is_replacing(self) -> bool:
        """Whether the engine's state is not to be touched."""
        return self._step in {Step.INSTALLING, Step.RESTORING}

    def remember(self, faults: DataFaults) -> None:
        """Before the first tick: what an earlier life of this member has found out about its state."""
        self._faults = faults
        if faults.diverged is not None:
            self.diverged = faults.diverged.reason
            self._right = frozenset(faults.diverged.members)
            self._is_noted = True
            log.critical(
                "digest.diverged", reason=self.diverged, effect="known from before the start"
            )

    def tick(self) -> None:
        """By each slow tick: goes on with what waits, and tries again what has failed."""
        if not self.diverged:
            return
        self._note()
        if self._step is not Step.NONE:
            self._advance()
        elif self._fetching is None and self._clock.now_us() >= self._retry_at_us:
            self._fetch_to_heal()

    # ---- the way of the core: fetch, install, restore ---------------------------------------------

    def on_core_fetch(self) -> None:
        """The core's fetch begins. What it brings heals too, so nothing older is needed for that."""
        if self._fetching is Purpose.HEAL:
            self._links.cancel_fetch()
        self._fetching = Purpose.CATCH_UP
        if not self.is_replacing:
            self._snapshot = None
            if self._step is not Step.CLEARING:
                self._step = Step.NONE

    def on_snapshot(self, meta: SnapshotMeta | None) -> None:
        """A fetch has ended, with a durable snapshot or without one."""
        purpose, self._fetching = self._fetching, None
        if meta is None:
            if purpose is Purpose.CATCH_UP:
                # The links have said why, once. The core takes the next offer, which comes with each
                # heartbeat, only when it is told.
                self._loop.call_later(
                    limits.HEAL_RETRY_S, self._runner.guarded, self._core.snapshot_failed
                )
            return
        is_behind_commit = meta.index <= self._core.commit_index
        if self.diverged and not self.is_replacing and purpose is not None:
            if purpose is Purpose.CATCH_UP and is_behind_commit:
                self._offer(meta)  # so that the core knows that its fetch is over
            self._snapshot = meta
            if self._step is not Step.CLEARING:
                self._step = Step.WAITING
            self._advance()
        elif purpose is Purpose.CATCH_UP:
            self._offer(meta)

    def install(self, installed: CoreMeta) -> tuple[int, int]:
        """The core's Ready says that a snapshot takes the place of the log: (index, term) for the driver
        to write down.
        """
        if self._step is not Step.INSTALLING or self._snapshot is None:
            raise RuntimeError("the core installs a snapshot that nobody has fetched")
        self._suspend("the log of the others begins behind this member's: it takes a snapshot")
        self._applier.clear()
        self._restore(self._snapshot)
        return installed.index, installed.term

    def _offer(self, meta: SnapshotMeta) -> None:
        """To the core. If it gives up its log for the snapshot, its next Ready says so."""
        membership = Membership.decode(meta.membership)
        core_meta = CoreMeta(meta.index, meta.term, membership, meta.config_index)
        if self._core.install_snapshot(core_meta):
            self._step, self._snapshot = Step.INSTALLING, meta
            self._restoring = None  # an older one may be half loaded

    # ---- the way of a wrong state: fetch, remove all others, restore -------------------------------

    def on_mismatch(self, right: frozenset[int]) -> None:
        """A majority has another state than this member."""
        self._right = right
        if self.diverged:
            return
        self.diverged = (
            f"the state of this member differs from that of members {sorted(right)}: "
            "it does not serve and fetches a snapshot"
        )
        self._suspend(self.diverged)
        self._note()
        log.critical(
            "digest.diverged", reason=self.diverged, applied_index=self._core.applied_index
        )
        self._fetch_to_heal()

    def _note(self) -> None:
        """On the disk, so that no start serves this state again. A full one is tried again."""
        if self._is_noted or self._faults is None:
            return
        try:
            self._faults.mark_diverged(DataFault(self.diverged, tuple(sorted(self._right))))
            self._is_noted = True
        except StorageFull as error:
            log.error(
                "digest.marker_failed", reason=str(error), effect="tried again with each tick"
            )

    def _fetch_to_heal(self) -> None:
        """Fetches from one that is right, the leader first. None of those may be a member any more:
        then the leader's state is the best there is.
        """
        self._retry_at_us = self._clock.now_us() + int(limits.HEAL_RETRY_S * 1_000_000)
        core, leader = self._core, self._core.leader_id
        right = (self._right & core.members) or (core.members & {leader})
        up = sorted(member for member in right if self._links.is_up(member))
        if up and self._fetching is None:
            self._fetching = Purpose.HEAL
            sender = leader if leader in up else up[0]
            self._links.fetch_snapshot(sender, max(self._log_begins_behind, 1))

    @property
    def _log_begins_behind(self) -> int:
        """What a snapshot must cover at least for the own log to go on behind it."""
        first = int(self._writer.metrics()["log_first_index"])
        return first - 1 if first else self._core.applied_index

    def _advance(self) -> None:
        """Goes on with the snapshot that heals, if nothing has to be waited for.

        The engine must not get ahead of the core: the core would hand over entries that the engine has
        already. So the snapshot waits until Readys have brought all that is in it. A snapshot behind the
        end of what is known to be committed is offered to the core, which installs it or learns of the commit.
        """
        meta, core = self._snapshot, self._core
        if meta is None or self._step not in {Step.WAITING, Step.CLEARED}:
            return
        is_ahead = meta.index > core.commit_index
        if not is_ahead and meta.index > core.applying_index:
            return
        if meta.index < self._log_begins_behind:
            log.error(
                "digest.repair_failed",
                reason=f"the snapshot ends at {meta.index}, and the own log begins behind it",
                retry_s=limits.HEAL_RETRY_S,
            )
            self._step, self._snapshot = Step.NONE, None
        elif self._step is Step.WAITING:
            self._remove_others(meta)
        else:
            # The core may have asked for it, and have got there by its log meanwhile. Until it is told that its
            # fetch is over, it begins no other.
            self._offer(meta)
            if not is_ahead:
                self._restore(meta)

    def _remove_others(self, meta: SnapshotMeta) -> None:
        """They hold a state that is wrong; a start must not find them."""
        assert self._snapshots is not None
        self._step = Step.CLEARING
        self.on_replace(meta)  # a snapshot of the wrong state that is just being taken goes first

        def on_removed(error: BaseException | None) -> None:
            self._runner.guarded(self._on_removed, meta, error)

        self._snapshots.keep_only(meta, on_removed)

    def _on_removed(self, meta: SnapshotMeta, error: BaseException | None) -> None:
        if error is not None:
            raise error
        if self._snapshot is None:
            self._step = Step.NONE
        else:
            # Another may have come meanwhile, and then the others are to be removed once more.
            self._step = Step.CLEARED if self._snapshot is meta else Step.WAITING
        self._advance()

    # ---- the engine, at the end of both ways -------------------------------------------------------

    def _restore(self, meta: SnapshotMeta) -> None:
        """Replaces the engine's whole state. A newer snapshot takes the place of one that is being loaded."""
        assert self._snapshots is not None
        self._step, self._snapshot = Step.RESTORING, None
        self._applier.block(blocked=True)
        self.on_replace(meta)
        log.info("snapshot.restore", index=meta.index, zxid=f"0x{meta.zxid:x}")
        steps = restore_in_steps(self._engine, self._snapshots.read(meta))
        self._restoring = steps
        self._loop.call_soon(self._runner.guarded, self._restore_slice, steps, meta)

    def _restore_slice(self, steps: Iterator[None], meta: SnapshotMeta) -> None:
        """Votes and heartbeats are answered between two slices."""
        if steps is not self._restoring:
            return
        if self._clients.connected:
            # They are cut off, and gone a little later.
            pause_s = limits.CLIENTS_GONE_POLL_S
        elif self._run_for_a_slice(steps):
            self._finish(meta)
            return
        else:
            pause_s = limits.RESTORE_PAUSE_S
        self._loop.call_later(pause_s, self._runner.guarded, self._restore_slice, steps, meta)

    def _run_for_a_slice(self, steps: Iterator[None]) -> bool:
        """Takes steps until the time is over, or none is left; whether none is left."""
        until_us = self._clock.now_us() + limits.RESTORE_SLICE_US
        return all(self._clock.now_us() < until_us for _ in steps)

    def _finish(self, meta: SnapshotMeta) -> None:
        """The engine has the state of `meta`. What this member's log has behind it is applied next."""
        self._step, self._restoring = Step.NONE, None
        if self.diverged:
            if self._faults is not None:
                self._faults.mark_healed()
            log.warning("digest.repaired", applied_index=self._core.applied_index)
        self.diverged, self._is_noted, self._right = "", False, frozenset()
        applier, applied_index = self._applier, self._core.applied_index
        if meta.index < applied_index:
            applier.put_first(meta.index + 1, applied_index)
        applier.block(blocked=False)
        self._runner.schedule()


class SnapshotsInThread:
    """The snapshots on disk as the installer needs them: what changes the disk is done in a worker's thread."""

    def __init__(self, store: SnapshotStore) -> None:
        self._store = store

    def read(self, meta: SnapshotMeta) -> Iterator[bytes]:
        """The engine's pieces of one, in order."""
        return self._store.read(meta)

    def keep_only(
        self, meta: SnapshotMeta, on_done: Callable[[BaseException | None], None]
    ) -> None:
        """Removes all others in the background."""

        def tell(done: asyncio.Future[None]) -> None:
            if not done.cancelled():
                on_done(done.exception())

        loop = asyncio.get_running_loop()
        loop.run_in_executor(None, self._store.keep_only, meta).add_done_callback(tell)
