"""Marker files that record faults in a member's own data, so that the faults survive a restart.

    file = JSON {version, incarnation, reason, members}, newline, "crc32c xxxxxxxx", newline

- `corrupt`: the disk lost entries that the member had acknowledged. The node does not start on this data.
- `diverged`: the state differs from that of the other members. The node starts, serves no clients, and fetches a
  snapshot from one of the listed members.

A marker is ignored if it belongs to a different incarnation of the data directory. An unreadable marker still
counts as a fault.
"""

import json
from dataclasses import dataclass
from pathlib import Path

from raftkeeper._engine import crc32c
from raftkeeper.storage.files import Files, read_whole, replace_file
from raftkeeper.storage.layout import FORMAT_VERSION


@dataclass(frozen=True, slots=True)
class DataFault:
    """A fault in a member's data: its reason, and the members that are known to have the correct state."""

    reason: str
    members: tuple[int, ...] = ()


def write_fault(files: Files, path: Path, incarnation: bytes, fault: DataFault) -> None:
    """Write a fault marker durably."""
    body = json.dumps(
        {
            "version": FORMAT_VERSION,
            "incarnation": incarnation.hex(),
            "reason": fault.reason,
            "members": list(fault.members),
        }
    ).encode()
    replace_file(files, path, body + f"\ncrc32c {crc32c(body):08x}\n".encode())


def read_fault(files: Files, path: Path, incarnation: bytes) -> DataFault | None:
    """Return the fault recorded at `path`, or None if there is none for this incarnation."""
    try:
        data = read_whole(files, path)
    except FileNotFoundError:
        return None
    body, _, checksum = data.partition(b"\n")
    if checksum != f"crc32c {crc32c(body):08x}\n".encode():
        return DataFault(f"the fault marker {path} exists but has a bad checksum")
    value = json.loads(body)
    if value["incarnation"] != incarnation.hex():
        return None
    return DataFault(value["reason"], tuple(value["members"]))


def remove_fault(files: Files, path: Path) -> None:
    """Remove a fault marker durably."""
    files.remove(path)
    files.sync_directory(path.parent)
