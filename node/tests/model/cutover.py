"""A deterministic simulation of a takeover (docs/design/migration.md#takeover).

The shipped protocol, link, shadow, fence and restore run on simulated time. ZooKeeper, the user's commands and the
target are models. A *step* is each point at which the tool acts on one of them, or an action completes. A scenario
injects faults at given steps. When the tool ends without a release, the faults are repaired and it is resumed.

Assumptions: the target applies a release atomically, and only from the process that owns the import. Disks are
durable. A supervisor's restart and a queued stop take effect within the watch. One tool runs at a time.
"""

import asyncio
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from enum import Enum, auto
from typing import Any, cast

from tests.model.zab import NETWORK_US, SECOND_US, LearnerHandler, Peer, Violation, Zab

from harness.sim.event_loop import SimEventLoop
from harness.sim.loop import MachineLoop, SimLoop, Step
from raftkeeper.client.errors import ClientError
from raftkeeper.client.session import CannotReach, Server
from raftkeeper.migration.config.members import Member
from raftkeeper.migration.supervision.ownership import Superseded
from raftkeeper.migration.supervision.preflight import Preflight
from raftkeeper.migration.takeover.clients import SourceClients
from raftkeeper.migration.takeover.control import Side
from raftkeeper.migration.takeover.fence import Fence
from raftkeeper.migration.takeover.mirror import AlreadyComplete, Mirror, ReleaseUnknown
from raftkeeper.migration.takeover.phases import Takeover
from raftkeeper.migration.takeover.quorum_protocol import OBSERVER_ID
from raftkeeper.migration.takeover.routes import ClientRoute, ClientRoutes, Failures
from raftkeeper.migration.takeover.shadow import Shadow
from raftkeeper.migration.takeover.source_ensemble import ZooKeeperEnsemble

SESSION_TIMEOUT_US = 4 * SECOND_US
"""ZooKeeper's default minimum. A client gives up its locks after two thirds of it without a response."""
WRITE_INTERVAL_US = 250_000
COMMAND_S = 0.01
WATCH_S = 1.0
DELAY_US = 800_000
"""When a queued stop or a supervisor's restart takes effect."""
PARTITION_US = 20 * SECOND_US
RUN_US_MAX = 600 * SECOND_US

LOST_WRITE = "an acknowledged write is missing on the target"
TWO_HOLDERS = "a lock has two holders"
STOPPED_LATER = "a server stops after the tool has reported that the source serves"
SUPERSEDED = "another process owns the import"


class Stop(Enum):
    """How a stop command behaves."""

    HONEST = auto()
    SLOW = auto()
    """It stops the servers at once, and returns after five seconds."""
    HANGS = auto()
    """It never returns, and the servers stop after the tool has given up."""
    FAILS = auto()
    """It stops one server, and reports an error."""
    EARLY = auto()
    """It returns half a second before the servers stop."""
    MISSES_ONE = auto()
    """It reports success, but leaves one server running."""
    LIES = auto()
    """It reports success, and does nothing."""
    QUEUED = auto()
    """It reports success, and the servers stop after an abort has found them running."""
    SUPERVISED = auto()
    """It stops the servers, and a supervisor starts them again."""


Fault = Callable[["Cutover"], None]


@dataclass(frozen=True, slots=True)
class Scenario:
    voters: int
    faults: tuple[tuple[int, Fault], ...] = ()
    """Each fault with the number of the step at which it occurs."""
    stops: tuple[Stop, Stop, Stop] = (Stop.HONEST,) * 3
    """The behavior of the three stop commands of the first attempt."""
    fence: type[Fence] = Fence
    watch_s: float = WATCH_S
    sync_limit_ms: int = 0
    session_limit_s: float = 0
    """How long the sessions survive without a server, or 0 for no limit."""
    switch_s: float = COMMAND_S
    """The duration of the first attempt's switch."""
    missed: tuple[int, ...] = ()
    """The servers whose addresses the first attempt's switch does not redirect."""
    propagation_s: float = 0
    """How long a switch takes to have an effect after its command has returned."""


class Cutover:
    """One simulated migration. `run` raises Violation if it breaks a promise."""

    def __init__(self, scenario: Scenario) -> None:
        self.scenario = scenario
        self.loop = SimLoop()
        self.zab = Zab(self.loop, scenario.voters, self.step)
        self.steps = 0
        self.stops = list(scenario.stops)
        self.clients_reach: Side = "source"
        self.missed: tuple[int, ...] = ()
        self.is_target_up = True
        self.owner: ModelMirror | None = None
        self.released: set[int] | None = None
        """The writes that the target had at the release."""
        self.outcomes: list[str] = []
        """How each run of the tool ended: '' after a release, and otherwise the error."""
        self.tool = Tool(self)

    def run(self) -> Cutover:
        self._write_periodically()
        for _ in range(len(self.scenario.faults) + 2):
            self.tool.start()
            while self.tool.machine.alive:
                self.loop.run_until(self.loop.now_us + 100_000)
                if self.loop.now_us > RUN_US_MAX:
                    raise Violation("the tool hangs")
            if self.released is not None:
                break
            self.zab.heal()
            self.is_target_up, self.stops, self.tool = True, [], Tool(self)
            self.loop.run_until(self.loop.now_us + SECOND_US)
            if self.released is not None:  # it was in flight
                break
            if not self.scenario.faults and not all(p.is_running for p in self.zab.peers.values()):
                raise Violation(STOPPED_LATER)
        else:
            raise Violation(f"the migration never completes: {self.outcomes[-1]}")
        # By now, a holder that still hears from the source would outlast its session on the target.
        self.loop.run_until(self._released_us + SESSION_TIMEOUT_US // 3)
        has_two_holders = bool(self.zab.reigns)
        self.loop.run_until(self.loop.now_us + SECOND_US)
        if self.zab.acknowledged - self.released - {0}:
            raise Violation(LOST_WRITE)
        if has_two_holders or self.zab.reigns:
            raise Violation(TWO_HOLDERS)
        if self.clients_reach != "target" or self.missed:
            raise Violation("clients cannot reach the target")
        return self

    def step(self) -> None:
        self.steps += 1
        self.zab.write()
        for step, fault in self.scenario.faults:
            if step == self.steps:
                self.loop.after(0, fault, self)

    async def act(self, duration_s: float, effect: Callable[[], object] = lambda: None) -> None:
        """Perform an action that takes effect halfway through its duration, even if the tool has died."""
        self.step()
        self.loop.after(round(duration_s * SECOND_US / 2), effect)
        await asyncio.sleep(duration_s * 0.75)
        self.step()
        await asyncio.sleep(duration_s * 0.25)

    def release(self, mirror: ModelMirror, writes: set[int]) -> None:
        if self.owner is mirror and self.is_target_up and self.released is None:
            self.released, self._released_us = writes, self.loop.now_us

    def _write_periodically(self) -> None:
        self.zab.write()
        self.loop.after(WRITE_INTERVAL_US, self._write_periodically)

    # Faults

    def crash_tool(self) -> None:
        self.tool.exit("crashed")

    def interrupt_tool(self) -> None:
        self.tool.machine.soon(self.tool.interrupt)

    def crash_server(self, number: int) -> None:
        self.zab.kill(self.zab.peers[number])

    def isolate_leader(self) -> None:
        """Partition the leader from its followers. The tool is descheduled long enough for them to elect another."""
        for reign in self.zab.reigns[-1:]:
            self.zab.isolate(reign.leader)
        self.tool.machine.stalled_until_us = self.loop.now_us + SECOND_US
        self.loop.after(PARTITION_US, self.zab.heal)

    def elect_again(self) -> None:
        for reign in self.zab.reigns:
            reign.end()
        self.tool.machine.stalled_until_us = self.loop.now_us + SECOND_US

    def slow_links(self) -> None:
        self.zab.link_delay_us = SECOND_US

    def slow_observer(self) -> None:
        for handler in self.tool.handlers:
            if handler.server_id == OBSERVER_ID:
                handler.extra_delay_us = SECOND_US

    def slow_disks(self) -> None:
        self.zab.fsync_us = SECOND_US // 20

    def freeze_links(self) -> None:
        for handler in self.tool.handlers:
            handler.is_frozen = True

    def reset_links(self) -> None:
        for handler in self.tool.handlers:
            handler.reset()

    def lose_target(self) -> None:
        self.is_target_up = False

    def supersede_tool(self) -> None:
        """Give the import to another process, which is then responsible for the source."""
        if self.owner is not None and self.released is None:
            self.owner.is_superseded, self.owner = True, None


class ToolLoop(SimEventLoop):
    async def create_connection(self, protocol_factory: Any, *, sock: Any, **_: Any) -> Any:  # type: ignore[override]
        return await super().create_connection(protocol_factory, sock=sock)


class Tool:
    """One process of `raftkeeper migrate --resume --cutover`."""

    def __init__(self, world: Cutover) -> None:
        self.machine = MachineLoop(world.loop, self._guard)
        self.handlers: list[LearnerHandler] = []
        self.has_sent_release = False
        self._world = world
        self._event_loop = ToolLoop(self.machine)
        self._task: asyncio.Task[None] | None = None

    def start(self) -> None:
        self._task = self._event_loop.create_task(self._main())

    def interrupt(self) -> None:
        if self._task is not None:
            self._task.cancel()

    def exit(self, outcome: str) -> None:
        if self.machine.alive:
            self.machine.alive = False
            self._world.outcomes.append(outcome)
            self._guard(self._event_loop.close, ())
            for handler in self.handlers:
                handler.abort()

    async def _main(self) -> None:
        world, outcome = self._world, ""
        members = [Member(number, f"zk-{number}", 2888) for number in world.zab.peers]
        clients = Server(",".join(member.host for member in members))
        source = ModelEnsemble(
            clients, members, control := ModelControl(world), watch_s=world.scenario.watch_s
        )
        preflight = ModelPreflight(Server("rk"), lambda _: None, is_unattended=True)
        preflight.settings.sync_limit_ms = world.scenario.sync_limit_ms
        takeover = Takeover(
            source,
            preflight,
            lambda _: None,
            new_fence=world.scenario.fence,
            new_clients=ModelClients,
        )
        takeover.cut_over()
        world.owner = ModelMirror(world)
        try:
            await takeover.follow(cast("Mirror", world.owner))
        except (ClientError, asyncio.CancelledError) as error:
            outcome = str(error) or "interrupted"
        if not outcome and world.released is None:
            raise Violation("the tool reports a release that did not happen")
        if "The source serves again" in outcome and world.clients_reach != "source":
            raise Violation("the tool reports a source that clients cannot reach")
        if "may or may not" in outcome and not self.has_sent_release:
            raise Violation("the tool doubts a release that it never sent")
        must_restore = "may or may not" not in outcome and outcome != SUPERSEDED
        if control.has_stopped and world.released is None and must_restore:
            raise Violation("the tool exits without starting the source again")
        world.loop.after(0, self.exit, outcome)

    def _guard(self, step: Step, arguments: tuple[Any, ...]) -> None:
        asyncio._set_running_loop(self._event_loop)
        try:
            step(*arguments)
        finally:
            asyncio._set_running_loop(None)


class ModelPreflight(Preflight):
    async def inspect(self, *_: object) -> list[Any]:  # type: ignore[override]
        return []


class ModelClients(SourceClients):
    @property
    def _world(self) -> Cutover:
        return cast("ModelControl", self._source.control).world

    def limits_s(self) -> dict[str, float]:
        # The timeouts of the model's sessions are the numbers of its writes.
        limit_s = self._world.scenario.session_limit_s
        return {"the session timeout": limit_s} if limit_s else {}

    async def _probe(self, routes: Sequence[ClientRoute]) -> Failures:
        world = self._world
        await world.act(COMMAND_S)
        missed = world.missed if world.clients_reach == "target" else world.zab.peers
        return {ClientRoute(f"zk-{number}:2181"): "ZooKeeper still answers" for number in missed}


class ModelControl:
    def __init__(self, world: Cutover) -> None:
        self.world = world
        self.has_stopped = False

    async def claim(self) -> None:
        pass

    async def check(self) -> list[str]:
        return []

    async def stop(self, members: Sequence[Member]) -> None:
        world, self.has_stopped = self.world, True
        behavior = world.stops.pop(0) if world.stops else Stop.HONEST
        peers = [world.zab.peers[member.number] for member in members]
        victims = {Stop.FAILS: peers[:1], Stop.MISSES_ONE: peers[:-1], Stop.LIES: []}
        delays_us = {
            Stop.EARLY: SECOND_US // 2,
            Stop.QUEUED: DELAY_US,
            Stop.HANGS: 10 * SECOND_US + 100_000,
        }
        for peer in victims.get(behavior, peers):
            world.loop.after(delays_us.get(behavior, 5 * NETWORK_US), world.zab.kill, peer)
            if behavior is Stop.SUPERVISED:
                world.loop.after(DELAY_US, world.zab.start, peer)
        await world.act({Stop.SLOW: 5, Stop.HANGS: 3600}.get(behavior, COMMAND_S))
        if behavior is Stop.FAILS:
            raise ClientError("the stop command failed")

    async def start(self, members: Sequence[Member]) -> None:
        zab, self.has_stopped = self.world.zab, False
        await self.world.act(COMMAND_S, lambda: [zab.start(zab.peers[m.number]) for m in members])

    async def switch(self, side: Side) -> None:
        world = self.world
        is_first = side == "target" and not world.outcomes
        delay_us = round(world.scenario.propagation_s * SECOND_US) if side == "target" else 0

        def redirect() -> None:
            world.clients_reach = side
            world.missed = world.scenario.missed if is_first else ()

        duration_s = world.scenario.switch_s if is_first else COMMAND_S
        await world.act(duration_s, lambda: world.loop.after(delay_us, redirect))

    async def retire(self) -> None:
        """Do nothing, as on hosts."""

    async def routes(self, servers: Sequence[ClientRoute]) -> ClientRoutes:
        return ClientRoutes(servers=servers)


class ModelEnsemble(ZooKeeperEnsemble):
    @property
    def _world(self) -> Cutover:
        return cast("ModelControl", self.control).world

    async def dial(self, member: Member) -> Any:
        self._world.step()
        await asyncio.sleep(NETWORK_US / SECOND_US)
        peer = self._world.zab.peers[member.number]
        if peer.reign is None or peer.reign.leader is not peer:
            raise ConnectionRefusedError
        self._world.tool.handlers.append(LearnerHandler(peer.reign, self._world.tool.machine))
        self._world.step()
        return self._world.tool.handlers[-1]

    async def count_connections(self, membership: str, stopped: int = 0) -> float:
        return stopped  # the only client connects during the rehearsal

    async def running(self) -> set[str]:
        return {f"zk-{n}:2181" for n, peer in self._world.zab.peers.items() if peer.is_running}

    async def modes(self) -> dict[str, str]:
        def mode(peer: Peer) -> str:
            return "leader" if peer.reign and peer.reign.leader is peer else "follower"

        peers: Mapping[int, Peer] = self._world.zab.peers
        return {f"zk-{number}:2181": mode(peer) for number, peer in peers.items() if peer.reign}


class ModelMirror:
    def __init__(self, world: Cutover) -> None:
        self._world = world
        self.is_superseded = False

    async def report(self, *_: object) -> None:
        pass

    async def push(self, _shadow: Shadow, timeout_s: float = 60) -> None:
        await self._call(lambda: None, timeout_s, CannotReach)

    async def release(self, shadow: Shadow, _summary: str, timeout_s: float = 60) -> None:
        self._world.tool.has_sent_release = True
        writes = set(shadow.session_timeouts_ms())
        await self._call(lambda: self._world.release(self, writes), timeout_s, ReleaseUnknown)

    async def revoke(self, timeout_s: float = 60) -> None:
        await self._call(lambda: setattr(self._world, "owner", None), timeout_s, ReleaseUnknown)
        if self._world.released is not None:
            raise AlreadyComplete("released")

    async def _call(
        self, effect: Callable[[], None], timeout_s: float, error: type[ClientError]
    ) -> None:
        await self._world.act(0.004, effect)
        if self.is_superseded:
            raise Superseded(SUPERSEDED)
        if not self._world.is_target_up:
            await asyncio.sleep(timeout_s)
            raise error("the target is unavailable")
