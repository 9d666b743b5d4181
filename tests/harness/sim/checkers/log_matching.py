"""Checks log matching (Raft, figure 3): logs that share an entry's index and term are identical up to that entry."""

import zlib
from typing import TYPE_CHECKING, Any

from harness.sim.checkers.base import Checker
from raftkeeper.raft import Ready, Receipt

if TYPE_CHECKING:
    from harness.sim.machine import Machine


class LogMatching(Checker):
    """Checks by induction that each (index, term) always has the same content and the same preceding term.

    It also checks that a receipt covers no entry of an earlier term where the leader has one of its own
    (docs/design/consensus.md#serving-through-a-disk-stall).
    """

    def __init__(self) -> None:
        self._known: dict[tuple[int, int], tuple[int, int, int]] = {}
        self._term_starts: dict[int, int] = {}
        """The index of each term's first entry."""

    def ready(self, machine: Machine, ready: Ready) -> None:
        if not ready.entries:
            return
        node = machine.node
        assert node is not None
        before = node.core.term_at(ready.entries[0].index - 1)
        for entry in ready.entries:
            self._term_starts.setdefault(entry.term, entry.index)
            if before is not None:
                content = (before, entry.kind, zlib.crc32(entry.payload))
                known = self._known.setdefault((entry.index, entry.term), content)
                if known != content:
                    self.fail(
                        f"{machine.name} has entry {entry.index} of term {entry.term} with "
                        f"(previous term, kind, checksum) {content}, but another member had "
                        f"{known}"
                    )
            before = entry.term

    def sent(self, machine: Machine, message: Any) -> None:
        if not isinstance(message, Receipt) or machine.node is None:
            return
        core = machine.node.core
        if core.term != message.term:
            return  # A later leader may have changed the log since the receipt was queued.
        is_leaders_own = message.up_to >= self._term_starts.get(message.term, message.up_to + 1)
        term = core.term_at(message.up_to)
        if is_leaders_own and term not in {None, message.term}:
            self.fail(
                f"{machine.name} sent the leader of term {message.term} a receipt for entry "
                f"{message.up_to} of term {term}, which that leader does not have"
            )
