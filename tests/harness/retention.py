"""Applies the server's retention rule to storage that runs without a server."""

from raftkeeper.raft import RaftCore
from raftkeeper.server.settings.config import History
from raftkeeper.server.state.disk_budget import plan_retention
from raftkeeper.server.state.history_bases import find_bases
from raftkeeper.storage import SnapshotStore, Writer

NO_HISTORY = History(retention_ms=0)


def release_old_files(
    core: RaftCore, writer: Writer, store: SnapshotStore, newest: int, *, is_short: bool = False
) -> None:
    """Keep the snapshot of entry `newest` and its predecessor, or only what is essential if space `is_short`."""
    bases = find_bases(store.headers(), writer.indexes_until(newest), bootstrap_ms=0)
    if not bases:
        return
    plan = plan_retention(
        bases,
        writer.bytes_until,
        retain=2,
        history=NO_HISTORY,
        now_ms=0,
        followers_index=min(writer.before_tail(newest), core.first_needed_index - 1),
        is_enough=lambda *_: not is_short,
    )
    if first := writer.purge(plan.purge_index):
        core.compact(first - 1)
    store.release([base.index for base in plan.bases])
