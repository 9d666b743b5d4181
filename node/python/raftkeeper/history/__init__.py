"""The history of znodes, and point-in-time restore (docs/design/recovery.md#history-by-replay).

Both features load a retained snapshot into the calling process and replay the committed log on top of it. All
functions block, so an asyncio program must run them in a thread.

    source = EnsembleSource(admin_client)
    deletion = read_history(source, "/app").deletions[0]
    with load_point(source, deletion.path, deletion.zxids) as earlier:
        Restore(earlier, lambda purpose: source.client_target(purpose=purpose)).execute()

`sources` reads a member's snapshots and log, `replay` applies them, `deletions` groups deletes, `starts` finds where
each group may have begun, `earlier` loads what to restore, and `restore` writes it by a plan
(docs/design/tools.md#plans). This package never runs in a node.
"""

from raftkeeper.history.changes import read_history
from raftkeeper.history.earlier import load_backup, load_point
from raftkeeper.history.model import (
    Actor,
    Change,
    Deletion,
    History,
    HistoryError,
    OutsideWindow,
    Point,
    Start,
    Value,
    Window,
    ZxidRange,
    to_json,
)
from raftkeeper.history.restore import (
    Restore,
    check_restorable,
    read_cluster_id,
    restore_backup,
    restore_data_directory,
)
from raftkeeper.history.sources import DirectorySource, EnsembleSource, Source, read_windows
from raftkeeper.history.values import read_changed_values, read_value
from raftkeeper.transfer.findings import SubtreeRestore

__all__ = [
    "Actor",
    "Change",
    "Deletion",
    "DirectorySource",
    "EnsembleSource",
    "History",
    "HistoryError",
    "OutsideWindow",
    "Point",
    "Restore",
    "Source",
    "Start",
    "SubtreeRestore",
    "Value",
    "Window",
    "ZxidRange",
    "check_restorable",
    "load_backup",
    "load_point",
    "read_changed_values",
    "read_cluster_id",
    "read_history",
    "read_value",
    "read_windows",
    "restore_backup",
    "restore_data_directory",
    "to_json",
]
