"""The cutover, which stops the source so that the target has every write that was ever acknowledged.

docs/design/migration.md#the-fence explains why each step is needed. `tests/model/test_fence.py` runs this code against
a simulated ZooKeeper.
"""

import asyncio
import math
import socket
from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack, suppress
from typing import Final, Protocol

from raftkeeper.client.errors import ClientError
from raftkeeper.client.session import RETRY_S
from raftkeeper.migration.config.members import Member
from raftkeeper.migration.supervision.ownership import AlreadyComplete, Superseded
from raftkeeper.migration.takeover.link import LeaderLink
from raftkeeper.migration.takeover.mirror import Mirror, ReleaseUnknown
from raftkeeper.migration.takeover.quorum_protocol import QuorumObserver, QuorumWitness
from raftkeeper.migration.takeover.source_ensemble import CONTROL_S, ZooKeeperEnsemble, within

STEP_S: Final = 10.0
"""The time limit for most steps. By default, the leader also waits this long for a follower (`syncLimit`)."""
REVOKE_S: Final = 2.0
"""How long an abort waits for the target if no release was sent. The source is down meanwhile."""
CHECK_LATENCIES: Final = 3
CHECK_S_MIN: Final = 0.1
CHECK_S_MAX: Final = 2.0
"""The bounds of the time for which the second marker must stay uncommitted."""


class Aborted(ClientError):
    """The cutover failed, and the source serves again."""


class FencedClients(Protocol):
    """What the fence must know about the source's clients."""

    async def count(self, *, stopped: int) -> None:
        """Count them on the servers that run, while `stopped` others do not."""

    def limits_s(self) -> Mapping[str, float]:
        """Return each limit of the time without a server that their sessions survive, keyed by its description."""

    async def check_routes(self, timeout_s: float) -> None:
        """Raise ClientError unless their addresses lead to the target, after waiting for up to `timeout_s`."""


class Fence:
    """One attempt to cut over. Afterward, `observer` is closed and its shadow must not be used again."""

    def __init__(
        self,
        source: ZooKeeperEnsemble,
        observer: LeaderLink[QuorumObserver],
        mirror: Mirror,
        notify: Callable[[str], None],
        *,
        limits_s: Mapping[str, float],
        clients: FencedClients,
    ) -> None:
        """Prepare the attempt. `limits_s` has each limit of the pause, keyed by its description."""
        self._limits_s = {**limits_s, "the time limit of both stops": 2 * STEP_S}
        self._clients = clients
        assert observer.role.shadow is not None
        self._source, self._observer, self._mirror, self._notify = source, observer, mirror, notify
        self._shadow = observer.role.shadow
        self._loop = asyncio.get_running_loop()
        self._witnesses: list[LeaderLink[QuorumWitness]] = []
        self._connections = ExitStack()
        self._connections.callback(observer.close)
        self._has_sent_release = False
        self._paused_at = 0.0
        self._stop_s = 0.0
        """The duration of the first stop."""
        leader = observer.leader
        # Starting with the most distant IDs keeps the rest consecutive, which is how a StatefulSet shrinks.
        followers = [voter for voter in source.voters if voter != leader]
        followers.sort(key=lambda voter: -abs(voter.number - leader.number))
        spare = len(followers) // 2
        self._spare, self._needed = followers[:spare], followers[spare : 2 * spare]
        self._rest = [one for one in source.members if one not in followers[: 2 * spare]]

    async def run(self, summarize: Callable[[], str]) -> float:
        """Stop the source and release the target. Return for how many seconds neither accepted writes.

        Raises:
            Aborted: The cutover failed or was canceled, and the source has been restored.
            ClientError: It failed, and the source may be down.
        """
        try:
            with self._connections:
                await self._stop_source()
            self._has_sent_release = True
            paused = f"writes paused for {self._loop.time() - self._paused_at:.1f} s"
            await self._mirror.release(self._shadow, f"{summarize()}; {paused}")
        except (Exception, asyncio.CancelledError) as error:
            abort = asyncio.create_task(self._abort(str(error) or "it was interrupted"))
            while not abort.done():
                with suppress(asyncio.CancelledError):  # a signal must not leave the source stopped
                    await asyncio.wait([abort])
            if failure := abort.result():
                raise failure from error
        return round(self._loop.time() - self._paused_at, 3)

    async def _stop_source(self) -> None:
        await self._stop_spare_followers()
        async with within(CONTROL_S, "counting the clients"):
            await self._clients.count(stopped=len(self._spare))
        async with within(STEP_S, "attaching in place of the stopped followers"):
            # These sockets predate the marker, so they cannot lead to a later leader, which would count their votes.
            sockets = [await self._dial() for _ in self._spare]
            latency_s = await self._confirm_leader()
            await self._attach_witnesses(sockets)
        await self._switch()
        self._paused_at = self._loop.time()
        await self._stop_needed_followers()
        async with within(STEP_S, "collecting the last proposals"):
            marker = await self._find_end()
            checked_at = self._loop.time() + min(
                max(CHECK_LATENCIES * latency_s, CHECK_S_MIN), CHECK_S_MAX
            )
            await self._import_proposals(marker)
            await self._mirror.push(self._shadow, STEP_S)
        await self._check_no_quorum(marker, checked_at)
        await self._stop_leader()
        if self._shadow.zxid != marker:
            raise ClientError(f"the last zxid is {self._shadow.zxid:#x}, expected {marker:#x}")

    async def _stop_spare_followers(self) -> None:
        """Stop the followers that the quorum can spare, as a rehearsal of the stops during the pause."""
        before = set(await self._source.modes())
        started_at = self._loop.time()
        await self._stop(self._spare, CONTROL_S)
        self._stop_s = self._loop.time() - started_at
        self._check_speed({**self._limits_s, **self._clients.limits_s()})
        await self._check_stay_down(before)

    def _check_speed(self, limits_s: Mapping[str, float], switch_s: float | None = None) -> None:
        """Raise ClientError if two more stops, and the switch if it is given, would exceed a limit."""
        total_s = 2 * self._stop_s + (switch_s or 0)
        for name, limit_s in limits_s.items():
            if total_s < limit_s:
                continue
            if switch_s is None:
                raise ClientError(
                    f"the first stop took {self._stop_s:.1f} s, so two more would pause writes for {total_s:.1f} s,"
                    f" but {name} allows {limit_s:g} s. Use a faster stop, such as SIGKILL"
                )
            raise ClientError(
                f"the switch took {switch_s:.1f} s, so with two more stops a client could be without a server for"
                f" {total_s:.1f} s, but {name} allows {limit_s:g} s. Use a faster switch"
            )

    async def _switch(self) -> None:
        """Direct the clients to the target, and verify that while the source still has its quorum.

        From the start of the switch, a client that loses its connection finds no server until the release.
        """
        # Read these first, because a session that expires during the switch would no longer set a limit.
        limits_s = self._clients.limits_s()
        started_at = self._loop.time()
        async with within(CONTROL_S, "switching the clients to the target"):
            await self._source.control.switch("target")
        switch_s = self._loop.time() - started_at
        self._check_speed(limits_s, switch_s)
        # Leave half of the remaining time for switching back.
        left_s = min(limits_s.values(), default=math.inf) - switch_s - 2 * self._stop_s
        async with within(CONTROL_S, "probing the clients' addresses"):
            await self._clients.check_routes(min(left_s / 2, STEP_S))
        await self._mirror.push(self._shadow, STEP_S)
        self._check_speed(limits_s, self._loop.time() - started_at)

    async def _check_stay_down(self, before: set[str]) -> None:
        """Raise ClientError unless the spare followers are down, and stay down. `before` has the serving addresses."""
        stopped = before - await self._source.running()
        if len(stopped) < len(self._spare):
            raise ClientError(
                "the stop command returned while its server was still running. It must wait until the server is"
                " dead. If it has queued a stop, cancel that"
            )
        self._notify(f"checking for {self._source.watch_s:g} s that no stopped server comes back")
        deadline = self._loop.time() + self._source.watch_s
        while self._loop.time() < deadline:
            await asyncio.sleep(RETRY_S)
            self._observer.check()
            await self._mirror.push(self._shadow, STEP_S)
            running = await self._source.running()
            if len(stopped - running) < len(self._spare):
                # A server that comes back after the release would form a quorum with stale data.
                raise ClientError(
                    f"{', '.join(sorted(stopped & running))} was stopped, but runs again. Stop it through its"
                    " supervisor, and suspend configuration management"
                )

    async def _dial(self) -> socket.socket:
        return self._connections.enter_context(await self._source.dial(self._observer.leader))

    async def _confirm_leader(self) -> float:
        """Prove that all running voters follow this leader. Return the latency of a commit."""
        sent_at = self._loop.time()
        await self._observer.mark()
        return self._loop.time() - sent_at

    async def _attach_witnesses(self, sockets: Sequence[socket.socket]) -> None:
        for voter, sock in zip(self._spare, sockets, strict=True):
            witness = QuorumWitness(voter.number, self._source.credential)
            link = LeaderLink(self._observer.leader, witness)
            self._connections.callback(link.close)
            self._witnesses.append(link)
            await link.open(sock, self._source.tls)
            await link.synchronized()

    async def _stop_needed_followers(self) -> None:
        await self._stop(self._needed, STEP_S)

    async def _find_end(self) -> int:
        """Return the zxid of a proposal that can never commit, so that no later one can."""
        return await self._witnesses[0].mark()

    async def _import_proposals(self, marker: int) -> None:
        witness = self._witnesses[0].role
        await self._observer.until(lambda: self._shadow.zxid >= witness.committed)
        for zxid, transaction in witness.proposals.items():
            if zxid <= marker:
                self._shadow.apply(transaction)

    async def _check_no_quorum(self, marker: int, until: float) -> None:
        """Catch a stop command that succeeded without stopping its server."""
        await asyncio.sleep(until - self._loop.time())
        async with within(STEP_S, "checking that the source has no quorum"):
            await self._witnesses[0].mark()  # a slow link would hide a commit
        if self._witnesses[0].role.committed >= marker:
            raise ClientError(
                "the source still commits writes, so the stop command returned before a server had stopped"
            )

    async def _stop_leader(self) -> None:
        await self._stop(self._rest, STEP_S)
        async with within(STEP_S, "waiting for the stopped leader's connection to close"):
            await self._observer.until(lambda: self._observer.was_closed_by_leader)

    async def _stop(self, members: Sequence[Member], timeout_s: float) -> None:
        step = f"stopping {', '.join(f'server.{member.number}' for member in members)}"
        self._notify(step)
        async with within(timeout_s, step):
            self._observer.check()
            for link in self._witnesses:
                link.check()
            await self._source.stop(members)

    async def _abort(self, reason: str) -> ClientError | None:
        """Restore the source if that is safe. Return the error to report, or None if the release took effect."""
        self._notify(f"aborting the cutover: {reason}")
        try:
            await self._mirror.revoke(CONTROL_S if self._has_sent_release else REVOKE_S)
        except Superseded as error:
            return None if isinstance(error, AlreadyComplete) and self._has_sent_release else error
        except ReleaseUnknown:
            if self._has_sent_release:
                return ClientError(
                    f"the target may or may not have been released: {reason}. Do not start ZooKeeper. When the"
                    " target is available, run the command with --resume, which restores the source if that is safe"
                )
        try:
            await self._source.restore()
            await self._source.keep_serving()
        except ClientError as error:
            return ClientError(
                f"the cutover was aborted ({reason}), and the source could not be restored: {error}. The target"
                " was not released, so start every ZooKeeper server and direct the clients to them"
            )
        return Aborted(
            f"the cutover was aborted: {reason}. The source serves again",
            "To try again, use --resume.",
        )
