"""Restores the state at a point in history into a running ensemble, a data directory or a backup."""

import asyncio
import heapq
from collections.abc import Awaitable, Callable, Container, Sequence
from dataclasses import replace as with_fields
from pathlib import Path
from typing import Any, Final

from raftkeeper.backup.creating import prepare_backup
from raftkeeper.backup.loading import read_snapshot
from raftkeeper.backup.repository import BackupError, check_name, open_repository
from raftkeeper.backup.restoring import RestoreTarget, check_unused, create_member
from raftkeeper.client.description import read_status
from raftkeeper.client.errors import ClientError, ConnectionLost
from raftkeeper.client.outcome import Outcome
from raftkeeper.client.session import Server, Session
from raftkeeper.headroom.memory_guard import MemoryGuard, guard_memory
from raftkeeper.history.model import Earlier, HistoryError, Point, Value, check_path
from raftkeeper.history.replay import RebuiltState, rebuild, work_directory
from raftkeeper.history.sources import Source
from raftkeeper.process.progress import Progress, no_progress
from raftkeeper.protocol import wire
from raftkeeper.protocol.addresses import format_address
from raftkeeper.protocol.plans import EnsembleRef, Plan, Step
from raftkeeper.protocol.system_paths import is_reserved
from raftkeeper.protocol.wire import format_hex
from raftkeeper.transfer.findings import SubtreeRestore
from raftkeeper.transfer.importer import Importer, connected_as_superuser
from raftkeeper.transfer.reading import Dialect, TreeReader
from raftkeeper.transfer.subtree_merge import Mode, SubtreeMerge

CONNECT_TIMEOUT_S: Final = 30.0

VALUES_MAX: Final = 10
"""Number of znodes whose values a preview shows, and as many that were deleted more than once."""

RESUME_HINT: Final = "run the same command again for a new plan"

FindTarget = Callable[[str], Server]
"""Returns the settings for a superuser's session. The argument is the session's purpose, for the timeline.

Read-only users see the timeline, so a purpose never names a path.
"""


class Restore:
    """A restore into a running ensemble. Creating it computes `plan` and changes nothing.

    Ephemeral znodes are neither restored nor deleted, and no sequence counter decreases. A restore is not atomic,
    but it can be repeated. The methods raise HistoryError.

    Args:
        earlier: The state to restore.
        find_target: The ensemble to write to.
        mode: Whether existing znodes may be overwritten or deleted.
        cluster_id: The ensemble that `earlier` must come from, or a prefix of its ID. By default, this is the target.
        former_acls: Restore ACLs even if they grant a permission that a later ACL revoked.
        open_parents: Create znodes even under a parent that now lets other clients list or delete them.
        closed_parents: Such parents, which get their former ACL back and keep their data.
        progress: Receives progress reports of the comparison.
    """

    def __init__(
        self,
        earlier: Earlier,
        find_target: FindTarget,
        mode: Mode = "create",
        *,
        cluster_id: str = "",
        former_acls: bool = False,
        open_parents: bool = False,
        closed_parents: Container[str] = (),
        progress: Progress = no_progress,
    ) -> None:
        check_restorable(earlier.path)
        self.report = SubtreeRestore(earlier.path, earlier.zxid, earlier.time_ms)
        self._find_target = find_target
        self._merge = merge = SubtreeMerge(
            earlier.tree,
            self.report,
            mode,
            former_acls=former_acls,
            open_parents=open_parents,
            closed_parents=closed_parents,
        )
        self.values: dict[str, Value] = {}
        """What some of the steps write. Znodes that were deleted more than once come first."""
        origin = earlier.origin

        async def compare(session: Session, target: EnsembleRef) -> EnsembleRef:
            if not origin.cluster_id.startswith(expected := cluster_id or target.cluster_id):
                raise HistoryError(
                    f"the source {origin} is not from the ensemble with cluster ID {expected}",
                    hint=f"to write its data to {target} anyway, pass --cluster-id {origin.cluster_id}",
                )
            # A lagging member could still show znodes that have been deleted, which would then not be restored.
            await session.send_batch([wire.path_request(wire.SYNC, "/")])
            await merge.compare(
                TreeReader(session, Dialect(reveals_types=True)), guard_memory(progress)
            )
            for path in _choose_examples(merge.steps, earlier.recreated):
                data, head = await merge.read_restored(path)
                self.values[path] = Value.of(data, head.acl, head.stat)
            return target

        title = f"Restore {earlier.path} {earlier.description}{', with former ACLs' if former_acls else ''}"
        target = _run(find_target("preview a restore"), compare)
        is_foreign = origin.cluster_id != target.cluster_id
        foreign = ("The source is another ensemble.",) if is_foreign else ()
        self.plan = Plan(title, "znode", target, merge.steps, origin, foreign + merge.warnings)
        MemoryGuard().check(own_growth_bytes=self.plan.estimate_listing_bytes())

    def check_memory(self) -> None:
        """Raise InsufficientResources if the steps would take a member in this container to its memory alarm."""
        MemoryGuard().check(self._merge.growth_bytes)

    def execute(self, outcome: Outcome) -> None:
        """Execute `plan`. Steps whose znodes have changed are skipped, and make the restore fail."""

        async def apply(session: Session, target: EnsembleRef) -> None:
            if target.cluster_id != self.plan.target.cluster_id:
                raise HistoryError(
                    f"the plan is for {self.plan.target}, but the target is now {target}"
                )
            await self._merge.apply(await Importer.begin(session, self.report.zxid), outcome)

        if self.plan.steps:
            self.check_memory()
            _run(self._find_target("restore znodes"), apply, RESUME_HINT)
        if self._merge.failures:
            lines = "\n".join(self._merge.failures.lines())
            raise HistoryError(f"some znodes could not be restored:\n{lines}", hint=RESUME_HINT)
        self.report.applied = True


def read_cluster_id(find_target: FindTarget) -> str:
    """Return the cluster ID of the ensemble that a restore would write to. Raise HistoryError on failure."""

    async def identify(_: Session, target: EnsembleRef) -> str:
        return target.cluster_id

    return _run(find_target("read the cluster ID"), identify)


def restore_data_directory(
    source: Source,
    point: Point,
    target: RestoreTarget,
    *,
    dry_run: bool = False,
    work_dir: Path | None = None,
    progress: Progress = no_progress,
) -> dict[str, Any]:
    """Restore the whole tree into an empty data directory, as the first member of a new ensemble.

    Args:
        source: The ensemble or data directory that has the history.
        point: The state to restore.
        target: The member to create.
        dry_run: Rebuild and verify the state, but do not write it.
        work_dir: Where to keep temporary snapshots. Defaults to the system's temporary directory.
        progress: Receives progress reports.

    Returns:
        A JSON-serializable summary.

    Raises:
        OutsideWindow: No member retains `point`. Nothing was changed.
        HistoryError: The restore failed, and no member was created.
    """
    try:
        check_unused(target.data_dir)
        with work_directory(work_dir) as directory:
            state = rebuild(source, point, directory, progress)
            snapshot = read_snapshot(state.file, progress)
        result = _summarize(state, snapshot.znodes, applied=not dry_run)
        if not dry_run:
            result["cluster_id"] = create_member(target, snapshot, progress)["cluster_id"]
    except BackupError as error:
        raise HistoryError(str(error)) from error
    return {**result, "data_dir": str(target.data_dir)}


def restore_backup(
    source: Source,
    path: str,
    point: Point,
    location: str,
    *,
    dry_run: bool = False,
    work_dir: Path | None = None,
    progress: Progress = no_progress,
) -> dict[str, Any]:
    """Store the state at `point` as an ordinary backup.

    Args:
        source: The ensemble or data directory that has the history.
        path: The root of the subtree to include, or "/" for the whole tree.
        point: The state to store.
        location: The URL of a backup repository, optionally followed by NAME.snap.
        dry_run: Rebuild and verify the state, but do not store it.
        work_dir: Where to keep temporary snapshots. Defaults to the system's temporary directory.
        progress: Receives progress reports.

    Returns:
        A JSON-serializable summary.

    Raises:
        OutsideWindow: No member retains `point`. Nothing was changed.
        HistoryError: The backup could not be stored. No backup was added.
    """
    check_restorable(path)
    try:
        repository, name = open_repository(location)
        if name:
            repository.check_absent(check_name(name))
        with work_directory(work_dir) as directory:
            state = rebuild(source, point, directory, progress)
            # Timestamp the backup with the time of the restored state, not the current time.
            # Otherwise a restore would treat this old state as the newest backup.
            file, record = prepare_backup(
                state.file, path, name, taken_ms=state.time_ms, progress=progress
            )
            if not dry_run:
                repository.store(with_fields(record, member_id=state.member_id), file, progress)
    except BackupError as error:
        raise HistoryError(str(error)) from error
    result = _summarize(state, record.znodes, applied=not dry_run)
    return {**result, "path": path, "location": f"{repository.url}/{record.name}.snap"}


def _run[T](
    server: Server, work: Callable[[Session, EnsembleRef], Awaitable[T]], hint: str = ""
) -> T:
    """Do `work` in a new superuser session."""

    async def run() -> T:
        async with connected_as_superuser(server, CONNECT_TIMEOUT_S) as session:
            cluster_id = (await read_status(session)).cluster_id
            return await work(session, EnsembleRef(cluster_id, format_address(*session.endpoint)))

    try:
        return asyncio.run(run())
    except ConnectionLost as error:
        raise HistoryError("the connection to the ensemble was lost", hint=hint) from error
    except ClientError as error:
        raise HistoryError(str(error), hint=error.hint or hint) from error


def check_restorable(path: str) -> None:
    """Raise HistoryError unless `path` is a valid path that can hold user data."""
    check_path(path)
    if is_reserved(path):
        raise HistoryError(f"cannot restore {path}, because the server manages this path")


def _choose_examples(steps: Sequence[Step], preferred: Container[str]) -> list[str]:
    """Return the written znodes that are `preferred`, and then those that a plan lists first."""
    written = [step.subject for step in steps if step.action in {"create", "overwrite"}]
    first = heapq.nsmallest(VALUES_MAX, (path for path in written if path in preferred))
    return [*dict.fromkeys(first + heapq.nsmallest(VALUES_MAX, written))]


def _summarize(state: RebuiltState, znodes: int, *, applied: bool) -> dict[str, Any]:
    return {
        "applied": applied,
        "zxid": format_hex(state.zxid),
        "time_ms": state.time_ms,
        "znodes": znodes,
    }
