"""The phases of a takeover: preflight, following the leader, and the cutover."""

import asyncio
from collections.abc import Callable, Sequence
from contextlib import closing, suppress
from dataclasses import dataclass
from functools import partial
from itertools import islice
from typing import Final

from raftkeeper.client.errors import ClientError, ConnectionLost
from raftkeeper.client.session import CONNECT_S, CannotReach, Server
from raftkeeper.headroom.resource_checks import ZNODE_BYTES_MIN, check_memory
from raftkeeper.migration.conversion.report import INCONCLUSIVE_DIGEST
from raftkeeper.migration.supervision.client_settings import Objection
from raftkeeper.migration.supervision.ownership import ALREADY_COMPLETE, REPORT_S, read_record
from raftkeeper.migration.supervision.preflight import CONFIRMATION, Preflight
from raftkeeper.migration.supervision.server_status import zookeeper_modes
from raftkeeper.migration.takeover.arrivals import Arrivals
from raftkeeper.migration.takeover.clients import SourceClients
from raftkeeper.migration.takeover.fence import STEP_S, Fence
from raftkeeper.migration.takeover.link import LeaderLink
from raftkeeper.migration.takeover.mirror import Mirror, check_target, mirroring
from raftkeeper.migration.takeover.missing_sessions import (
    MissingSession,
    list_connected,
    summarize_missing,
)
from raftkeeper.migration.takeover.quorum_protocol import QuorumObserver
from raftkeeper.migration.takeover.shadow import Shadow
from raftkeeper.migration.takeover.source_ensemble import (
    CONTROL_S,
    ZooKeeperEnsemble,
    within,
)
from raftkeeper.protocol.wire import format_hex
from raftkeeper.server.basics.node_error import InsufficientResources
from raftkeeper.text.wording import count
from raftkeeper.transfer.importer import connected_as_superuser

PUSH_S: Final = 0.05
"""The interval between imports of the shadow's changes."""
NO_LEADER_S_MAX: Final = 300.0
"""How long a migration that has followed a leader waits for the next one."""
COUNT_S: Final = 0.1
"""The interval at which the released target's sessions are counted."""


class ClientsMissing(ClientError):
    """The target has been released, but its clients are not known to have arrived."""


async def why_no_takeover(source: Server, root: str) -> str:
    """Return why a takeover cannot migrate `root` from `source`, or '' if it can, or raise CannotReach."""
    if root != "/":
        return "a takeover cannot migrate a subtree"
    modes = set((await zookeeper_modes(source)).values())
    if not modes:
        raise CannotReach(
            f"cannot reach {source.addresses}: no server reports its mode to the srvr command",
            "If the source does not allow srvr, select a method with --source-config or --znode-copy.",
        )
    if "other" in modes:
        return "the source is not Apache ZooKeeper"
    return "the source is a standalone server" if "standalone" in modes else ""


@dataclass(slots=True)
class Takeover:
    """One run of a takeover."""

    source: ZooKeeperEnsemble
    preflight: Preflight
    notify: Callable[[str], None]
    new_shadow: Callable[[int], Shadow] = Shadow
    new_fence: type[Fence] = Fence
    new_clients: type[SourceClients] = SourceClients
    is_following: bool = False
    """Whether the target has received the whole state, so that a cutover can be requested."""
    is_cutting_over: bool = False
    shadow: Shadow | None = None
    pause_s: float | None = None
    """After the release, the time for which neither side accepted writes."""
    arrivals: Arrivals | None = None
    missing: Sequence[MissingSession] = ()
    """The sessions that did not resume, once `arrivals` is decided."""
    _clients: SourceClients | None = None
    _is_requested: bool = False

    @property
    def awaits_request(self) -> bool:
        """Whether only the request for the cutover is missing."""
        return self.is_following and not self._is_requested

    def cut_over(self) -> None:
        """Request the cutover. It starts when the target has caught up, if the preflight passes."""
        self._is_requested = True

    def state(self) -> str:
        """Return the progress in one line."""
        if self.shadow is None:
            return "receiving the leader's snapshot"
        if self.arrivals is not None:
            return self.arrivals.describe()
        phase = "following changes" if self.is_following else "copying"
        return f"{'cutting over' if self.is_cutting_over else phase}: {self._contents()}"

    async def check(self, *, resume: bool) -> str:
        """Run the preflight without changing either side or running the user's commands, and return a summary."""
        await check_target(self.preflight.target, resume=resume)
        await self.source.check_serving()
        await self._check_memory()
        with closing(await self._observe(CONNECT_S)) as link:
            self.preflight.require(await self._inspect(link, tries_commands=False))
            link.check()
        return f"{self._contents()} can be migrated; nothing was written"

    async def run(self, *, resume: bool) -> str:
        """Follow the source until the cutover is requested, cut over, await the clients, and return a summary.

        Raises:
            AlreadyComplete: The target was released earlier.
            ClientsMissing: The target was released, but clients have not arrived.
            ClientError: The migration failed.
        """
        if not await check_target(self.preflight.target, resume=resume):
            await self.source.check_serving()
            # A resumed run is not refused, because it may have to restart the source.
            await self._check_memory()
        # In this order, a process that can still start the source has made every earlier release fail.
        async with within(CONTROL_S, "taking control of the source"):
            await self.source.control.claim()
        async with mirroring(self.preflight.target, self.notify, resume=resume) as mirror:
            await self.follow(mirror)
            await self._retire_source()
            return await self._await_clients(mirror)

    async def recall(self) -> str:
        """Return the summary for a target that an earlier process released, or raise ClientsMissing as that did."""
        async with connected_as_superuser(self.preflight.target, CONNECT_S) as session:
            record, _ = await read_record(session)
        if record and record.phase != "complete" and "clients" not in self.preflight.accepted:
            raise ClientsMissing(
                f"the target was released earlier, but not all clients were seen to arrive: {record.message}",
                "If your applications work, pass --accept clients.",
            )
        return ALREADY_COMPLETE

    async def follow(self, mirror: Mirror) -> None:
        """Mirror one leader after another until the cutover is requested, and then run it."""
        # No earlier process can release any longer, so this undoes a cutover during which one died. Otherwise it
        # changes nothing, but proves that the commands on which an abort depends work.
        await self.source.restore()
        await self._check_control()
        timeout_s = CONNECT_S
        while True:
            with closing(await self._observe(timeout_s)) as link:
                if clients := await self._mirror(link, mirror):
                    self.is_cutting_over = True
                    self._clients = clients
                    fence = self.new_fence(
                        self.source,
                        link,
                        mirror,
                        self.notify,
                        limits_s=self._limits_s(),
                        clients=clients,
                    )
                    self.pause_s = await fence.run(self._summarize)
                    return
            # The link is cyclic garbage, which must not keep a tree alive.
            link.role.shadow = None
            self.notify(f"lost the link to server.{link.leader.number}: {link.error}; reconnecting")
            timeout_s = NO_LEADER_S_MAX

    async def _retire_source(self) -> None:
        # The target serves, so a failure must not end the run. The operator reports a source that can still start.
        try:
            async with within(STEP_S, "keeping the source from starting again"):
                await self.source.control.retire()
        except ClientError as error:
            self.notify(f"the source may still be started on its old data: {error}")

    async def _check_memory(self) -> None:
        # ZooKeeper's data size is no lower bound, because it counts the full path of every znode.
        try:
            check_memory(await self.source.count_znodes() * ZNODE_BYTES_MIN)
        except InsufficientResources as error:
            raise ClientError(f"{error}; {error.hint}") from error

    async def _check_control(self) -> list[str]:
        async with within(CONTROL_S, "checking that the source can be stopped"):
            return await self.source.control.check()

    async def _observe(self, timeout_s: float) -> LeaderLink[QuorumObserver]:
        link = await self.source.observe(self.shadow, self.new_shadow, timeout_s)
        self.shadow = link.role.shadow
        return link

    async def _mirror(
        self, link: LeaderLink[QuorumObserver], mirror: Mirror
    ) -> SourceClients | None:
        """Import the link's changes. Return the clients when the cutover can start, and None if the link was lost."""
        assert self.shadow is not None
        loop = asyncio.get_running_loop()
        report_at = 0.0
        while link.error is None:
            await mirror.push(self.shadow)
            if not self.is_following:
                self.is_following = True
                self.notify(
                    f"{self.state()}. To cut over, type {CONFIRMATION} on a terminal, or send SIGUSR1"
                )
            is_requested = self._is_requested
            inspect = partial(self._inspect, link, tries_commands=is_requested)
            if await self.preflight.permits(inspect, is_requested=is_requested):
                clients = await self._survey(link)
                await mirror.report("cutting over", self.shadow.znodes, self.state())
                await mirror.push(self.shadow)
                if link.error is None:
                    return clients
            elif is_requested:
                # The preflight refused it. Only a new request may start the cutover.
                self._is_requested = False
            elif loop.time() >= report_at:
                phase, message = self.preflight.progress(self.state())
                await mirror.report(phase, self.shadow.znodes, message)
                report_at = loop.time() + REPORT_S
            await asyncio.sleep(PUSH_S)
        if not isinstance(link.error, ConnectionLost):
            raise link.error
        return None

    async def _survey(self, link: LeaderLink[QuorumObserver]) -> SourceClients:
        assert self.shadow is not None
        clients = self.new_clients(self.source, self.preflight, self.shadow, self.notify)
        async with within(CONTROL_S, "finding the source's clients and their addresses"):
            await clients.survey(link.role.membership)
        return clients

    async def _inspect(
        self, link: LeaderLink[QuorumObserver], *, tries_commands: bool
    ) -> list[Objection]:
        """Run the shared checks and those of a takeover. `tries_commands` also runs the start and switch commands."""
        assert self.shadow is not None
        state = self.shadow.state
        membership = link.role.membership
        objections = await self.preflight.inspect(state.schemes(), membership)
        try:
            await self.source.check_observers(membership)
        except ClientError as error:
            objections.append(Objection(str(error), "observers"))
        try:
            await self.source.check_serving()
            async with within(STEP_S, "verifying the source's digest"):
                with suppress(ConnectionLost):  # the caller reconnects
                    await self._close_probe_sessions(link)
                    await link.mark(with_digest=True)
            self.shadow.verify()
            if tries_commands:  # an abort needs them, and their credentials may have expired
                await self.source.restore()
            warnings = await self._check_control()
            if self.source.election_ports is not None:
                objections += await self.source.election_ports.check_open(self.source.members)
            objections += (await self._survey(link)).objections()
        except ClientError as error:
            return [Objection(str(error)), *objections]
        if state.is_digest_inconclusive:
            warnings.append(INCONCLUSIVE_DIGEST)
        return objections + [Objection(text, is_warning=True) for text in warnings]

    async def _close_probe_sessions(self, link: LeaderLink[QuorumObserver]) -> None:
        """Close the sessions that the source did not let the login probe close. The quorum port needs no such login."""
        # Otherwise, their short timeout would limit the cutover, and they would be imported.
        sessions = self.preflight.open_sessions
        while sessions:
            await link.close_session(sessions[-1])
            sessions.pop()

    def _limits_s(self) -> dict[str, float]:
        if sync_limit_ms := self.preflight.settings.sync_limit_ms:
            return {"the source's syncLimit": sync_limit_ms / 1000}
        return {}

    async def _await_clients(self, mirror: Mirror) -> str:
        assert self._clients is not None
        assert self.pause_s is not None
        self.notify(
            f"the target serves, after a pause of {self.pause_s:.2f} s. Waiting for the clients"
        )
        now = asyncio.get_running_loop().time
        released_at = now()
        assert mirror.release_sent_at is not None
        unconfirmed_s = released_at - mirror.release_sent_at
        arrivals = self._clients.expect(self.pause_s, unconfirmed_s)
        self.arrivals = arrivals
        while not arrivals.is_decided:
            await asyncio.sleep(COUNT_S)
            awaited = await mirror.count_awaited()
            arrivals.update(now() - released_at, awaited)
        self.missing = await self._find_missing(mirror, arrivals)
        for session in self.missing:
            self.notify(f"not resumed: {session.describe()}")
        names = f". {summarize_missing(self.missing)}" if self.missing else ""
        summary = (
            f"{self._summarize()}; writes paused for {self.pause_s:.1f} s; {arrivals.describe()}"
        )
        if arrivals.has_failed and "clients" not in self.preflight.accepted:
            message = f"{arrivals.describe()}. {arrivals.advise()}{names}"
            await mirror.conclude("clients missing", message)
            raise ClientsMissing(f"the target serves, but clients are missing: {message}")
        if arrivals.has_failed:
            summary += ". The missing clients were accepted, so check that your applications work"
        summary += names
        await mirror.conclude("complete", summary)
        return summary

    async def _find_missing(self, mirror: Mirror, arrivals: Arrivals) -> list[MissingSession]:
        assert self.shadow is not None
        missing = []
        if arrivals.awaited:
            connected = await list_connected(self.preflight.target)
            missing = mirror.imported.find_missing(arrivals.awaited, connected)
        expired = islice(reversed(self.shadow.expired_sessions), arrivals.expired)
        return missing + [MissingSession(format_hex(session), 0) for session in expired]

    def _contents(self) -> str:
        assert self.shadow is not None
        sessions = len(self.shadow.session_timeouts_ms())
        return f"{count(self.shadow.znodes, 'znode')} and {count(sessions, 'session')}"

    def _summarize(self) -> str:
        return f"{self._contents()} were copied and verified; the source was {self.source.clients.addresses}"
