"""Detects when the log stops making progress, and whether the fault lies with this member or with all of them.

    condition      meaning                                          effect
    hung_write     a write takes 1 s                                stop verdicts fail
    disk_fault     a committed entry is not on this disk for 1 s    readiness and stop verdicts fail
    why_not_lead   a write hangs while the others commit, or could  leadership is transferred
    stalled        an entry stays unapplied                         readiness fails
    halted         stalled, and no entry at all is applied          the leader expires no session
    awaits_quorum  halted, because the leader commits nothing       the state is `log_stalled`
    reported       a disk stalls, or this leader awaits a quorum    metric, event and alert
                   although no catch-up explains that
    behind         a committed entry stays unapplied,               clients are disconnected too
                   or is not on this disk for 30 s
    why_restart    behind, a write hangs, the leader is healthy     liveness fails

Only `reported` is a diagnosis. A member that replays its log, loads a snapshot or waits for entries is `stalled` and
`behind` too, because its clients must not read its old state, but no disk is to blame (docs/design/tools.md#diagnoses).

Durations are counted in samples rather than clock time, so that a paused process does not mistake
the pause for a disk stall. See docs/design/sessions.md#leases and
docs/design/consensus.md#serving-through-a-disk-stall.
"""

import math
from collections import deque
from typing import Protocol

from raftkeeper.protocol.member_reports import STALLED_DISK, describe
from raftkeeper.raft import Index
from raftkeeper.server.basics import limits
from raftkeeper.server.interfaces import LeaseGrant
from raftkeeper.server.logs.logger import get_logger
from raftkeeper.server.settings.ensemble_settings import EnsembleSettings

log = get_logger(__name__)


class LogPositions(Protocol):
    """The subset of `RaftCore` that `StorageHealth` reads: the log's progress indexes."""

    persisted_index: Index
    commit_index: Index
    applied_index: Index

    @property
    def last_index(self) -> Index: ...


class StorageHealth:
    """Samples the log's progress to detect stalls.

    Each health condition is a human-readable reason, or '' if the condition does not hold.
    """

    def __init__(self, settings: EnsembleSettings) -> None:
        self.disk_fault = ""
        self.stalled = ""
        self.behind = ""
        self.awaits_quorum = False
        self.reported = ""
        self.reported_count = 0
        """How often `reported` has begun."""
        self.is_disk_late = False
        """Whether an entry has waited for this member's disk for as long as a stall takes. The disk may be working."""
        self._samples_with_backlog = 0
        """For how many consecutive samples the log has had entries that are not on this disk."""
        self._samples_with_leader = 0
        self._samples_without_catch_up = 0
        self._sample_s = max(limits.SLOW_TICK_S, settings.tick_s)
        self._stall_samples = math.ceil(settings.log_stall_s / self._sample_s)
        hung_s = limits.DISK_STALL_ELECTIONS * settings.election_ticks * settings.tick_s
        self._hung_samples = max(2, math.ceil(hung_s / self._sample_s))
        self._history = deque([(0, 0)] * self._stall_samples, maxlen=self._stall_samples)
        """(last index, commit index) of recent samples, oldest first."""
        self._fault_samples = math.ceil(limits.FSYNC_WARNING_MS / 1000 / self._sample_s)
        self._dead_samples = limits.DISK_DEAD_STALLS * self._stall_samples
        self._unpersisted: deque[Index] = deque(maxlen=self._dead_samples + 1)
        """The commit indexes of the recent samples that the disk has not reached, oldest first."""
        self._leader_commit: Index = 0
        self._samples_since_healthy_leader = self._stall_samples
        self._is_leader_stalled = False
        self._applied: Index = 0
        self._samples_since_apply = 0
        self._persisted: Index = 0
        self._write: int | None = None
        self._write_samples = 0
        self._previous_write_samples = 0
        self._outrun_samples = 0
        """For how many samples the current disk write has lasted while the others committed without it, or could."""

    @property
    def halted(self) -> str:
        """A description of the stall if no entries at all are being applied, otherwise ''.

        Session expiry is suspended only in this case. A member that merely lags must still expire sessions, to
        release the locks of dead clients.
        """
        return self.stalled if self._samples_since_apply >= self._stall_samples else ""

    def is_flowing(self, core: LogPositions) -> bool:
        """Return whether entries were applied since the previous sample, or none is known to wait."""
        is_idle = core.applied_index >= core.last_index and not self._is_leader_stalled
        return is_idle or self._samples_since_apply == 0

    @property
    def why_not_lead(self) -> str:
        """The reason why this member's disk makes it ineligible for leadership, or '' if it is eligible.

        A slow disk does not count if the peers' disks are equally slow.
        """
        patience = max(self._hung_samples, limits.DISK_STALL_FACTOR * self._previous_write_samples)
        if self._outrun_samples >= patience:
            return STALLED_DISK
        # A member that is behind is normally ineligible, unless its previous disk write was also very slow. With
        # disks that slow, every member falls behind at times, so leave it to `DiskLatency` to compare the members.
        if patience >= self._stall_samples:
            return ""
        return self.behind or (STALLED_DISK if self._lag_samples >= self._stall_samples else "")

    @property
    def hung_write(self) -> str:
        """The disk's fault if a write is late, even though no quorum commits without it. Otherwise ''."""
        return STALLED_DISK if self._write_samples >= self._late_samples else ""

    @property
    def why_restart(self) -> str:
        """Why this process should be restarted, or '' if it is healthy or a restart would not help."""
        is_dead = self._write_samples >= self._dead_samples
        if is_dead and self.behind and self._samples_since_healthy_leader < self._stall_samples:
            return (
                f"a write to the log has been in progress for {self._write_samples * self._sample_s:.0f} s "
                "while the other members commit entries: check this member's disk"
            )
        return ""

    def on_grant(self, grant: LeaseGrant) -> None:
        """Record the commit index and log health that the leader reported with its latest session lease renewal."""
        self._leader_commit = max(self._leader_commit, grant.commit_index)
        self._is_leader_stalled = grant.log_stalled
        self._samples_since_healthy_leader = self._stall_samples if grant.log_stalled else 0

    def sample(
        self,
        core: LogPositions,
        write: int | None,
        *,
        has_leader: bool = True,
        may_await_member: bool = False,
        could_others_commit: bool = False,
    ) -> None:
        """Update the health conditions from one sample of the log indexes.

        `write` is the sequence number of the oldest disk write in progress, or None if the disk is idle.
        `may_await_member` is whether commits may be waiting for a member to catch up. Only a leader can rule that out.
        `could_others_commit` is whether this member leads, and the other voters could commit under another leader.
        """
        committed = max(core.commit_index, self._leader_commit)
        self._samples_since_healthy_leader += 1
        if write is not None and write == self._write:
            self._write_samples += 1
            # Nothing commits if the quorum needs a member that must first catch up from this very disk.
            self._outrun_samples += committed > core.persisted_index or could_others_commit
        else:
            # A write that began and ended between two samples counts too. Otherwise one stall of a lightly loaded
            # disk would excuse the next.
            if self._write is not None or core.persisted_index != self._persisted:
                self._previous_write_samples = self._write_samples
            self._write, self._write_samples, self._outrun_samples = write, 0, 0
        has_backlog = core.persisted_index < core.last_index
        self._samples_with_backlog = self._samples_with_backlog + 1 if has_backlog else 0
        self._samples_with_leader = self._samples_with_leader + 1 if has_leader else 0
        self._samples_without_catch_up = (
            0 if may_await_member else self._samples_without_catch_up + 1
        )
        self._persisted = core.persisted_index
        self._check_disk(core)
        self._check_progress(core)
        self._report(core, committed)
        self._history.append((core.last_index, committed))

    @property
    def _lag_samples(self) -> int:
        """For how many samples the oldest committed entry that is not on this disk has been committed."""
        return max(0, len(self._unpersisted) - 1)

    @property
    def _late_samples(self) -> int:
        """After how many samples the disk is late. If all are slow, the last trails the quorum by about one write."""
        patience = max(self._fault_samples, limits.DISK_STALL_FACTOR * self._previous_write_samples)
        return min(patience, self._stall_samples)

    def _check_disk(self, core: LogPositions) -> None:
        # Not the leader's commit index: the disk is not to blame for entries that have not arrived.
        self._unpersisted.append(core.commit_index)
        while self._unpersisted and self._unpersisted[0] <= core.persisted_index:
            self._unpersisted.popleft()
        self.disk_fault = STALLED_DISK if self._lag_samples >= self._late_samples else ""

    def _check_progress(self, core: LogPositions) -> None:
        applied = core.applied_index
        self._samples_since_apply = self._samples_since_apply + 1 if applied == self._applied else 0
        self._applied = applied
        # A member is behind if it has not applied the commit index from the oldest sample. To recover, it must
        # reach the commit index from a sample half as old, so that its status does not flap.
        _, committed = self._history[self._stall_samples // 2 if self.behind else 0]
        appended = self._long_appended(core)
        lag_samples_max = self._dead_samples // 2 if self.behind else self._dead_samples
        self.stalled = self.behind = ""
        if applied < committed:
            self.stalled = self.behind = (
                f"entry {committed} is committed, but this member has applied entries only up to {applied}: "
                "check its disk and its connection to the leader"
            )
        elif self._lag_samples >= lag_samples_max:
            self.stalled = self.behind = describe_disk_lag(core)
        elif applied < appended:
            self.stalled = (
                f"the log is stalled at entry {applied} of {appended}: "
                "check the disks of all voters and the network between them"
            )

    def _long_appended(self, core: LogPositions) -> Index:
        """Return the last entry that has been in the log since the oldest sample."""
        return min(self._history[0][0], core.last_index)  # the log may have been truncated

    def _report(self, core: LogPositions, committed: Index) -> None:
        """Decide whether storage is to blame, and log when that changes."""
        was_reported, appended = self.reported, self._long_appended(core)
        # An old index may hold a new entry, if a leader has replaced one that this disk had stored in time.
        had_backlog = self._samples_with_backlog >= self._stall_samples
        self.is_disk_late = (
            had_backlog and self._write is not None and core.persisted_index < appended
        )
        # A committed entry waits only to arrive or to be applied, and a snapshot or one large write can take long.
        is_uncommitted = committed < appended
        # Without a leader, nothing commits even on perfect disks. Blame them only if a leader has had time to commit.
        had_leader = bool(was_reported) or self._samples_with_leader >= self._stall_samples
        self.awaits_quorum = bool(self.halted) and is_uncommitted and had_leader
        # Nor does anything commit while the quorum needs a member that is catching up.
        had_quorum = bool(was_reported) or self._samples_without_catch_up >= self._stall_samples
        # Work that advances is no stall (docs/design/storage.md#long-work-has-no-deadline), so this needs `halted`.
        self.reported = (
            self.halted if self.is_disk_late or (self.awaits_quorum and had_quorum) else ""
        )
        if self.disk_fault:
            self.reported = self.stalled or describe_disk_lag(core)
        elif self._write_samples >= self._stall_samples:
            # The write may be a vote, or the start of a log after a snapshot. No entry waits for it then.
            self.reported = self.stalled or f"{describe(STALLED_DISK)}: check this member's disk"
        if self.reported and not was_reported:
            self.reported_count += 1
            log.warning("storage.stalled", reason=self.reported, effect="this member is not ready")
        elif was_reported and not self.reported:
            log.info("storage.resumed", applied_index=core.applied_index)


def describe_disk_lag(core: LogPositions) -> str:
    """Return how far this member's disk is behind the committed log, and what to check."""
    return (
        f"entry {core.commit_index} is committed, but this member has stored entries only up to "
        f"{core.persisted_index}: check its disk"
    )
