"""File names and format versions in a data directory.

lock                    held by the process that uses the directory
superuser-token         authenticates local tools while the node runs (`clients/superuser_token.py`)
confined                the node last ran with `auth.applications_file`, for `data export`; empty and never synced
identity                cluster ID, member ID, disk incarnation and recovery epoch
hard_state              the term, vote and log mark, in two slots to survive a torn write or a corrupt sector
commit_index            how much of the log is known to be committed, for offline tools (`commit_marker`)
events                  recent events, for the on-call tools (`logs/event_file.py`); never synced, and can be deleted
diverged                the state differs from the majority's, so the member does not serve (`data_faults`)
corrupt                 the disk lost acknowledged entries or has another history; the member neither serves nor votes
log/<sequence>.wal      preallocated log segments, numbered consecutively
snapshots/              <index>-<term>.snap, or <index>-<term>.installed.snap if received from another member
staging/                replacement data in preparation; without an identity, an unfinished restore that stops the node
swap                    commits the staged data, which the next start finishes moving into place (`directory_swap`)
discarded-<epoch>/      the replaced data, kept for inspection; a log on a separate volume keeps its part on that volume
*.corrupt               a quarantined segment or snapshot, kept for inspection
*.tmp                   an incomplete file, removed at the next start
"""

import re
from pathlib import Path

LOCK = "lock"
SUPERUSER_TOKEN = "superuser-token"  # noqa: S105  a file name, not a secret
CONFINED = "confined"
IDENTITY = "identity"
HARD_STATE = "hard_state"
COMMIT_MARKER = "commit_index"
EVENTS = "events"
CORRUPT_MARKER = "corrupt"
DIVERGED = "diverged"
LOG = "log"
SNAPSHOTS = "snapshots"
STAGING = "staging"
SWAP = "swap"
DISCARDED = "discarded"
TEMPORARY_SUFFIX = ".tmp"
CORRUPT_SUFFIX = ".corrupt"

SEGMENT_SUFFIX = ".wal"
"""Not `.log`, because the cleanup jobs of many hosts delete such files wherever they are."""

FORMAT_VERSION = 1
"""The format version of all files. A node rejects a directory with any other version."""

RESTART = 0
"""The kind of record that restarts the log after a snapshot, invalidating all earlier records.

It is not a Raft entry.
"""

CONFIG = 3
"""The record kind of membership entries. Duplicates `EntryKind.CONFIG`, because storage does not import raft."""

SECTOR_BYTES = 512
"""The smallest unit that disks write atomically. Segment headers and hard state slots fit in one."""

_SEGMENT = re.compile(r"(\d{20})" + re.escape(SEGMENT_SUFFIX))
_SNAPSHOT = re.compile(r"(\d{20})-(\d{20})(\.installed)?\.snap")


def segment_name(sequence: int) -> str:
    return f"{sequence:020d}{SEGMENT_SUFFIX}"


def segment_sequence(name: str) -> int | None:
    """Parse the sequence number from a segment's file name. Return None for any other name."""
    match = _SEGMENT.fullmatch(name)
    return int(match[1]) if match else None


def snapshot_name(index: int, term: int, *, installed: bool = False) -> str:
    return f"{index:020d}-{term:020d}{'.installed' if installed else ''}.snap"


def snapshot_position(name: str) -> tuple[int, int, bool] | None:
    """Parse (index, term, installed) from a snapshot's file name. Return None for any other name."""
    match = _SNAPSHOT.fullmatch(name)
    return (int(match[1]), int(match[2]), match[3] is not None) if match else None


def is_unfinished(name: str) -> bool:
    return name.endswith(TEMPORARY_SUFFIX)


def quarantine_path(path: Path) -> Path:
    """Return the path to which a corrupt file is renamed. The node never reads the file again."""
    return path.with_name(path.name + CORRUPT_SUFFIX)


def temporary_path(path: Path) -> Path:
    """Return the path under which a file is written before it is renamed into place."""
    return path.with_name(path.name + TEMPORARY_SUFFIX)
