"""Composition root: builds a node from a configuration, runs it, and ends it in order.

The order of the start: log lines, port bound, folder locked, metrics up, data read, log replayed,
clients let in. A port that is taken or a folder in use is thus found before anything is touched.
"""

import asyncio
import gc
import os
import socket
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import TYPE_CHECKING, Protocol

from raftkeeper._engine import Engine, EngineError
from raftkeeper.raft import AcknowledgedEntryLost, MembershipTooNew
from raftkeeper.server import limits
from raftkeeper.server.audit_log import AuditLog, open_audit_log
from raftkeeper.server.clients import Clients, FourLetterCommands
from raftkeeper.server.clock import SystemClock
from raftkeeper.server.ensemble.bootstrap import say_other_details
from raftkeeper.server.ensemble.operations import Operations
from raftkeeper.server.ensemble.peer_message_handler import PeerMessageHandler
from raftkeeper.server.listening import bind
from raftkeeper.server.logs import get_logger, report_suppressed, set_up_logging
from raftkeeper.server.node_error import EXIT_FAILED, EXIT_OK, DamagedData, NodeError
from raftkeeper.server.peers import PeerTransport
from raftkeeper.server.sasl import ClientLogins, open_mechanisms
from raftkeeper.server.settings.node_settings import (
    build_settings,
    build_transport,
    raise_open_files,
)
from raftkeeper.server.shutdown import StopRequest, drain
from raftkeeper.server.startup import (
    OpenData,
    build_first_entry,
    lock_data,
    mark_data_damaged,
    open_data,
)
from raftkeeper.server.state.snapshot_installer import SnapshotsInThread
from raftkeeper.server.state.snapshotter import Snapshotter
from raftkeeper.server.superuser_token import issue_token, remove_token
from raftkeeper.server.view import NodeParts, NodeView
from raftkeeper.server.wiring import build_driver
from raftkeeper.server.write_path.driver import Driver
from raftkeeper.server.write_path.ticker import Ticker
from raftkeeper.storage import DataDirectory, StorageError, Writer

if TYPE_CHECKING:
    from raftkeeper.server.settings.config import Config

log = get_logger(__name__)


ReconfigCommand = Callable[[bytes, Callable[[int], None]], None]
"""Carries out a client's reconfig: its body, and whom to tell the error code."""


class HttpSurface(Protocol):
    """The HTTP port, or that of the admin API, as the admin package implements it."""

    async def start(self, sock: socket.socket) -> None:
        """Serves on this bound socket."""

    async def stop(self) -> None:
        """Closes it."""


@dataclass(frozen=True, slots=True)
class Surfaces:
    """What the admin package gives to a node; handed in, so that this package knows none of it."""

    commands: Callable[[NodeView], FourLetterCommands]
    http: Callable[[NodeView], HttpSurface] | None
    admin: Callable[[NodeView], HttpSurface] | None = None
    reconfig: Callable[[NodeView], ReconfigCommand] | None = None


def run(config: "Config", surfaces: Surfaces) -> int:
    """Runs a node until it is told to stop; the exit code of the process."""
    set_up_logging(config.log.level, config.log.format)
    try:
        with open_audit_log(config.log.audit_file) as audit:
            return _run_loop(Node(config, surfaces, audit).run())
    except NodeError as error:
        log.error("node.failed", reason=str(error))
        return EXIT_FAILED


def _run_loop(main: Awaitable[int]) -> int:
    import uvloop  # here, so that reading the schema does not load it

    async def body() -> int:
        reporting = asyncio.create_task(report_suppressed())
        try:
            return await main
        finally:
            reporting.cancel()

    return uvloop.run(body())


class Node:
    """One node, once."""

    def __init__(self, config: "Config", surfaces: Surfaces, audit: AuditLog | None) -> None:
        self._config = config
        self._audit = audit
        self._surfaces = surfaces
        self._clock = SystemClock()
        self._view = NodeView(config, self._clock)
        self._fatal: BaseException | None = None
        self._notify_fd = -1
        self._mechanisms = open_mechanisms(config.auth)
        self._logins: ClientLogins | None = None

    async def run(self) -> int:
        """From start to stop."""
        config, view = self._config, self._view
        view.started_us, view.started_ms = self._clock.now_us(), self._clock.wall_ms()
        stop = StopRequest()
        connections_max = raise_open_files(config.client.connections_max)
        clients = Clients(config, self._clock, view.scheduler)
        surfaces = self._bind_surfaces()
        peer_socket = None
        if config.talks_to_members:
            peer_socket = bind(config.peer.listen, config.peer.port, "peer")
        try:
            directory = view.directory = lock_data(config)
        except DamagedData as error:
            return await self._stay(error, surfaces, stop)
        transport = (
            build_transport(config, self._clock, view.scheduler)
            if peer_socket is not None
            else None
        )
        started: list[HttpSurface] = []
        try:
            for surface, sock in surfaces:
                await surface.start(sock)
                started.append(surface)
            if transport is not None and peer_socket is not None:
                await transport.start(peer_socket)
            view.memory.log_budget()
            data = await self._read(directory, transport, stop)
            if data is None:
                return EXIT_OK
            parts = self._build(directory, data, clients, stop, transport)
            monitor = asyncio.create_task(
                view.memory.run(parts.engine, parts.driver.memory_alarm, parts.driver.runner.fail)
            )
            if await self._serve(parts, connections_max, stop):
                await self._work(parts, stop)
            monitor.cancel()
            clients.stop_accepting()
            return await self._end(parts)
        except DamagedData as error:
            return await self._stay(error, [], stop)
        finally:
            clients.stop()
            if self._logins is not None:
                self._logins.close()
            if transport is not None:
                await transport.stop()
            for surface in started:
                await surface.stop()
            remove_token(config.storage.data_dir)
            directory.close()

    def _bind_surfaces(self) -> list[tuple[HttpSurface, socket.socket]]:
        """The ports of the admin package, bound before anything is touched."""
        config, view = self._config, self._view
        bound: list[tuple[HttpSurface, socket.socket]] = []
        if self._surfaces.http is not None and config.http.enabled:
            sock = bind(config.http.listen, config.http.port, "http")
            bound.append((self._surfaces.http(view), sock))
        if self._surfaces.admin is not None and config.admin.enabled:
            sock = bind(config.admin.listen, config.admin.port, "admin")
            bound.append((self._surfaces.admin(view), sock))
        return bound

    # ---- start -----------------------------------------------------------------------------------

    async def _read(
        self, directory: DataDirectory, transport: PeerTransport | None, stop: StopRequest
    ) -> OpenData | None:
        """The data, once there are some that are this node's; None when it was stopped before."""
        identity = directory.identity
        bound = identity is not None and not identity.is_waiting
        ensemble = self._config.ensemble
        waits = not bound and bool(ensemble.members or ensemble.join or ensemble.recovery)
        self._view.state = "waiting for an ensemble" if waits else "reading the data"
        reading = asyncio.ensure_future(open_data(self._config, directory, transport, self._clock))
        return await stop.unless_stopped(reading)

    def _build(
        self,
        directory: DataDirectory,
        data: OpenData,
        clients: Clients,
        stop: StopRequest,
        transport: PeerTransport | None,
    ) -> NodeParts:
        self._view.member_id = data.identity.member_id
        self._notify_fd = os.eventfd(0, os.EFD_NONBLOCK | os.EFD_CLOEXEC)
        writer = directory.start_writer(self._notify_fd)
        driver = self._make_driver(directory, data, writer, clients, stop=stop, transport=transport)
        driver.installer.remember(directory)
        if self._surfaces.reconfig is not None:
            driver.reconfigs.on_request = self._surfaces.reconfig(self._view)
        if any(self._mechanisms):
            self._logins = ClientLogins(
                data.engine,
                self._mechanisms,
                self._clock,
                scheduler=self._view.scheduler,
                super_user=self._config.auth.super_user,
                on_work=driver.runner.schedule,
            )
            driver.take_sasl_events = self._logins.take_events
        snapshotter = self._make_snapshotter(directory, data, writer, driver)
        if transport is not None:
            transport.serve(
                data.identity,
                PeerMessageHandler(driver),
                directory.snapshots,
                on_missing=snapshotter.start_for_another,
                why_no_snapshot=lambda: driver.installer.diverged,
            )
        parts = NodeParts(
            engine=data.engine,
            core=data.core,
            driver=driver,
            writer=writer,
            clients=clients,
            snapshotter=snapshotter,
            data=directory,
            operations=Operations(driver),
            links=transport,
        )
        self._view.parts = parts
        self._view.opened_us = self._clock.now_us()
        self._view.snapshot_load_us = data.snapshot_load_us
        return parts

    def _make_snapshotter(
        self, directory: DataDirectory, data: OpenData, writer: Writer, driver: Driver
    ) -> Snapshotter:
        snapshotter = Snapshotter(
            engine=data.engine,
            core=data.core,
            writer=writer,
            data=directory,
            cluster_id=data.identity.cluster_id,
            settings=self._config.snapshot,
            clock=self._clock,
            metrics=driver.metrics,
            restored=data.snapshot,
            why_held=driver.serving_gate.why_no_snapshot,
            on_fatal=driver.runner.fail,
        )
        driver.installer.on_replace = snapshotter.follow_install
        return snapshotter

    def _make_driver(
        self,
        directory: DataDirectory,
        data: OpenData,
        writer: Writer,
        clients: Clients,
        *,
        stop: StopRequest,
        transport: PeerTransport | None,
    ) -> Driver:
        config, clock = self._config, self._clock

        def on_fatal(error: BaseException) -> None:
            self._fatal = error
            # A driver that has stopped does not drain the eventfd, so the loop would spin.
            asyncio.get_running_loop().remove_reader(self._notify_fd)
            stop.request("failure")

        return build_driver(
            engine=data.engine,
            core=data.core,
            writer=writer,
            clients=clients,
            clock=clock,
            loop=asyncio.get_running_loop(),
            links=transport,
            snapshots=SnapshotsInThread(directory.snapshots),
            settings=build_settings(config),
            record_bytes_max=config.record_bytes_max,
            first_entry=lambda: build_first_entry(data.engine, data.identity, clock),
            on_fatal=on_fatal,
        )

    def _issue_token(self, engine: Engine) -> None:
        client = self._config.client
        ports = filter(None, (client.port if client.plaintext else 0, client.tls_port))
        try:
            issue_token(engine, self._config.storage.data_dir, ports)
        except OSError as error:  # a full disk must not keep the node from serving reads
            log.warning("node.superuser_token_failed", reason=str(error))

    async def _serve(self, parts: NodeParts, connections_max: int, stop: StopRequest) -> bool:
        """Replays the log, then lets clients in; False when it was stopped before."""
        asyncio.get_running_loop().add_reader(
            self._notify_fd, parts.driver.runner.guarded, parts.driver.on_wake
        )
        Ticker(parts.driver, asyncio.get_running_loop(), self._clock).start()
        if not await stop.wait_unless(parts.driver.serving):
            return False
        # A full collection walks everything that was imported, 13 ms in which nobody is served; none
        # of that is ever garbage, so it is left out from now on.
        gc.collect()
        gc.freeze()
        if self._audit is not None:
            self._audit.begin(parts.engine)
        self._issue_token(parts.engine)
        parts.clients.serve(
            parts.engine,
            self._surfaces.commands(self._view),
            connections_max=connections_max,
            work_fd=self._notify_fd,
        )
        self._view.state = "serving"
        self._view.serving_us = self._clock.now_us()
        log.info(
            "node.serving",
            version=self._view.version,
            **self._config.open_addresses,
            data=str(self._config.storage.data_dir),
            applied_index=parts.engine.applied_index,
            zxid=f"0x{parts.engine.last_zxid:x}",
            start_ms=(self._view.serving_us - self._view.started_us) // 1000,
        )
        say_other_details(self._config, parts.core.membership.member(self._view.member_id))
        return True

    async def _stay(
        self,
        corruption: DamagedData,
        surfaces: list[tuple[HttpSurface, socket.socket]],
        stop: StopRequest,
    ) -> int:
        """A member with damaged files serves nothing and says so until it is stopped: to end would
        only lead to the next start, and nobody could ask it what is wrong. A node that is alone ends.
        """
        config = self._config
        if not config.talks_to_members or not (config.admin.enabled or config.http.enabled):
            raise corruption
        self._view.corruption = str(corruption)
        # Its frames hold an engine, which only this thread may drop. Another one may collect garbage at the end.
        corruption.__traceback__ = corruption.__cause__ = corruption.__context__ = None
        try:
            for surface, sock in surfaces:
                await surface.start(sock)
            log.error(
                "node.data_corrupt",
                reason=str(corruption),
                effect="it serves nothing until stopped",
            )
            await stop.wait_for_ever()
        finally:
            for surface, _ in surfaces:
                await surface.stop()
        return EXIT_FAILED

    # ---- while it runs ---------------------------------------------------------------------------

    async def _work(self, parts: NodeParts, stop: StopRequest) -> None:
        """Slow periodic work, until the node is told to stop."""
        collect_us = self._config.features.container_check_interval_ms * 1000
        collect_at_us = self._clock.now_us() + collect_us
        wait_s = min(limits.HOUSEKEEPING_EVERY_S, collect_us / 1_000_000)
        while not await stop.wait(wait_s):
            parts.snapshotter.maybe()
            parts.clients.follow_certificate()
            if self._clock.now_us() >= collect_at_us and not parts.driver.propose_collection():
                collect_at_us = self._clock.now_us() + collect_us

    # ---- end -------------------------------------------------------------------------------------

    async def _end(self, parts: NodeParts) -> int:
        """Stops in order; what is acknowledged is durable by then in any case."""
        self._view.stopping = "stopping"
        if self._fatal is None:
            await drain(parts, snapshot=self._config.snapshot.on_exit)
        failure = self._fatal  # it may have come during the drain
        if failure is not None:
            self._view.failure = str(failure)
            parts.clients.disconnect_all()
            if isinstance(failure, AcknowledgedEntryLost):
                failure = mark_data_damaged(parts.data, failure)
        await parts.snapshotter.close()
        parts.driver.runner.stop()
        asyncio.get_running_loop().remove_reader(self._notify_fd)
        try:
            parts.writer.close()
        except StorageError as error:
            failure = failure or error
        if failure is None:
            log.info("node.stopped", applied_index=parts.engine.applied_index)
            return EXIT_OK
        if isinstance(failure, (NodeError, StorageError, EngineError, MembershipTooNew, OSError)):
            log.error("node.failed", reason=str(failure), effect="the node stops")
        else:
            log.critical("node.failed", reason=repr(failure), exc_info=failure)
        return EXIT_FAILED
