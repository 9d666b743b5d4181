"""Replicates how much state each member can hold, and reports the resulting alarm.

Every member reports its capacity to the leader. When a capacity changes, the leader appends the table of all
capacities to the log. The state machine enforces the table (`crates/engine/src/machine/capacity.rs`).

This module never rejects a write itself: members with different limits would decide differently and diverge.
"""

from dataclasses import dataclass
from typing import Final, Literal

from raftkeeper._engine import Engine
from raftkeeper.raft import NO_MEMBER, MemberId, RaftCore, Role
from raftkeeper.server.clock import Clock
from raftkeeper.server.memory.budget import MIB, WARNING_PERCENT
from raftkeeper.server.write_path.interfaces import Capacity, PeerLinks

PRESSURE_EXPIRY_US: Final = 5_000_000
"""A member's memory pressure flag is cleared if the member sends no report for this long.

A crashed member therefore cannot block writes. Its memory capacity still limits the state size, because the state
must fit when the member returns.
"""

PROPOSAL_RETRY_US: Final = 2_000_000
"""How long the leader waits for proposed memory capacities to be applied before it proposes them again.

A retry is needed because a leader with a full disk discards the proposal.
"""


@dataclass(frozen=True, slots=True)
class AlarmStatus:
    """The ensemble's memory alarm state, according to the entries that this member has applied."""

    level: Literal["ok", "warning", "alarm"]
    reason: str
    state_bytes: int
    state_limit_bytes: int
    """The state size limit, which is the smallest memory capacity of any member. 0 until a leader has replicated it."""


class MemoryAlarm:
    """Reports this member's memory capacity to the leader and, on the leader, replicates all members' capacities."""

    def __init__(
        self, engine: Engine, core: RaftCore, links: PeerLinks, clock: Clock, capacity_bytes: int
    ) -> None:
        self.capacity_bytes = capacity_bytes
        """The largest state size that this member can hold. 0 if it has no budget."""
        self.under_pressure = False
        self._engine = engine
        self._core = core
        self._links = links
        self._clock = clock
        self._term = 0
        self._reports: dict[MemberId, tuple[int, bool, int]] = {}
        """Each member's last report in the current term, as (memory capacity, under memory pressure, time)."""
        self._proposed: list[tuple[int, int, bool]] = []
        self._retry_at_us = 0

    def tick(self, *, is_current: bool) -> None:
        """Report this member's capacity and, on the leader, propose all members' capacities if any changed.

        Args:
            is_current: Whether the engine has caught up. During replay its capacities may be outdated.
        """
        core = self._core
        if not self.capacity_bytes or core.leader_id == NO_MEMBER:
            return
        report = Capacity(core.term, self.capacity_bytes, self.under_pressure)
        if core.role is not Role.LEADER:
            self._links.send_capacity(core.leader_id, report)
        elif is_current and core.term_at(self._engine.applied_index) == core.term:
            self.on_report(core.config.member_id, report)
            self._propose_if_changed()

    def on_report(self, sender: MemberId, report: Capacity) -> None:
        """Record a member's memory capacity report, if this member is the leader of the report's term."""
        term, capacity_bytes, under_pressure = report
        if self._core.role is not Role.LEADER or term != self._core.term:
            return
        if term != self._term:
            self._term, self._reports, self._proposed = term, {}, []
        self._reports[sender] = (capacity_bytes, under_pressure, self._clock.now_us())

    def _propose_if_changed(self) -> None:
        now_us, applied = self._clock.now_us(), self._engine.capacities()
        known = {member: (size, pressure, now_us) for member, size, pressure in applied}
        known |= self._reports
        members = sorted(known.keys() & self._core.membership.member_ids)
        self._reports = {member: known[member] for member in members}
        table = [
            (member, size, pressure and now_us - at_us < PRESSURE_EXPIRY_US)
            for member, (size, pressure, at_us) in self._reports.items()
        ]
        if table != applied and (table != self._proposed or now_us >= self._retry_at_us):
            self._proposed, self._retry_at_us = table, now_us + PROPOSAL_RETRY_US
            self._engine.propose_capacities(table)


def read_alarm(engine: Engine) -> AlarmStatus:
    """Return the memory alarm level, and a message that names the member that caused the alarm."""
    (size, _), capacities = engine.state_size(), engine.capacities()
    if not capacities:
        return AlarmStatus("ok", "no limit has been replicated yet", size, 0)
    smallest, limit, _ = min(capacities, key=lambda row: row[1])
    # The message is copied into a Kubernetes status condition, which should not change with every write. So mention
    # only the size limit, not the current state size.
    capacity = f"the {limit / MIB:.0f} MiB that member {smallest} can hold"
    if size >= limit:
        return AlarmStatus("alarm", f"the state has reached {capacity}", size, limit)
    if pressured := [member for member, _, pressure in capacities if pressure]:
        return AlarmStatus("alarm", f"member {pressured[0]} is almost out of memory", size, limit)
    if size * 100 >= limit * WARNING_PERCENT:
        return AlarmStatus(
            "warning", f"the state exceeds {WARNING_PERCENT}% of {capacity}", size, limit
        )
    return AlarmStatus("ok", f"the state is below {WARNING_PERCENT}% of {capacity}", size, limit)
