"""How much an operation has changed, and the sentence that its failure begins with (docs/design/tools.md#outcomes).

Invariant: at every moment, the operation has made at least `made` changes, and at most `made + in_doubt`. A write is
therefore in doubt from before it is sent until its response is counted, so no exception can make the sentence false.
A znode that is gone after a delete whose response was lost counts as deleted.
"""

from dataclasses import dataclass
from typing import Final, NamedTuple

from raftkeeper.protocol import wire
from raftkeeper.protocol.failures import Failure, failure_of
from raftkeeper.text.wording import count


class Wording(NamedTuple):
    """The words for one kind of operation."""

    participle: str
    """Completes `nothing was`."""
    counted: str
    """Completes `stopped after`, with a placeholder for the count."""
    noun: str


CHANGES: Final = Wording("changed", "{}", "change")
DELETES: Final = Wording("deleted", "deleting {}", "znode")
ACL_CHANGES: Final = Wording("changed", "changing {}", "ACL")


@dataclass(slots=True)
class Outcome:
    """The changes of one operation so far: nothing, a count, or unknown."""

    wording: Wording = CHANGES
    made: int = 0
    """The changes that the server has confirmed."""
    in_doubt: int = 0
    """The changes that were sent, and of which it is not known whether they were made."""

    def send(self, changes: int) -> None:
        """Put changes in doubt. Call this before sending them."""
        self.in_doubt += changes

    def settle(self, changes: int, error: int, *, was_resent: bool = False) -> None:
        """Count the response to changes that were sent, given its error code.

        The changes stay in doubt if the code is inconclusive, or if it rejects only a later attempt.
        """
        if error == wire.OK:
            self.made += changes
        elif was_resent or failure_of(error) is Failure.CONNECTION_LOST:
            return
        self.in_doubt -= changes

    @property
    def is_untouched(self) -> bool:
        return not (self.made or self.in_doubt)

    @property
    def changed(self) -> int | None:
        """The number of changes, or None if it is unknown."""
        return None if self.in_doubt else self.made

    def explain(self, reason: str) -> str:
        """Return the message of a failure."""
        return f"{self}: {reason}"

    def __str__(self) -> str:
        participle, counted, noun = self.wording
        if self.is_untouched:
            return f"nothing was {participle}"
        if not self.in_doubt:
            return f"stopped after {counted.format(count(self.made, noun))}"
        bounds = f"between {self.made:,} and {self.made + self.in_doubt:,} {noun}s"
        return f"the outcome is unknown, after {counted.format(bounds)}"
