"""Signal handling and graceful shutdown.

Safety does not depend on this module, since SIGKILL loses no acknowledged write. A graceful
shutdown only reduces disruption for clients. Every wait has a deadline, except that the final snapshot may take as
long as it advances, and that a write to a hung disk cannot be abandoned. A long wait is logged.
"""

import asyncio
import signal
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

from raftkeeper.raft import NO_MEMBER, Role
from raftkeeper.raft.quorum import has_quorum
from raftkeeper.server.basics import limits
from raftkeeper.server.lifecycle.long_work import stall_timeout
from raftkeeper.server.lifecycle.view import NodeParts
from raftkeeper.server.logs.logger import get_logger

log = get_logger(__name__)


class StopRequest:
    """A request to stop the node, triggered by SIGTERM, SIGINT or a fatal error."""

    def __init__(self) -> None:
        self._event = asyncio.Event()
        loop = asyncio.get_running_loop()
        for number in (signal.SIGTERM, signal.SIGINT):
            loop.add_signal_handler(number, self.request, signal.Signals(number).name)

    def request(self, reason: str) -> None:
        """Request a stop. Repeated calls have no effect."""
        if not self._event.is_set():
            log.info("node.stopping", reason=reason)
            self._event.set()

    async def wait(self, timeout_s: float) -> bool:
        """Wait up to `timeout_s` and return whether a stop was requested."""
        try:
            await asyncio.wait_for(self._event.wait(), timeout_s)
        except TimeoutError:
            return False
        return True

    async def wait_forever(self) -> None:
        """Wait until a stop is requested."""
        await self._event.wait()

    async def unless_stopped[T](self, work: asyncio.Future[T]) -> T | None:
        """Return the result of `work`, or cancel it and return None if a stop is requested first."""
        stop = asyncio.ensure_future(self._event.wait())
        either: set[asyncio.Future[Any]] = {work, stop}
        await asyncio.wait(either, return_when=asyncio.FIRST_COMPLETED)
        stop.cancel()
        if not work.done():
            work.cancel()
            await asyncio.wait({work})
            return None
        return work.result()

    async def wait_unless(self, ready: asyncio.Event) -> bool:
        """Wait for `ready`, and return False if a stop is requested first."""
        await self.unless_stopped(asyncio.ensure_future(ready.wait()))
        return not self._event.is_set()


@contextmanager
def waiting_for(what: str) -> Iterator[None]:
    """Log that the shutdown is waiting for `what`, if the block takes longer than `SHUTDOWN_WAIT_LOGGED_S`.

    A thread logs it, because a wait for the disk can block the event loop.
    """
    timer = threading.Timer(
        limits.SHUTDOWN_WAIT_LOGGED_S, lambda: log.info("node.stop_waiting", waiting_for=what)
    )
    timer.start()
    try:
        yield
    finally:
        timer.cancel()


async def drain(parts: NodeParts, *, snapshot: bool) -> None:
    """Prepare the node for shutdown.

    Transfer leadership, finish the requests in flight, close client connections and the sessions that
    will not be resumed, and optionally take a snapshot.
    """
    with waiting_for("another member to take over leadership"):
        await _transfer_leadership(parts)
    parts.clients.stop_reading()
    driver = parts.driver
    with waiting_for("the writes in flight to be committed"):
        await _wait(parts, lambda: driver.is_idle, limits.DRAIN_TIMEOUT_S)
    if not driver.is_idle:
        log.warning("node.drain_timeout", effect="unfinished writes were not acknowledged")
    with waiting_for("clients to receive their last responses"):
        await _release_clients(parts)
    with waiting_for("the final snapshot, because snapshot.on_exit is set"):
        is_skipped = snapshot and not await _take_final_snapshot(parts)
    if is_skipped:
        log.warning("snapshot.skipped", effect="the next start replays the log")


async def save_if_files_are_missing(parts: NodeParts) -> None:
    """Take a last snapshot if the member has lost files, because only its memory has what they held."""
    # The files may have been deleted since the last periodic check.
    await parts.retention.check_files()
    if not parts.retention.has_lost_files():
        return
    if parts.snapshotter.running:
        # That snapshot began earlier, so it may lack the last writes.
        await _take_final_snapshot(parts)
    if not await _take_final_snapshot(parts):
        log.error("snapshot.skipped", effect="this member loses the writes in its missing files")


async def _take_final_snapshot(parts: NodeParts) -> bool:
    try:
        async with stall_timeout(parts.snapshotter.progress, limits.SHUTDOWN_SNAPSHOT_STALL_S):
            return await parts.snapshotter.take()
    except TimeoutError:
        return False


async def _release_clients(parts: NodeParts) -> None:
    """Close all connections, and then the sessions of ClickHouse clients, which frees their locks."""
    driver, engine = parts.driver, parts.engine
    is_committing = driver.is_idle
    engine.drain(0)
    await parts.clients.close_all()
    if not (is_committing and driver.peering.may_serve):
        return
    timeout_s = limits.ABANDONED_SESSIONS_TIMEOUT_S
    if not await _wait(parts, lambda: not engine.drain(0) and driver.is_idle, timeout_s):
        log.warning("node.drain_timeout", effect="ClickHouse's sessions remain until they expire")


async def _transfer_leadership(parts: NodeParts) -> None:
    """Transfer leadership while still serving, so that the ensemble does not have to wait for an election."""
    core, driver = parts.core, parts.driver
    if core.role is not Role.LEADER or not core.members:
        return
    driver.leave()
    if not await _wait(
        parts,
        lambda: core.role is not Role.LEADER and core.leader_id != NO_MEMBER,
        limits.LEADER_TRANSFER_TIMEOUT_S,
    ):
        log.warning(
            "node.leader_transfer_timeout", effect="the remaining members will hold an election"
        )


async def _wait(parts: NodeParts, done: Callable[[], bool], timeout_s: float) -> bool:
    """Wait until `done` returns True or this member is not connected to a quorum. Return False on timeout."""
    core, links = parts.core, parts.driver.links

    def is_over() -> bool:
        present = [core.config.member_id, *filter(links.is_up, core.members)]
        return done() or not has_quorum(core.membership, present)

    try:
        await parts.operations.wait(is_over, timeout_s)
    except TimeoutError:
        return False
    return True
