"""Writes the result of a conversion: a RaftKeeper data directory, or a ZooKeeper snapshot."""

import os
from contextlib import suppress
from pathlib import Path

from raftkeeper._engine import Engine, EngineError, StateImport, ZookeeperSnapshot
from raftkeeper.migration.offline.content import ConversionError
from raftkeeper.migration.offline.zookeeper_source import SNAPSHOT, VERSION_DIRECTORY
from raftkeeper.raft import Member, Membership
from raftkeeper.server.ensemble.bootstrap import FIRST_MEMBER_ID
from raftkeeper.server.state.forced_recovery import begin_in
from raftkeeper.storage import Identity, StorageError
from raftkeeper.storage.directory_swap import is_swapping
from raftkeeper.storage.files import RealFiles, sync_to_disk
from raftkeeper.storage.layout import (
    EVENTS,
    HARD_STATE,
    LOCK,
    LOG,
    SNAPSHOTS,
    STAGING,
    SUPERUSER_TOKEN,
    SWAP,
    TEMPORARY_SUFFIX,
    is_unfinished,
    segment_sequence,
    snapshot_position,
)

FIRST_TERM = 1

JUTE_MAXBUFFER_DEFAULT = 0xFFFFF
JUTE_HEADROOM_BYTES = 1024
"""Allowance for request and response headers, added to a znode's size to compute the required jute.maxbuffer."""

LEFTOVERS = (LOCK, EVENTS, SUPERUSER_TOKEN, LOG, SNAPSHOTS, STAGING, SWAP, SWAP + TEMPORARY_SUFFIX)
"""Files that an interrupted conversion or restore may leave behind. The next attempt overwrites them."""

LOST_FOUND = "lost+found"
"""The directory that every new ext4 volume has. It is ignored when checking that a data directory is empty."""


def check_empty(directory: Path, *allowed: str) -> None:
    """Raise ConversionError unless the directory is missing or contains only `allowed` names."""
    try:
        names = {path.name for path in directory.iterdir()} - {LOST_FOUND, *allowed}
        # Allow the files left by an earlier conversion that was interrupted while it moved the new
        # data into place.
        if is_swapping(directory):
            names.discard(HARD_STATE)
        for inner in {LOG, SNAPSHOTS}.intersection(allowed):
            # ClickHouse Keeper gives its log and snapshot directories the same names as RaftKeeper does. Look
            # inside them, so that its files are not mistaken for RaftKeeper's.
            names |= {
                f"{inner}/{path.name}"
                for path in directory.glob(f"{inner}/*")
                if not _is_ours(path.name)
            }
    except FileNotFoundError:
        return
    except OSError as error:
        raise ConversionError(f"cannot use {directory}: {error.strerror}") from error
    if names:
        raise ConversionError(
            f"{directory} is not empty (it contains {min(names)}); choose an empty directory"
        )


def _is_ours(name: str) -> bool:
    is_known = segment_sequence(name) is not None or snapshot_position(name) is not None
    return is_known or name == LOST_FOUND or is_unfinished(name)


def write_first_member(state: StateImport, directory: Path, address: str) -> tuple[Identity, Path]:
    """Durably write the state as the first member of a new ensemble, and return its identity and snapshot path.

    The identity is written last, so a node never starts from a partial result. `address` is the
    member's peer address, or '' for a standalone node.
    """
    identity = Identity(os.urandom(16), FIRST_MEMBER_ID, os.urandom(16))
    me = Member(identity.member_id, identity.incarnation, address)
    try:
        begin_in(directory, state, identity, Membership.initial([me]), FIRST_TERM)
    except (StorageError, EngineError) as error:
        raise ConversionError(str(error)) from error
    return identity, next((directory / SNAPSHOTS).glob("*.snap"))


def write_zookeeper(engine: Engine, directory: Path) -> tuple[Path, int, list[str]]:
    """Write a ZooKeeper snapshot atomically.

    Returns:
        Its path, the jute.maxbuffer in bytes that its largest znode needs (0 if the default is
        enough), and the znodes whose sequence counter is too high for ZooKeeper.
    """
    snapshot = ZookeeperSnapshot(engine)
    files = RealFiles()
    path = directory / VERSION_DIRECTORY / f"{SNAPSHOT}{engine.last_zxid:x}"
    unfinished = directory / "unfinished"
    try:
        files.make_directory(directory)
        with unfinished.open("wb") as file:
            for chunk in snapshot:
                file.write(chunk)
            file.flush()
            sync_to_disk(file.fileno())
        files.make_directory(path.parent)
        files.rename(unfinished, path)
        for changed in (path.parent, directory):
            files.sync_directory(changed)
    except OSError as error:
        raise ConversionError(f"cannot write to {directory}: {error.strerror}") from error
    finally:
        with suppress(OSError):
            unfinished.unlink()
    needed = snapshot.largest_znode_bytes + JUTE_HEADROOM_BYTES
    return path, needed if needed > JUTE_MAXBUFFER_DEFAULT else 0, snapshot.overflowed_counters
