"""Detects foreign files by name, such as the data of ZooKeeper, ClickHouse Keeper and RaftKeeper 2.x.

A new member that started next to such files would serve an empty tree to the old server's clients.
"""

import re
import shlex
from collections.abc import Iterator
from pathlib import Path

from raftkeeper.storage.directory_swap import is_swapping
from raftkeeper.storage.layout import (
    CONFINED,
    EVENTS,
    HARD_STATE,
    IDENTITY,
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
from raftkeeper.storage.storage_errors import StorageError

CPP_OBJECT = re.compile(r"snapshot_(\d{14})_(?:(\d+)_)?(\d+)_(\d+)")
CPP_SEGMENT = re.compile(r"log_(\d+)_(\d+|open)_\d+")

_KEEPER_FILE = re.compile(r"(snapshot|changelog)_\d+(_\w+)?\.bin(\.\w+)?")
"""A snapshot or log of ClickHouse Keeper, with any compression."""

_CONVERTIBLE = (
    (re.compile(r"version-2|snapshot\.[0-9a-f]+(\.gz|\.snappy)?|log\.[0-9a-f]+"), "ZooKeeper"),
    (CPP_OBJECT, "RaftKeeper 2.x"),
    (CPP_SEGMENT, "RaftKeeper 2.x"),
)

_LEVELS = ("*", "*/*", "*/*/*")
"""Glob patterns that search three levels deep, enough to find files such as coordination/log/changelog_*.bin."""

LEFTOVERS = (
    LOCK,
    EVENTS,
    CONFINED,
    SUPERUSER_TOKEN,
    LOG,
    SNAPSHOTS,
    STAGING,
    SWAP,
    SWAP + TEMPORARY_SUFFIX,
)
"""Files that an interrupted conversion or restore may leave behind. The next attempt overwrites them."""

LOST_FOUND = "lost+found"
"""The directory that every new ext4 volume has. It is ignored when checking that a data directory is empty."""


def describe_foreign_data(directory: Path) -> str:
    """Return an error message if the directory holds another server's data, otherwise ''.

    The directory of an existing member is not searched: a copy of old data in it is harmless.
    """
    if (directory / IDENTITY).exists():
        return ""
    if keeper_data := describe_keeper_data(directory):
        return f"storage.data_dir {keeper_data}"
    for path in _walk(directory):
        for pattern, server in _CONVERTIBLE:
            if pattern.fullmatch(path.name):
                is_direct = server == "ZooKeeper" or path.parent == directory
                source = path.parent if is_direct else path.parent.parent
                return (
                    f"storage.data_dir {directory} contains {server} data ({path}), which this server cannot"
                    f" read directly. Run `raftkeeper data convert {shlex.quote(str(source))} --to NEW_DIRECTORY`"
                    " and set storage.data_dir to NEW_DIRECTORY. To join an existing ensemble, use an empty directory"
                )
    # In a pod of the operator, the data directory is `data` on the volume, and a ZooKeeper that used the same claim
    # may have written to the top of the volume. A directory of another name was put beside ZooKeeper's on purpose.
    beside = directory.parent / "version-2"
    if directory.name == "data" and beside.is_dir():
        return (
            f"storage.data_dir {directory} is on a volume with ZooKeeper data ({beside}), which this server"
            " would ignore. On Kubernetes, import it as docs/runbook/name-conflict.md describes. Otherwise, run"
            f" `raftkeeper data convert {shlex.quote(str(directory.parent))} --to NEW_DIRECTORY` and set"
            " storage.data_dir to NEW_DIRECTORY. To join an existing ensemble, use a directory of another name"
        )
    return ""


def describe_keeper_data(directory: Path) -> str:
    """Return an error message if the directory holds ClickHouse Keeper's data, otherwise ''."""
    for path in _walk(directory):
        if _KEEPER_FILE.fullmatch(path.name):
            return (
                f"{directory} contains ClickHouse Keeper data ({path}), which RaftKeeper cannot read or convert."
                " Make a znode copy from the running Keeper instead: translate its settings with `raftkeeper config"
                " translate`, start RaftKeeper in an empty directory, and run `raftkeeper migrate KEEPER TARGET`."
                " On Kubernetes, set spec.bootstrap.import.ensemble. See docs/migrating/sources.md#clickhouse-keeper"
            )
    return ""


def check_empty(directory: Path, *allowed: str) -> None:
    """Raise StorageError unless the directory is missing or contains only `allowed` names."""
    hint = "Choose an empty directory"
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
        raise StorageError(directory, f"cannot use it: {error.strerror}", hint) from error
    if names:
        raise StorageError(
            directory, f"the directory is not empty (it contains {min(names)})", hint
        )


def _walk(directory: Path) -> Iterator[Path]:
    for level in _LEVELS:
        yield from sorted(directory.glob(level))


def _is_ours(name: str) -> bool:
    is_known = segment_sequence(name) is not None or snapshot_position(name) is not None
    return is_known or name == LOST_FOUND or is_unfinished(name)
