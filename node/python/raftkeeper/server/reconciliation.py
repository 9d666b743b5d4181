"""The account that ends a `convert` or `migrate` report: znodes in the source = copied + skipped, with reasons."""

from collections import Counter
from dataclasses import dataclass, field
from typing import Any, Final

SERVER_METADATA: Final = "metadata of the old server"


@dataclass(slots=True)
class Reconciliation:
    """Counts of znodes."""

    source: int = 0
    copied: int = 0
    skipped: Counter[str] = field(default_factory=Counter)
    """By reason."""

    def skip_copied(self, count: int, reason: str) -> None:
        """Reclassify znodes that were counted as copied."""
        self.copied -= count
        self.skipped[reason] += count

    def as_json(self) -> dict[str, Any]:
        return {"source": self.source, "copied": self.copied, "skipped": dict(+self.skipped)}

    def lines(self, verb: str = "copied") -> list[str]:
        return [
            f"{self.source:,} znodes in the source = {self.copied:,} {verb} + {self.skipped.total():,} skipped",
            *(f"  {count:,} skipped: {reason}" for reason, count in (+self.skipped).items()),
        ]
