"""What a migration has found and done, for people and as JSON."""

from dataclasses import dataclass, field
from typing import Any, Final

from raftkeeper.server.reconciliation import Reconciliation

NAMED_MAX: Final = 1000
"""Paths that are remembered of each kind; all of them are counted."""


class Named:
    """Znodes that a person should know of: all are counted, the first ones named."""

    def __init__(self) -> None:
        self._known: set[int] = set()
        self.paths: dict[str, str] = {}
        """With the reason."""

    def __len__(self) -> int:
        return len(self._known)

    def __contains__(self, path: str) -> bool:
        return hash(path) in self._known

    def add(self, path: str, reason: str = "") -> None:
        self._known.add(hash(path))
        if path in self.paths or len(self.paths) < NAMED_MAX:
            self.paths[path] = reason

    def drop(self, path: str) -> None:
        """It is no longer so."""
        if self._known:
            self._known.discard(hash(path))
            self.paths.pop(path, None)

    def lines(self) -> list[str]:
        shown = [f"  {path}{': ' if why else ''}{why}" for path, why in self.paths.items()]
        more = len(self) - len(shown)
        return [*shown, f"  and {more} more"] if more > 0 else shown


@dataclass(slots=True)
class Findings:
    """Counted while a migration runs."""

    seen: int = 0
    """Znodes looked at in the source."""
    created: int = 0
    changed: int = 0
    deleted: int = 0
    data_bytes: int = 0
    """Of all that was written."""
    ephemerals: Named = field(default_factory=Named)
    unreadable: Named = field(default_factory=Named)
    unwritten: Named = field(default_factory=Named)
    reserved: Named = field(default_factory=Named)
    foreign: Named = field(default_factory=Named)
    reconciliation: Reconciliation | None = None
    """From the last complete read-only pass over the source; None before that."""

    def first_problem(self) -> str:
        """Describe a znode that keeps the target from being a complete copy. Return '' if none is known."""
        for named, problem in (
            (self.unreadable, "could not be read"),
            (self.unwritten, "could not be written"),
            (self.reserved, "is a reserved path"),
            (self.foreign, "was changed by another client of the target"),
        ):
            if named:
                return f"{next(iter(named.paths), 'a znode')} {problem}"
        return ""


@dataclass(slots=True)
class Verdict:
    """Of a cut-over."""

    znodes: int
    source_digest: int
    target_digest: int
    pause_ms: int
    """From the word that the writers had stopped until both digests were known."""
    amended: int = 0
    """Znodes that were not the same when the source was read again at the end, and came along then."""
    late: Named = field(default_factory=Named)
    """Those of them that were not quite so harmless, with the reason."""
    gone: int = 0
    """Znodes that the source no longer had at that time."""
    is_confirmed: bool = False


@dataclass(slots=True)
class Outcome:
    """Of a whole migration, or of as much as there was of it."""

    source: str
    target: str
    top: str
    findings: Findings
    is_dry: bool = False
    verdict: Verdict | None = None

    @property
    def is_done(self) -> bool:
        """Whether everything is there that can be, and nothing is in the way."""
        verdict = self.verdict
        return (
            verdict is not None
            and verdict.source_digest == verdict.target_digest
            and verdict.is_confirmed
            and not verdict.late
            and not self.findings.first_problem()
        )

    def as_json(self) -> dict[str, Any]:
        findings, verdict = self.findings, self.verdict
        return {
            "source": self.source,
            "target": self.target,
            "path": self.top,
            "dry_run": self.is_dry,
            "done": self.is_done,
            **{name: getattr(findings, name) for name in COUNTED},
            **{name: _named_as_json(getattr(findings, name)) for name in NAMED},
            "reconciliation": findings.reconciliation and findings.reconciliation.as_json(),
            "cut_over": verdict is not None
            and {
                "znodes": verdict.znodes,
                "source_digest": f"{verdict.source_digest:016x}",
                "target_digest": f"{verdict.target_digest:016x}",
                "pause_ms": verdict.pause_ms,
                "confirmed": verdict.is_confirmed,
                "amended": verdict.amended,
                "gone": verdict.gone,
                "late": _named_as_json(verdict.late),
            },
        }

    def as_text(self) -> str:
        findings = self.findings
        lines = [f"{self.top} of {self.source}, to {self.target}"]
        counted = COUNTED_DRY if self.is_dry else COUNTED
        lines += [f"{getattr(findings, name):>14,} {title}" for name, title in counted.items()]
        for name, title in NAMED.items():
            if found := getattr(findings, name):
                lines += [f"{len(found):>14,} {title}", *found.lines()]
        if findings.reconciliation is not None:
            lines += findings.reconciliation.lines("to copy" if self.is_dry else "copied")
        return "\n".join([*lines, *self._conclusion()])

    def _conclusion(self) -> list[str]:
        verdict = self.verdict
        if self.is_dry:
            return ["both sides have answered; nothing was written"]
        if verdict is None:
            return ["not cut over; the same command with --resume goes on"]
        digests = f"{verdict.source_digest:016x} and {verdict.target_digest:016x}"
        lines = [
            f"{verdict.znodes:,} znodes, digests {digests}, writers waited {verdict.pause_ms / 1000:.2f} s"
        ]
        if verdict.amended:
            lines.append(
                f"{verdict.amended:,} were found changed afterwards, as by a new ACL, and copied then"
            )
        if verdict.gone:
            lines.append(
                f"{verdict.gone:,} have gone from the source since, as empty containers do; the target has them"
            )
        if verdict.late:
            lines += [
                "changed on both sides after the cut-over, and left alone:",
                *verdict.late.lines(),
            ]
        if verdict.source_digest == verdict.target_digest and not verdict.is_confirmed:
            return [*lines, UNFINISHED]
        lines.append("THE SAME" if self.is_done else "NOT THE SAME, or not all: see above")
        return lines


UNFINISHED: Final = (
    "cut over; the last reading of the source is not finished. The new clients may stay at the target. Never use"
    " --resume now: it takes back what they write"
)
COUNTED: Final = {
    "created": "znodes created",
    "changed": "changed afterwards",
    "deleted": "deleted",
    "data_bytes": "bytes written",
}
COUNTED_DRY: Final = {"created": "znodes to copy", "data_bytes": "bytes of data in them"}
NAMED: Final = {
    "ephemerals": "ephemeral znodes, which stay behind with their sessions",
    "unreadable": "could not be read, so these and what is below them are missing",
    "unwritten": "could not be written",
    "reserved": "hold user data at paths that RaftKeeper reserves: move them in the source",
    "foreign": "were changed by other clients of the target before the cut-over",
}


def _named_as_json(named: Named) -> dict[str, Any]:
    return {"count": len(named), "first": named.paths}
