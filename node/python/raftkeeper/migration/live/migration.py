"""From the first znode to the cut-over: when what is copied, and what happens when a connection is lost.

copy everything ──► follow changes ──► (the writers have stopped) ──► the rest, digests ──► read the source again
      ▲                    │
      └── connection lost ◄┘
"""

import asyncio
import os
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import Final

from raftkeeper.client import wire
from raftkeeper.client.session import (
    CannotReach,
    CannotWrite,
    ConnectionLost,
    MigrationError,
    Server,
    Session,
    connected,
    read_by_many,
)
from raftkeeper.client.wire import Head
from raftkeeper.migration.live.findings import Findings, Outcome, Verdict
from raftkeeper.migration.live.importer import Importer, connected_as_superuser
from raftkeeper.migration.live.ledger import Ledger
from raftkeeper.migration.live.preparation import check_path, check_sides, copy_ancestors
from raftkeeper.migration.live.reading import Dialect, TreeReader, detect_dialect
from raftkeeper.migration.live.source_check import check_source
from raftkeeper.migration.live.tree_copy import TreeCopy
from raftkeeper.migration.live.walk import CHUNK_ZNODES
from raftkeeper.migration.live.whole_source import count_all, find_late, reconcile
from raftkeeper.server.system_paths import is_reserved

REACH_S: Final = 60.0
"""How long a side may be away: longer than an election, or the restart of a server."""
FIRST_REACH_S: Final = 10.0
"""The same before anything was read, where an address may be wrong."""
LOSSES_MAX: Final = 20
"""Connections lost without anything copied in between."""
WRITERS_END_S: Final = 30.0
"""Changes that come later than this after the word that the writers had stopped are no rest."""
PATHS_MAX: Final = 1_000_000
"""Changes that wait, at some hundred bytes each. Where there are more, all znodes are looked at again."""
LOOK_S: Final = 5.0
"""Between two looks at all znodes of a server without recursive watches."""

NOT_WRITTEN: Final = "the znode or an ancestor could not be written to the target"


@dataclass(frozen=True, slots=True)
class Plan:
    """What is to be done."""

    source: Server
    target: Server
    top: str = "/"
    is_resumed: bool = False
    """What the target has already may be changed and deleted."""
    is_dry: bool = False
    """Both sides are looked at, and nothing is written."""
    cuts_over: bool = False
    """The writers have stopped already."""
    checks_source: bool = True
    """Reject a RaftKeeper 2.x member that has clients."""


class Changes:
    """What the watch has told, and what a person has said."""

    def __init__(self) -> None:
        self.paths: dict[str, float] = {}
        """Still to be copied, with the moment in which each was heard of; the oldest first."""
        self.heard = 0
        self.is_overfull = False
        """Some of what was heard is forgotten."""
        self.writers_stopped = False
        self.stopped_at_s = 0.0
        """Loop time at which the cut-over was requested."""
        self.woken = asyncio.Event()

    def hear(self, _kind: int, path: str) -> None:
        """An event of the watch."""
        if not is_reserved(path):
            self.heard += 1
            self.paths.setdefault(path, asyncio.get_running_loop().time())
            if len(self.paths) > PATHS_MAX:
                self.paths.clear()
                self.is_overfull = True
            self.woken.set()

    @property
    def is_far_behind(self) -> bool:
        """Whether more than one chunk is left to copy."""
        return self.is_overfull or len(self.paths) > CHUNK_ZNODES

    def take(self) -> list[str]:
        """The oldest ones, parents first."""
        chunk = [path for path, _ in zip(self.paths, range(CHUNK_ZNODES), strict=False)]
        for path in chunk:
            del self.paths[path]
        return sorted(chunk)

    def cut_over(self) -> None:
        """The writers of the source have stopped."""
        if not self.writers_stopped:
            self.stopped_at_s = asyncio.get_running_loop().time()
        self.writers_stopped = True
        self.woken.set()


class Migration:
    """Made within the loop that runs it."""

    def __init__(self, plan: Plan, tell: Callable[[str], None]) -> None:
        check_path(plan.top)
        self._plan = plan
        self._tell = tell
        self.changes = Changes()
        if plan.cuts_over:
            self.changes.cut_over()
        self.outcome = Outcome(
            plan.source.addresses, plan.target.addresses, plan.top, Findings(), is_dry=plan.is_dry
        )
        self._ledger = Ledger()
        self._importer: Importer | None = None
        """That of the session which watches the target."""
        self._since = 0
        """Everything up to this zxid of the source is copied."""
        self._watched_since = 0
        """The zxid after which only the watch has reported changes."""
        self._can_watch = True
        self._dialect: Dialect | None = None
        self._watches_lost = 0
        """Connections that ended when a watch was asked for, one after the other."""
        self._phase = "copying"
        self._must_check_source = plan.checks_source
        self._scan_s = 0.0
        """Duration of the last complete scan."""
        self._is_scan_final = False
        """The last complete scan started after the writers had stopped."""

    @property
    def is_following(self) -> bool:
        """Whether everything is copied, and the writers may stop."""
        return self._phase == "following"

    def state(self) -> str:
        """A line for those who wait."""
        findings, paths = self.outcome.findings, self.changes.paths
        if not self.is_following:
            done = "to be copied" if self._plan.is_dry else "copied"
            return f"{self._phase}: {findings.seen:,} znodes read, {findings.created:,} {done}"
        if not self._can_watch:
            return f"following: {self._expected_pause()}"
        if not paths:
            return "following: nothing is behind"
        age = asyncio.get_running_loop().time() - next(iter(paths.values()))
        return f"following: {len(paths):,} znodes are behind, by {age:.1f} s"

    def _expected_pause(self) -> str:
        return f"expected write pause at cut-over: about {self._scan_s:.1f} s, for one scan of the source"

    async def run(self) -> Outcome:
        """Returns after the cut-over. Before it, it may be cancelled at any moment, and begun again."""
        try:
            await self._run()
        except MigrationError as error:
            if self.outcome.verdict is not None:
                self._tell(str(error))  # new clients are at work, so nothing may be begun again
            elif isinstance(error, CannotReach) and self.outcome.findings.created:
                raise MigrationError(
                    f"{error}. When it is there again, the same command with --resume goes on"
                ) from error
            elif isinstance(error, CannotWrite):
                raise MigrationError(
                    f"{error}. When it has room, the same command with --resume goes on"
                ) from error
            else:
                raise
        return self.outcome

    async def _run(self) -> None:
        losses = 0
        while True:
            seen = self.outcome.findings.seen
            reach_s = REACH_S if seen else FIRST_REACH_S
            try:
                if self._must_check_source:
                    await self._check_source()
                self._dialect = self._dialect or await detect_dialect(self._plan.source, reach_s)
                if not self._can_watch:
                    self._dialect = replace(self._dialect, has_multi_read=False)
                async with (
                    connected(self._plan.source, reach_s, self.changes.hear) as source,
                    read_by_many(source, self._plan.source) as sessions,
                    connected_as_superuser(self._plan.target, reach_s, self._hear_target) as target,
                ):
                    readers = TreeReader(sessions, self._dialect)
                    if self._plan.is_dry:
                        await self._try(readers, target)
                        return
                    if self.outcome.verdict is None:
                        importer = await self._copy(source, readers, target)
                    else:
                        importer = await Importer.begin(target, self._since)
                    await self._confirm(readers, importer)
                return
            except ConnectionLost:
                losses = losses + 1 if self.outcome.findings.seen == seen else 0
                if losses > LOSSES_MAX:
                    raise MigrationError("connections are lost again and again") from None

    async def _check_source(self) -> None:
        async with connected(self._plan.source, FIRST_REACH_S) as session:
            if notice := await check_source(self._plan.source, session):
                self._tell(notice)
        self._must_check_source = False

    async def _try(self, readers: TreeReader, target: Session) -> None:
        """Ends as the migration would, if it would end before anything is copied."""
        await check_sides(readers, target, self._plan.top, self._option)
        # Only the watch of a real run shows whether the source is recent enough for multiRead.
        readers = TreeReader(readers.session, replace(readers.dialect, has_multi_read=False))
        self.outcome.findings = Findings()
        await count_all(readers, self._plan.top, self.outcome.findings)

    @property
    def _option(self) -> str:
        """What a person has to add before znodes of the target are changed; '' where nothing is missing."""
        may_replace = self._plan.is_resumed or self.outcome.findings.seen > 0
        return "" if may_replace else "--resume"

    async def _copy(self, source: Session, readers: TreeReader, target: Session) -> Importer:
        top = self._plan.top
        if foreign := self.outcome.findings.foreign:
            raise MigrationError(
                f"a connection was lost after another client changed {next(iter(foreign.paths))} in the target. To"
                " continue and discard that client's changes, run the command with --resume"
            )
        if self._can_watch:
            await self._watch(source)
        if not self._since:  # the first time, or again after a connection was lost too early
            await check_sides(readers, target, top, self._option)
        else:
            self._tell("a connection was lost, so all znodes are copied again")
        # Nothing that an earlier connection saw can be trusted. The target may have lost its data or been written to,
        # and the zxids of a RaftKeeper 2.x (C++) source decrease when it restarts.
        self._since, self._ledger = 0, Ledger()
        importer = await Importer.begin(target, source.zxid)
        await self._watch_target(target, importer)
        await copy_ancestors(readers, importer, top)
        copy = TreeCopy(readers, importer, top, ledger=self._ledger, findings=self.outcome.findings)
        await self._look_through(copy, source)
        self._watched_since = self._since
        self._phase = "following"
        if self._can_watch:  # what has come meanwhile, or the writers would have to wait for it
            while self.changes.is_far_behind and not self.changes.writers_stopped:
                await self._catch_up(copy, source)
        else:
            await self._rescan(copy, source)
        if not self.changes.writers_stopped:
            if not self._can_watch:
                self._tell(self._expected_pause())
            self._tell(
                "everything is copied, and changes are followed; when the writers have stopped, press Enter, or:"
                f" kill -USR1 {os.getpid()}"
            )
        now = asyncio.get_running_loop().time
        advanced = now()
        while not self.changes.writers_stopped:
            self.changes.woken.clear()
            if source.is_lost or target.is_lost:
                raise ConnectionLost
            await self._catch_up(copy, source)
            if (
                now() > advanced + LOOK_S
            ):  # a leader that was restored from a snapshot learns of this import
                await importer.advance(source.zxid)
                advanced = now()
            with suppress(TimeoutError):
                await asyncio.wait_for(self.changes.woken.wait(), LOOK_S)
            if not self._can_watch:
                await self._rescan(copy, source)
        self.outcome.verdict = await self._cut_over(copy, source, importer)
        return importer

    async def _watch(self, source: Session) -> None:
        """ZooKeeper before 3.6 refuses, and ends the connection. One that is lost only once had another reason.

        RaftKeeper 2.x (C++) gives no answer. We notice this when the next request is answered first.
        """
        top = self._plan.top
        try:
            reply, _ = await source.ask(
                [wire.watch_request(top), wire.read_request(wire.EXISTS, top)]
            )
            self._can_watch = reply.error == wire.OK
            self._watches_lost = 0
        except ConnectionLost:
            self._watches_lost += 1
            if self._watches_lost == 1:
                raise
            self._can_watch = False
        if not self._can_watch:
            self._tell(
                "the source has no recursive watches: all its znodes are looked at again and again"
            )
            raise ConnectionLost

    async def _watch_target(self, target: Session, importer: Importer) -> None:
        """Watch for other writers. The ledger describes the target only if there are none."""
        self._importer = importer
        ((error, _),) = await target.ask([wire.watch_request(self._plan.top)])
        if error != wire.OK:
            raise MigrationError(
                f"cannot watch {self._plan.top} in the target: {wire.explain(error)}"
            )

    def _hear_target(self, _kind: int, path: str) -> None:
        is_ours = self._importer is None or self._importer.is_writing(path)
        if is_ours or self.outcome.verdict is not None or is_reserved(path):
            return
        foreign = self.outcome.findings.foreign
        if not foreign:
            self._tell(
                f"another client changed {path} in the target, so the trees differ. Stop that client. Then interrupt"
                " this command and run it with --resume, which discards that client's changes"
            )
        foreign.add(path)

    async def _rescan(self, copy: TreeCopy, source: Session) -> None:
        """Scan a source without watches. A cut-over abandons the scan, because it needs a complete one of its own."""
        if not self.changes.writers_stopped:
            await self._look_through(copy, source, lambda: self.changes.writers_stopped)

    async def _look_through(
        self, copy: TreeCopy, source: Session, is_abandoned: Callable[[], bool] = lambda: False
    ) -> None:
        """All znodes, but only those are copied that have changed since the last time."""
        now = asyncio.get_running_loop().time
        began, is_final = now(), self.changes.writers_stopped
        await source.ask([wire.path_request(wire.SYNC, self._plan.top)])
        await TreeReader(source).heads([self._plan.top])
        reached = source.zxid
        await copy.copy_all(self._since, is_abandoned)
        if not is_abandoned():
            self._since = max(reached, 1)
            self._scan_s, self._is_scan_final = now() - began, is_final

    async def _catch_up(self, copy: TreeCopy, source: Session) -> None:
        """Copy the changes reported so far. Later ones are left for the next call: a busy source never runs out."""
        if self.changes.is_overfull:
            self.changes.is_overfull = False
            await self._look_through(copy, source)
        for _ in range(0, len(self.changes.paths), CHUNK_ZNODES):
            await copy.follow(self.changes.take())
        if self._can_watch and not (self.changes.paths or self.changes.is_overfull):
            self._since = max(self._since, source.zxid)

    async def _cut_over(self, copy: TreeCopy, source: Session, importer: Importer) -> Verdict:
        """The rest, until nothing more comes."""
        now = asyncio.get_running_loop().time
        began = self.changes.stopped_at_s
        self._phase = "cutting over"
        if not self._can_watch and not self._is_scan_final:
            await self._look_through(copy, source)
        looked = now()  # that took as long as there are znodes, whoever writes
        heard = -1
        while heard != self.changes.heard:
            if now() - looked > WRITERS_END_S:
                last = next(reversed(self.changes.paths), self._plan.top)
                raise MigrationError(
                    f"the source still changes, as {last} did: stop its writers first"
                )
            heard = self.changes.heard
            await self._catch_up(copy, source)
            await source.ask([wire.path_request(wire.SYNC, self._plan.top)])
        await copy.try_again()
        await importer.advance(source.zxid)
        self._since = source.zxid
        ours, theirs = self._ledger.digests()
        verdict = Verdict(len(self._ledger), ours, theirs, round((now() - began) * 1000))
        if problem := self.outcome.findings.first_problem():
            self._tell(f"do not start writers at the target before you read the report: {problem}")
        elif ours == theirs:
            self._tell(
                f"both trees have the digest {ours:016x}: writers may start at the target. The source is read once more"
            )
        return verdict

    async def _confirm(self, readers: TreeReader, importer: Importer) -> None:
        """Looks for what no watch tells, a change of an ACL alone, and for writers that had not stopped."""
        verdict, findings = self.outcome.verdict, self.outcome.findings
        assert verdict is not None
        if verdict.source_digest != verdict.target_digest:
            await reconcile(readers, self._plan.top, findings)
            assert findings.reconciliation is not None
            missing = max(findings.reconciliation.copied - verdict.znodes, 0)
            findings.reconciliation.skip_copied(missing, NOT_WRITTEN)
            return
        self._phase = "reading the source again"
        since = self._watched_since if self._can_watch else self._since
        found, verdict.gone, parents = await find_late(
            readers, self._plan.top, self._ledger, findings, since
        )
        late = sorted({*found, *self.changes.paths})
        copy = TreeCopy(readers, importer, self._plan.top, ledger=self._ledger, findings=findings)
        for path in await copy.follow_late(list({*late, *parents})):
            verdict.late.add(path, "its new clients had changed it too, so it was left alone")
        for start in range(0, len(late), CHUNK_ZNODES):
            chunk = late[start : start + CHUNK_ZNODES]
            for path, head in zip(chunk, await readers.heads(chunk), strict=True):
                if (
                    isinstance(head, Head)
                    and not head.stat.is_ephemeral
                    and head.stat.mzxid > self._since
                ):
                    verdict.late.add(path, "written in the source")
        verdict.amended = sum(
            path not in verdict.late and path not in findings.unwritten for path in found
        )
        if found and findings.reconciliation is not None:
            missing = sum(not digest for digest in self._ledger.find(found).values())
            findings.reconciliation.skip_copied(missing, NOT_WRITTEN)
        verdict.is_confirmed = True
