"""Builds the `Driver`, which runs a node's write path, for real nodes, the simulator and in-memory test nodes."""

import random
from collections.abc import Callable

from raftkeeper._engine import Engine
from raftkeeper.raft import RaftCore
from raftkeeper.server.basics.clock import Clock
from raftkeeper.server.basics.scheduler import Scheduler
from raftkeeper.server.driver.driver import Driver
from raftkeeper.server.ensemble.awaited_members import AwaitedMembers
from raftkeeper.server.ensemble.catch_up_reads import CatchUpReads
from raftkeeper.server.ensemble.disk_latency import DiskLatency
from raftkeeper.server.ensemble.leader_placement import LeaderPlacement
from raftkeeper.server.ensemble.leases import Leases
from raftkeeper.server.ensemble.non_voter_memory import NonVoterMemory
from raftkeeper.server.ensemble.peering import Peering
from raftkeeper.server.ensemble.reconfig_requests import ReconfigRequests
from raftkeeper.server.ensemble.serving_gate import ServingGate
from raftkeeper.server.ensemble.snapshot_installer import SnapshotInstaller
from raftkeeper.server.interfaces import Clients, Loop, PeerLinks, RandInt, Snapshots
from raftkeeper.server.memory.alarm import MemoryAlarm
from raftkeeper.server.peers import PeerSettings, PeerTransport
from raftkeeper.server.settings.ensemble_settings import EnsembleSettings
from raftkeeper.server.state.consistency_check import ConsistencyCheck
from raftkeeper.server.write_path.applier import Applier
from raftkeeper.server.write_path.barriers import Barriers
from raftkeeper.server.write_path.condition_waiters import ConditionWaiters
from raftkeeper.server.write_path.driver_metrics import DriverMetrics
from raftkeeper.server.write_path.stall_buffer import StallBuffer
from raftkeeper.server.write_path.step_runner import StepRunner
from raftkeeper.server.write_path.storage_health import StorageHealth
from raftkeeper.server.write_path.write_stalls import WriteStalls
from raftkeeper.storage import Writer


def build_driver(
    *,
    engine: Engine,
    core: RaftCore,
    writer: Writer,
    clients: Clients,
    clock: Clock,
    loop: Loop,
    record_bytes_max: int,
    first_entry: Callable[[], bytes],
    on_fatal: Callable[[BaseException], None],
    randint: RandInt | None = None,
    links: PeerLinks | None = None,
    snapshots: Snapshots | None = None,
    settings: EnsembleSettings | None = None,
) -> Driver:
    """Create a driver and connect its components.

    Args:
        engine: The state machine, restored from the latest snapshot.
        core: The Raft core, initialized from the recovered log.
        writer: The log writer.
        clients: The client connections.
        clock: The source of monotonic and wall-clock time.
        loop: The event loop on which all components run.
        record_bytes_max: Free log space that the leader needs before it proposes an entry.
        first_entry: Builds the entry that initializes the state of a new ensemble.
        on_fatal: Called once, with the error that stops the node.
        randint: The source of election timeouts. Defaults to the system's random number generator.
        links: The connections to other members. None for a standalone node.
        snapshots: The local snapshot store. Required to install another member's snapshot.
        settings: Timeouts and limits. None selects the defaults.

    Returns:
        A driver that is idle until a `Ticker` starts it.
    """
    settings = settings or EnsembleSettings()
    # A transport that is never started has no links, and discards every message.
    links = links or PeerTransport(PeerSettings(), clock=clock, scheduler=Scheduler(clock))
    randint = randint or random.SystemRandom().randint
    runner = StepRunner(loop, on_fatal)
    metrics = DriverMetrics()
    waiters = ConditionWaiters()
    peering = Peering(
        engine=engine,
        core=core,
        writer=writer,
        clock=clock,
        links=links,
        loop=loop,
        schedule=runner.schedule,
        randint=randint,
        metrics=metrics,
        settings=settings,
        record_bytes_max=record_bytes_max,
    )
    consistency = ConsistencyCheck(
        engine=engine, core=core, clock=clock, links=links, settings=settings
    )

    def on_applied_later() -> None:
        driver.non_voter_memory.check()
        driver.advance()

    writer.wal.is_applied = lambda index: index <= engine.applied_index
    stall_buffer = StallBuffer(core, writer, settings.log_bytes_max)
    applier = Applier(
        engine,
        loop,
        clock,
        runner.guarded,
        read=stall_buffer.read,
        consistency=consistency,
        metrics=metrics,
        clients=clients,
        on_applied_later=on_applied_later,
        election_us=settings.election_us,
    )

    storage_health = StorageHealth(settings)
    awaited_members = AwaitedMembers(core, links, storage_health)
    catch_up_reads = CatchUpReads(
        runner,
        core=core,
        writer=writer,
        loop=loop,
        clock=clock,
        bytes_per_s=settings.catch_up_bytes_per_s,
        is_awaited=awaited_members.includes,
    )
    memory_alarm = MemoryAlarm(engine, core, links, clock, settings.state_bytes_max)
    barriers = Barriers(engine, core)
    leases = Leases(
        engine=engine,
        core=core,
        clock=clock,
        peering=peering,
        barriers=barriers,
        health=storage_health,
        settings=settings,
    )
    reconfigs = ReconfigRequests(
        engine=engine,
        core=core,
        clock=clock,
        links=links,
        waiters=waiters,
        schedule=runner.schedule,
    )
    disk_latency = DiskLatency(core, links)
    leader_placement = LeaderPlacement(core, clock, links)
    installer = SnapshotInstaller(
        runner,
        clients=clients,
        applier=applier,
        engine=engine,
        core=core,
        writer=writer,
        clock=clock,
        loop=loop,
        links=links,
        snapshots=snapshots,
        suspend=lambda reason: serving_gate.suspend(reason),  # noqa: PLW0108  `serving_gate` is defined below
    )
    consistency.on_mismatch = installer.on_mismatch
    serving_gate: ServingGate = ServingGate(
        engine=engine,
        core=core,
        clock=clock,
        clients=clients,
        peering=peering,
        applier=applier,
        barriers=barriers,
        installer=installer,
        consistency=consistency,
        first_entry=first_entry,
        schedule=runner.schedule,
    )
    driver: Driver = Driver(
        engine=engine,
        core=core,
        writer=writer,
        links=links,
        clients=clients,
        clock=clock,
        runner=runner,
        peering=peering,
        applier=applier,
        stall_buffer=stall_buffer,
        metrics=metrics,
        settings=settings,
        barriers=barriers,
        waiters=waiters,
        serving_gate=serving_gate,
        installer=installer,
        catch_up_reads=catch_up_reads,
        awaited_members=awaited_members,
        consistency=consistency,
        reconfigs=reconfigs,
        leases=leases,
        memory_alarm=memory_alarm,
        non_voter_memory=NonVoterMemory(
            engine=engine,
            core=core,
            alarm=memory_alarm,
            peering=peering,
            applier=applier,
            installer=installer,
            gate=serving_gate,
        ),
        storage_health=storage_health,
        write_stalls=WriteStalls(),
        disk_latency=disk_latency,
        leader_placement=leader_placement,
    )
    runner.on_scheduled = driver.serve_engine
    return driver
