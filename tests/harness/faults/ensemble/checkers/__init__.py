"""Check that a history is consistent with linearizable writes and FIFO sessions.

The zxid in each response gives the operation's position among all writes, so no search is needed. A
write without a
response is indeterminate. It counts as applied if a read observed it. Otherwise it is "hidden", and
may explain one
change that no other write explains.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field

from ..history import History, Space
from .latches import judge_latches
from .observations import Final, Sightings, sight
from .order import judge_order
from .registers import judge_registers
from .sessions import judge_ephemerals, judge_queue

SHOWN_MAX = 20
"""The number of violations whose messages are kept."""


@dataclass(slots=True)
class DataFault:
    """The violations found in a history, and statistics about it."""

    complaints: list[str] = field(default_factory=list)
    found: int = 0
    operations: int = 0
    acknowledged_writes: int = 0
    unanswered: int = 0
    unanswered_seen: int = 0
    """The number of indeterminate writes that a read observed."""
    synced_reads: int = 0

    @property
    def good(self) -> bool:
        return self.found == 0

    def take(self, complaints: Iterable[str]) -> None:
        for complaint in complaints:
            self.found += 1
            if len(self.complaints) < SHOWN_MAX:
                self.complaints.append(complaint)


def judge(history: History, finals: Sequence[Final] = ()) -> DataFault:
    """Run all checkers on `history` and on the final state of each node."""
    seen: Sightings = sight(history)
    verdict = DataFault(
        operations=len(history),
        acknowledged_writes=seen.acknowledged_writes,
        unanswered=seen.unanswered,
        unanswered_seen=len(seen.revealed),
        synced_reads=seen.synced_reads,
    )
    verdict.take(seen.complaints)
    verdict.take(judge_order(history, seen))
    verdict.take(judge_registers(seen.of(Space.REGISTER), seen))
    verdict.take(judge_latches(seen.of(Space.LATCH), seen))
    verdict.take(judge_queue(seen.of(Space.QUEUE), finals))
    verdict.take(judge_ephemerals(seen, finals))
    return verdict
