"""The report of a znode copy, as text and as JSON, and the report of a subtree restore."""

from collections.abc import Collection
from dataclasses import dataclass, field
from typing import Any, Final

from raftkeeper.text.wording import count
from raftkeeper.transfer.reconciliation import Reconciliation

RESTORE_PATHS_MAX: Final = 100
"""Maximum number of paths that a `PathList` stores. Further paths are only counted."""

LISTED_PATHS_MAX: Final = 1000
"""Maximum number of paths listed per category. All paths are counted."""

ANY_BYTES: Final = "surrogateescape"
"""The error handler for the source's paths. ClickHouse Keeper and RaftKeeper 2.x accept names that are not UTF-8."""

BLOCK_NUMBER_LIMIT: Final = 999_999_999
"""The block number that ClickHouse before 26.3.17 uses for "all parts of a partition" (ClickHouse#102243)."""


class PathReport:
    """A set of znodes to report. All are counted, but only the first `LISTED_PATHS_MAX` are listed."""

    def __init__(self) -> None:
        self._hashes: set[int] = set()
        self.paths: dict[str, str] = {}
        """The listed paths, each with a reason."""

    def __len__(self) -> int:
        return len(self._hashes)

    def __contains__(self, path: str) -> bool:
        return hash(path) in self._hashes

    def add(self, path: str, reason: str = "") -> None:
        self._hashes.add(hash(path))
        if path in self.paths or len(self.paths) < LISTED_PATHS_MAX:
            self.paths[path] = reason

    def drop(self, path: str) -> None:
        if self._hashes:
            self._hashes.discard(hash(path))
            self.paths.pop(path, None)

    def first(self) -> str:
        """Return the first listed path, for a message."""
        return _as_text(next(iter(self.paths), "a znode"))

    def listed(self) -> dict[str, str]:
        """Return the listed paths and their reasons, for a report."""
        return {_as_text(path): reason for path, reason in self.paths.items()}

    def lines(self) -> list[str]:
        shown = [
            f"  {path}{': ' if reason else ''}{reason}" for path, reason in self.listed().items()
        ]
        # A name from another server may contain line feeds or terminal controls.
        shown = [line if line.isprintable() else ascii(line)[1:-1] for line in shown]
        more = len(self) - len(shown)
        return [*shown, f"  and {more} more"] if more > 0 else shown


@dataclass(slots=True)
class Findings:
    """Counters and problem paths collected during a migration."""

    seen: int = 0
    """Number of znodes read from the source."""
    created: int = 0
    changed: int = 0
    deleted: int = 0
    data_bytes: int = 0
    """Total size of the import records written to the target. A dry run reports the size of the data to copy."""
    ephemerals: PathReport = field(default_factory=PathReport)
    ephemeral_paths: set[str] = field(default_factory=set)
    """All ephemeral znodes that were seen, and are not known to be gone."""
    unreadable: PathReport = field(default_factory=PathReport)
    unwritten: PathReport = field(default_factory=PathReport)
    invalid: PathReport = field(default_factory=PathReport)
    reserved: PathReport = field(default_factory=PathReport)
    foreign: PathReport = field(default_factory=PathReport)
    log_gaps: PathReport = field(default_factory=PathReport)
    high_block_numbers: PathReport = field(default_factory=PathReport)
    schemes: set[str] = field(default_factory=set)
    """The schemes in the ACLs that were read."""
    reconciliation: Reconciliation | None = None
    """The numbers of source, copied and skipped znodes in the last complete scan of the source.

    None until a scan completes.
    """

    def first_problem(self) -> str:
        """Describe one znode that was not copied correctly, or return '' if no such znode is known."""
        for named, problem in (
            (self.unreadable, "could not be read"),
            (self.unwritten, "could not be written"),
            (self.invalid, "is not a valid path"),
            (self.reserved, "is a reserved path"),
            (self.foreign, "was changed by another client of the target"),
        ):
            if named:
                return f"{named.first()} {problem}"
        return ""

    def warnings(self) -> dict[str, str]:
        """Describe each kind of warning in one line, which names its first znode. The key is that of `WARNINGS`."""
        return {
            name: f"{title}: {named.first()}{f' and {len(named) - 1:,} more' if len(named) > 1 else ''}"
            for name, title in WARNINGS.items()
            if (named := getattr(self, name))
        }

    def drop_warnings(self, paths: Collection[str]) -> None:
        """Withdraw the warnings about these znodes."""
        for named in filter(None, (getattr(self, name) for name in WARNINGS)):
            for path in paths:
                named.drop(path)


@dataclass(slots=True)
class CutoverResult:
    """The result of a cutover."""

    znodes: int
    source_digest: int
    target_digest: int
    pause_ms: int
    """The duration of the write pause, from the cutover request until the digests of both trees were computed."""
    amended: int = 0
    """Number of znodes that were copied again because the final scan of the source showed a change."""
    late: PathReport = field(default_factory=PathReport)
    """Znodes whose changes during or after the cutover need manual review, each with a reason."""
    gone: int = 0
    """Number of copied znodes that no longer existed in the source at the final scan."""
    is_confirmed: bool = False


@dataclass(slots=True)
class Outcome:
    """The result of a complete or interrupted migration."""

    source: str
    target: str
    root: str
    findings: Findings
    dry_run: bool = False
    cutover: CutoverResult | None = None
    has_exact_counters: bool = True
    """False if the target has upper bounds of the source's sequence counters. The digests then cover the bounds."""

    @property
    def is_done(self) -> bool:
        """Whether the cutover finished and the target was verified to match the source."""
        cutover = self.cutover
        return (
            cutover is not None
            and cutover.source_digest == cutover.target_digest
            and cutover.is_confirmed
            and not cutover.late
            and not self.findings.first_problem()
        )

    def as_json(self) -> dict[str, Any]:
        findings, cutover = self.findings, self.cutover
        return {
            "source": self.source,
            "target": self.target,
            "path": self.root,
            "dry_run": self.dry_run,
            "done": self.is_done,
            "exact_counters": self.has_exact_counters,
            **{name: getattr(findings, name) for name in COUNTERS},
            **{name: _named_as_json(getattr(findings, name)) for name in PATH_CATEGORIES},
            "reconciliation": findings.reconciliation and findings.reconciliation.as_json(),
            "cutover": cutover is not None
            and {
                "znodes": cutover.znodes,
                "source_digest": f"{cutover.source_digest:016x}",
                "target_digest": f"{cutover.target_digest:016x}",
                "pause_ms": cutover.pause_ms,
                "confirmed": cutover.is_confirmed,
                "amended": cutover.amended,
                "gone": cutover.gone,
                "late": _named_as_json(cutover.late),
            },
        }

    def as_text(self) -> str:
        findings = self.findings
        lines = [f"Migration of {self.root} from {self.source} to {self.target}"]
        counted = DRY_RUN_COUNTERS if self.dry_run else COUNTERS
        lines += [f"{getattr(findings, name):>14,} {title}" for name, title in counted.items()]
        for name, title in PATH_CATEGORIES.items():
            if found := getattr(findings, name):
                lines += [f"{len(found):>14,} {title}", *found.lines()]
        if findings.reconciliation is not None:
            lines += findings.reconciliation.lines("to copy" if self.dry_run else "copied")
        if not self.has_exact_counters:
            lines.append(COUNTERS_RAISED)
        return "\n".join([*lines, *self._conclusion()])

    def _conclusion(self) -> list[str]:
        cutover = self.cutover
        if self.dry_run and self.findings.first_problem():
            return ["FAILED: the cutover would fail; see above. Nothing was written"]
        if self.dry_run:
            return ["dry run: both ensembles are reachable; nothing was written"]
        if cutover is None:
            return ["interrupted before the cutover; rerun with --resume to continue"]
        digests = f"{cutover.source_digest:016x} and {cutover.target_digest:016x}"
        lines = [
            f"{cutover.znodes:,} znodes, digests {digests}, write pause {cutover.pause_ms / 1000:.2f} s"
        ]
        if cutover.amended:
            lines.append(
                f"{cutover.amended:,} znodes had unreported changes (such as a new ACL) and "
                "were copied again"
            )
        if cutover.gone:
            lines.append(
                f"{cutover.gone:,} znodes (such as empty containers) were later deleted from "
                "the source but remain on the target"
            )
        if cutover.late:
            lines += [
                "changed on both sides after the cutover, and not copied:",
                *cutover.late.lines(),
            ]
        if cutover.source_digest == cutover.target_digest and not cutover.is_confirmed:
            return [*lines, UNFINISHED]
        lines.append(
            "OK: the target matches the source"
            if self.is_done
            else "FAILED: the target differs or is incomplete; see above"
        )
        return lines


UNFINISHED: Final = (
    "the cutover finished, but the final source scan did not. Clients can keep using the "
    "target. Do not use --resume: it would revert their writes"
)
COUNTERS_RAISED: Final = (
    "srvr did not identify the source as ZooKeeper or RaftKeeper, so its sequence counters cannot be read or"
    " compared. The target gets upper bounds, and new sequential names may skip numbers"
)
COUNTERS: Final = {
    "created": "znodes created",
    "changed": "znodes updated",
    "deleted": "znodes deleted",
    "data_bytes": "bytes written",
}
DRY_RUN_COUNTERS: Final = {"created": "znodes to copy", "data_bytes": "bytes of data to copy"}
WARNINGS: Final = {
    "log_gaps": (
        "ClickHouse logs may skip numbers; start all replicas together, or ClickHouse may treat a late one as lost"
    ),
    "high_block_numbers": (
        f"ClickHouse partitions get block numbers of {BLOCK_NUMBER_LIMIT:,} or more; use ClickHouse 26.3.17 or"
        " later, because older versions skip such parts in mutations and DROP PARTITION"
    ),
}
"""The categories of znodes that could make ClickHouse lose parts. The preflight objects under these names."""
PATH_CATEGORIES: Final = {
    "ephemerals": "ephemeral znodes skipped (sessions are not migrated)",
    "unreadable": "could not be read; they and their descendants are missing",
    "unwritten": "could not be written",
    "invalid": "have paths that RaftKeeper rejects; rename or delete them on the source",
    "reserved": "are at paths that RaftKeeper reserves; move them on the source",
    "foreign": "were changed by other clients of the target before the cutover",
    **WARNINGS,
}


def _named_as_json(named: PathReport) -> dict[str, Any]:
    return {"count": len(named), "first": named.listed()}


def _as_text(path: str) -> str:
    """Replace the bytes that are not UTF-8 with escapes, so that the path can be printed and stored."""
    return path.encode(errors=ANY_BYTES).decode(errors="backslashreplace")


@dataclass(slots=True)
class PathList:
    """A count of znodes, with the paths of the first `RESTORE_PATHS_MAX` of them."""

    count: int = 0
    paths: list[str] = field(default_factory=list)

    def add(self, path: str) -> None:
        self.count += 1
        if len(self.paths) < RESTORE_PATHS_MAX:
            self.paths.append(path)

    def remove(self, path: str) -> None:
        """Take back a path that was added."""
        self.count -= 1
        self.paths = [one for one in self.paths if one != path]

    def describe(self) -> str:
        """Return the count and a few of the paths, for a message."""
        names = ", ".join(sorted(self.paths)[:3])
        return f"{count(self.count, 'znode')} ({names}{', ...' if self.count > 3 else ''})"


@dataclass(slots=True)
class SubtreeRestore:
    """The effect of restoring a subtree into a running ensemble, or a preview of that effect."""

    path: str
    zxid: int
    """The zxid of the restored state."""
    time_ms: int
    """The time of the last log entry in the restored state."""
    applied: bool = False
    """False for a preview."""
    created: PathList = field(default_factory=PathList)
    overwritten: PathList = field(default_factory=PathList)
    deleted: PathList = field(default_factory=PathList)
    recreated: PathList = field(default_factory=PathList)
    """Znodes that were deleted and created again, and are left without their former data or ACL."""
    kept: PathList = field(default_factory=PathList)
    """Other current znodes that differ from the restored state but are left unchanged."""
    ephemerals_skipped: PathList = field(default_factory=PathList)
    """Ephemeral znodes that existed at the restore point, and were not replaced since. They are never restored."""
    expiring: PathList = field(default_factory=PathList)
    """The created znodes that have a TTL."""
    unchanged: int = 0
