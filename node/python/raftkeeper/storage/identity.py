"""The identity file, which permanently binds a data directory to a cluster, a member ID and an incarnation.

A member that starts with an empty directory gets a new incarnation, and must never vote under its old ID. This module
only stores the identity; the server decides who may join.
"""

import json
from dataclasses import dataclass
from pathlib import Path

from raftkeeper._engine import crc32c
from raftkeeper.storage.files import Files, read_whole, replace_file
from raftkeeper.storage.layout import FORMAT_VERSION
from raftkeeper.storage.storage_errors import (
    corruption_error,
    version_error,
)


@dataclass(frozen=True, slots=True)
class Identity:
    """The owner of a data directory. The cluster ID and incarnation are 16 bytes each; member IDs start at 1."""

    cluster_id: bytes
    member_id: int
    incarnation: bytes
    bootstraps: bool = False
    """Whether this member may bootstrap an ensemble while its log is empty.

    The flag is set when the identity is created, and configuration changes do not affect it. In a waiting identity, it
    is the permission of `raftkeeper data init`.
    """
    recovery_epoch: int = 0
    """The epoch of the latest forced recovery that this data has been through.

    Data from an older epoch must be discarded.
    """

    @classmethod
    def waiting(cls, incarnation: bytes, recovery_epoch: int = 0) -> Identity:
        """Return a placeholder identity for a data directory that has not joined an ensemble yet.

        The directory keeps its incarnation when it joins.
        """
        return cls(bytes(16), 0, incarnation, recovery_epoch=recovery_epoch)

    @property
    def is_waiting(self) -> bool:
        return self.member_id == 0

    def may_become(self, other: Identity) -> bool:
        """Return whether `other` may replace this identity.

        That is allowed only before the directory has joined an ensemble, and only with the same
        incarnation.
        """
        return self.is_waiting and self.incarnation == other.incarnation


def write_identity(files: Files, path: Path, identity: Identity) -> None:
    """Write the identity file durably."""
    body = json.dumps(
        {
            "version": FORMAT_VERSION,
            "cluster_id": identity.cluster_id.hex(),
            "member_id": identity.member_id,
            "incarnation": identity.incarnation.hex(),
            "bootstraps": identity.bootstraps,
            "recovery_epoch": identity.recovery_epoch,
        }
    ).encode()
    replace_file(files, path, body + b"\n" + f"crc32c {crc32c(body):08x}\n".encode())


def read_identity(files: Files, path: Path) -> Identity | None:
    """Return the identity, or None if the file does not exist.

    Raises:
        StorageError: The file is corrupt or has an unsupported format version.
    """
    try:
        data = read_whole(files, path)
    except FileNotFoundError:
        return None
    body, _, checksum = data.partition(b"\n")
    if checksum != f"crc32c {crc32c(body):08x}\n".encode():
        raise corruption_error(path, "checksum mismatch in the identity file")
    value = json.loads(body)
    if value["version"] != FORMAT_VERSION:
        raise version_error(path, "the data directory", value["version"])
    return Identity(
        cluster_id=bytes.fromhex(value["cluster_id"]),
        member_id=value["member_id"],
        incarnation=bytes.fromhex(value["incarnation"]),
        bootstraps=value["bootstraps"],
        recovery_epoch=value["recovery_epoch"],
    )
