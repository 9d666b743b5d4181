"""Builds a node from its configuration, runs it and shuts it down.

Startup order: configure logging, bind ports, lock the data directory, start HTTP, load the data,
replay the log, accept clients. A port or directory that is already in use is therefore detected
before anything is modified.
"""

import asyncio
import gc
import json
import os
import socket
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from operator import attrgetter
from typing import Protocol

from raftkeeper._engine import Engine, EngineError, Inspector
from raftkeeper.raft import AcknowledgedEntryLost, ConflictingHistory, MembershipTooNew
from raftkeeper.server.basics import limits
from raftkeeper.server.basics.clock import SystemClock
from raftkeeper.server.basics.node_error import EXIT_FAILED, EXIT_OK, CorruptData, NodeError
from raftkeeper.server.clients.applications import ApplicationsFile, record_confinement
from raftkeeper.server.clients.client_ports import Clients, FourLetterCommands
from raftkeeper.server.clients.connection_limit import establish_connection_limit
from raftkeeper.server.clients.sasl import SaslAuthenticator, open_mechanisms
from raftkeeper.server.clients.superuser_token import SuperuserToken, remove_token
from raftkeeper.server.driver.driver import Driver
from raftkeeper.server.driver.operations import Operations
from raftkeeper.server.driver.peer_message_handler import PeerMessageHandler
from raftkeeper.server.driver.retention import Retention
from raftkeeper.server.driver.ticker import Ticker
from raftkeeper.server.ensemble.snapshot_installer import SnapshotsInThread
from raftkeeper.server.lifecycle.bootstrap import warn_on_member_config_mismatch
from raftkeeper.server.lifecycle.config_reloading import ConfigReloader
from raftkeeper.server.lifecycle.long_work import watch_progress
from raftkeeper.server.lifecycle.node_settings import build_settings, build_transport
from raftkeeper.server.lifecycle.shutdown import (
    StopRequest,
    drain,
    save_if_files_are_missing,
    waiting_for,
)
from raftkeeper.server.lifecycle.startup import (
    OpenData,
    build_first_entry,
    lock_data,
    mark_data_corrupt,
    mark_history_conflict,
    open_data,
)
from raftkeeper.server.lifecycle.view import NodeParts, NodeView
from raftkeeper.server.lifecycle.wiring import build_driver
from raftkeeper.server.logs.audit_log import AuditLog, open_audit_log
from raftkeeper.server.logs.event_file import EventFile
from raftkeeper.server.logs.logger import get_logger, history, report_suppressed, set_up_logging
from raftkeeper.server.peers import PeerTransport
from raftkeeper.server.peers.peer_snapshots import Snapshots
from raftkeeper.server.ports.listening import bind
from raftkeeper.server.ports.reloading_files import watch_files, watched
from raftkeeper.server.ports.shared_authority import check_authorities, guard_authorities
from raftkeeper.server.ports.tls import why_unusable
from raftkeeper.server.settings.config import Config
from raftkeeper.server.settings.public import APPLICATION_SCHEMES, public_settings
from raftkeeper.server.settings.sources import ConfigError, misspelled_variables
from raftkeeper.server.state.sequence_counters import CounterWarning
from raftkeeper.server.state.snapshotter import Snapshotter
from raftkeeper.storage import DataDirectory, SnapshotStore, StorageError, Writer
from raftkeeper.storage.wakeup import CLOSED, WakeupChannel

log = get_logger(__name__)

DISK = "the disk to finish its writes; if it hangs, see docs/runbook/storage-stall.md"
"""What the last steps of a shutdown wait for."""

ReconfigCommand = Callable[[bytes, Callable[[int], None]], None]
"""Executes a client's reconfig request, given its body and a callback for the error code."""


class HttpSurface(Protocol):
    """An HTTP server implemented by the admin package: the HTTP port, the metrics port or the admin API."""

    async def start(self, *sockets: socket.socket) -> None:
        """Start serving on bound sockets."""

    async def stop(self) -> None:
        """Stop serving and close the sockets."""


class PendingJoin(Protocol):
    """An unfinished attempt to join an ensemble, during which the node listens only on its peer port.

    See docs/design/migration.md#image-variants.
    """

    finished: asyncio.Event

    def wrap_snapshots(self, store: SnapshotStore) -> Snapshots:
        """Return the store to use for snapshot transfers."""


@dataclass(frozen=True, slots=True)
class Surfaces:
    """Factories for the node's HTTP servers and command handlers, which the admin package implements.

    They are injected so that this package does not import the admin package.
    """

    commands: Callable[[NodeView], FourLetterCommands]
    http: Callable[[NodeView], HttpSurface] | None
    admin: Callable[[NodeView], HttpSurface] | None = None
    reconfig: Callable[[NodeView], ReconfigCommand] | None = None
    metrics: Callable[[NodeView], HttpSurface] | None = None
    tasks: Sequence[Callable[[NodeView], Awaitable[None]]] = ()
    """Work that runs from before the data is loaded until the node stops."""
    joining: PendingJoin | None = None


def run(config: Config, surfaces: Surfaces, reload: Callable[[], Config] | None = None) -> int:
    """Run a node until it receives a stop signal or fails.

    Args:
        config: The validated configuration.
        surfaces: Factories for the four-letter commands, HTTP servers and reconfig handler.
        reload: Reads the configuration again after SIGHUP. See `ConfigReloader`.

    Returns:
        The process exit code.
    """
    import uvloop  # imported lazily, because only a running node needs uvloop

    config = config.model_copy(deep=True)  # a reload must not change the shared default sections
    set_up_logging(config.log.level, config.log.format)
    for name, meant in misspelled_variables(os.environ).items():
        log.warning("config.variable_ignored", variable=name, did_you_mean=meant)
    try:
        with open_audit_log(config.log.audit_file) as audit:
            return uvloop.run(Node(config, surfaces, audit).run(reload))
    except NodeError as error:
        log.error("node.failed", reason=str(error))
        return EXIT_FAILED


class Node:
    """The lifecycle of one node. An instance can be run only once."""

    def __init__(self, config: Config, surfaces: Surfaces, audit: AuditLog | None) -> None:
        self._config = config
        self._audit = audit
        self._surfaces = surfaces
        self._clock = SystemClock()
        self._view = NodeView(config, self._clock, audit=audit)
        self._fatal: BaseException | None = None
        self._wakeups = CLOSED
        self._mechanisms = open_mechanisms(config.auth)
        if config.auth.applications_file:
            self._view.applications = ApplicationsFile(config.auth)
        self._authenticator: SaslAuthenticator | None = None

    async def run(self, reload: Callable[[], Config] | None = None) -> int:
        """Start the node, serve until it is stopped, and return the exit code."""
        reloader = ConfigReloader(self._config, reload, self._apply_reloadable_settings)
        self._view.config_reload_failed = lambda: reloader.has_failed
        reloading = asyncio.create_task(reloader.run())
        watching = asyncio.create_task(watch_files())
        reporting = asyncio.create_task(report_suppressed())
        try:
            return await self._run()
        finally:
            reloading.cancel()
            watching.cancel()
            reporting.cancel()

    def _apply_reloadable_settings(self) -> None:
        """Apply the reloadable settings to the components that use them."""
        self._view.log_level.restore()
        for notify in self._view.on_config_reload:
            notify()
        if self._view.parts is not None:
            self._set_slow_request_threshold(self._view.parts.engine)
            self._set_public_settings(self._view.parts.engine)

    def _why_files_unusable(self) -> str:
        """Return why this node could not start and rejoin with the files on its disk, or ''."""
        # This comes first, because it is the only reason that new configuration files do not remove.
        if self._view.parts is not None and (
            loss := self._view.parts.retention.missing_files.problem
        ):
            return loss
        if self._view.config_reload_failed():
            return "cannot reload its configuration"
        return why_unusable(watched, self._clock.wall_ms() // 1000)

    def _set_public_settings(self, engine: Engine) -> None:
        settings = public_settings(lambda name: attrgetter(name)(self._config))
        if (applications := self._view.applications) is not None:
            settings[APPLICATION_SCHEMES] = applications.schemes
        engine.set_public_settings(json.dumps({"id": self._view.member_id, **settings}))

    def _set_slow_request_threshold(self, engine: Engine) -> None:
        Inspector(engine).set_slow_request_threshold(self._config.log.slow_request_ms * 1000)

    async def _run(self) -> int:
        config, view = self._config, self._view
        view.started_us, view.started_ms = self._clock.now_us(), self._clock.wall_ms()
        view.connection_limit = establish_connection_limit(config.client, view.memory.budget)
        try:
            check_authorities(config)
        except ConfigError as error:
            raise NodeError("; ".join(error.problems)) from error
        clients = Clients(config, self._clock, view.scheduler)
        surfaces = self._bind_surfaces()
        peer_sockets = []
        if config.has_peer_port:
            peer_sockets = bind(config.peer.listen, config.peer.port, "peer")
        try:
            directory = view.directory = lock_data(config)
        except CorruptData as error:
            return await self._report_corruption(error, surfaces, StopRequest())
        transport = view.transport = (
            build_transport(config, self._clock, view.scheduler) if peer_sockets else None
        )
        guard_authorities(config)
        # The steps above look up names and read credentials, which can hang. A handler on the blocked event loop
        # would never run, so until here SIGTERM keeps its default action and ends the process.
        stop = StopRequest()
        events = EventFile(config.storage.data_dir, history)
        events.load()
        # A directory without an identity must stay empty, so that a restore or a conversion accepts it.
        saving = asyncio.create_task(events.run(lambda: directory.identity is not None))
        tasks = [
            asyncio.create_task(self._run_task(task))
            for task in (watch_progress, *self._surfaces.tasks)
        ]
        started: list[HttpSurface] = []

        async def start_surfaces() -> None:
            for surface, sockets in surfaces[len(started) :]:
                await surface.start(*sockets)
                started.append(surface)

        try:
            if self._surfaces.joining is None:
                clients.start_responder()
                await start_surfaces()
            if transport is not None:
                await transport.start(*peer_sockets)
            view.memory.log_budget()
            # Loading includes the wait to join an ensemble, which has no deadline.
            loading = asyncio.ensure_future(
                open_data(config, directory, transport, self._clock, view.loading)
            )
            data = await stop.unless_stopped(loading)
            if data is None:
                return EXIT_OK
            parts = self._build(directory, data, clients, stop, transport)
            monitor = asyncio.create_task(
                view.memory.run(parts.engine, parts.driver.memory_alarm, parts.driver.runner.fail)
            )
            if await self._serve(parts, stop):
                await start_surfaces()
                await self._run_housekeeping(parts, stop)
            monitor.cancel()
            clients.stop_accepting()
            return await self._shut_down(parts)
        except CorruptData as error:
            return await self._report_corruption(error, [], stop)
        finally:
            for task in tasks:
                task.cancel()
            await clients.stop_responder()
            clients.stop()
            if self._authenticator is not None:
                self._authenticator.close()
            if transport is not None:
                await transport.stop()
            for surface in started:
                await surface.stop()
            if view.superuser_token is not None:
                view.superuser_token.close()
            with waiting_for(DISK):
                remove_token(config.storage.data_dir)
                saving.cancel()
                await asyncio.wait([saving])
                directory.close()

    async def _run_task(self, task: Callable[[NodeView], Awaitable[None]]) -> None:
        try:
            await task(self._view)
        except Exception as error:  # nothing else awaits the task, so nothing else would report it
            log.critical("node.task_failed", exc_info=error)

    def _bind_surfaces(self) -> list[tuple[HttpSurface, list[socket.socket]]]:
        """Bind the enabled HTTP, metrics and admin ports, and return each server with its sockets."""
        config, view = self._config, self._view
        bound: list[tuple[HttpSurface, list[socket.socket]]] = []
        if self._surfaces.http is not None and config.http.enabled:
            sockets = bind(config.http.listen, config.http.port, "http")
            bound.append((self._surfaces.http(view), sockets))
        if self._surfaces.metrics is not None and config.http.metrics_port:
            sockets = bind(config.http.listen, config.http.metrics_port, "http", "metrics_port")
            bound.append((self._surfaces.metrics(view), sockets))
        if self._surfaces.admin is not None and config.admin.enabled:
            sockets = bind(config.admin.listen, config.admin.port, "admin")
            bound.append((self._surfaces.admin(view), sockets))
        return bound

    # Starting the node

    def _build(
        self,
        directory: DataDirectory,
        data: OpenData,
        clients: Clients,
        stop: StopRequest,
        transport: PeerTransport | None,
    ) -> NodeParts:
        self._view.member_id = data.identity.member_id
        self._wakeups = WakeupChannel.open()
        writer = directory.start_writer(self._wakeups)
        driver = self._make_driver(directory, data, writer, clients, stop=stop, transport=transport)
        driver.installer.load_faults(directory)
        driver.installer.progress = self._view.loading
        driver.peering.restart_check.why_files_unusable = self._why_files_unusable
        if self._surfaces.reconfig is not None:
            driver.reconfigs.on_request = self._surfaces.reconfig(self._view)
        if any(self._mechanisms):
            self._authenticator = SaslAuthenticator(
                data.engine,
                self._mechanisms,
                self._clock,
                scheduler=self._view.scheduler,
                super_user=self._config.auth.super_user,
                on_work=driver.runner.schedule,
            )
            driver.take_sasl_events = self._authenticator.take_events
        snapshotter = self._make_snapshotter(directory, data, writer, driver)
        if transport is not None:
            joining = self._surfaces.joining
            transport.serve(
                data.identity,
                PeerMessageHandler(driver),
                joining.wrap_snapshots(directory.snapshots) if joining else directory.snapshots,
                on_missing=snapshotter.start_if_available,
                why_no_snapshot=lambda: driver.installer.diverged,
                is_awaited=driver.awaited_members.includes,
            )
        parts = NodeParts(
            engine=data.engine,
            core=data.core,
            driver=driver,
            writer=writer,
            clients=clients,
            snapshotter=snapshotter,
            retention=Retention(driver, directory, snapshotter, self._config),
            data=directory,
            operations=Operations(driver),
            links=transport,
        )
        self._set_slow_request_threshold(data.engine)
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
            restored=data.snapshot,
            queue_bytes=self._view.memory.budget.snapshot_queue_bytes,
            why_blocked=driver.serving_gate.why_no_snapshot,
            stop_after_entry=driver.applier.stop_after_entry,
            on_fatal=driver.runner.fail,
        )
        driver.installer.on_replace = snapshotter.on_install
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
            # A stopped driver no longer drains its wakeup descriptor. Stop polling the descriptor,
            # or the event loop would spin.
            asyncio.get_running_loop().remove_reader(self._wakeups.read_fd)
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
            first_entry=lambda: build_first_entry(
                data.engine, data.identity, clock, hold=config.ensemble.hold
            ),
            on_fatal=on_fatal,
        )

    async def _serve(self, parts: NodeParts, stop: StopRequest) -> bool:
        """Replay the log and start accepting clients. Return False if the node is stopped first."""
        asyncio.get_running_loop().add_reader(
            self._wakeups.read_fd, parts.driver.runner.guarded, parts.driver.on_wake
        )
        Ticker(parts.driver, asyncio.get_running_loop(), self._clock, self._view.loading).start()
        if not await stop.wait_unless(parts.driver.serving_gate.port_may_open):
            return False
        joining = self._surfaces.joining
        if joining is not None and not await stop.wait_unless(joining.finished):
            return False
        await parts.clients.stop_responder()
        # Objects created while importing Python modules never become garbage, yet scanning them adds 13 ms to every
        # full garbage collection. Freeze them, so that future collections skip them.
        gc.collect()
        gc.freeze()
        if self._audit is not None:
            self._audit.begin(parts.engine)
        self._view.superuser_token = SuperuserToken(
            parts.engine, self._config.storage.data_dir, parts.clients.listeners
        )
        self._set_public_settings(parts.engine)
        is_confined = self._view.applications is not None
        record_confinement(self._config.storage.data_dir, is_confined=is_confined)
        if self._view.applications is not None:
            self._view.applications.enforce(
                parts.engine, lambda: self._set_public_settings(parts.engine)
            )
        parts.clients.serve(
            parts.engine,
            self._surfaces.commands(self._view),
            limit=self._view.connection_limit,
            work_fd=self._wakeups.write_fd,
        )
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
        warn_on_member_config_mismatch(
            self._config, parts.core.membership.member(self._view.member_id)
        )
        return True

    async def _report_corruption(
        self,
        corruption: CorruptData,
        surfaces: list[tuple[HttpSurface, list[socket.socket]]],
        stop: StopRequest,
    ) -> int:
        """Report corrupt data over HTTP until stopped, without serving clients.

        The node stays up so that the operator can query the cause; exiting would only start a restart loop. A
        standalone node, or one without HTTP ports, raises the error instead.
        """
        config = self._config
        if not config.has_peer_port or not (config.admin.enabled or config.http.enabled):
            raise corruption
        self._view.corruption = str(corruption)
        # The traceback references the partly loaded state, which would stay in memory for as long as the node runs.
        corruption.__traceback__ = corruption.__cause__ = corruption.__context__ = None
        try:
            for surface, sockets in surfaces:
                await surface.start(*sockets)
            log.error(
                "node.data_corrupt",
                reason=str(corruption),
                effect="this node serves no clients",
            )
            await stop.wait_forever()
        finally:
            for surface, _ in surfaces:
                await surface.stop()
        return EXIT_FAILED

    # Periodic work while the node is serving

    async def _run_housekeeping(self, parts: NodeParts, stop: StopRequest) -> None:
        """Run periodic maintenance until a stop is requested."""
        collect_us = self._config.features.container_check_interval_ms * 1000
        collect_at_us = self._clock.now_us() + collect_us
        wait_s = min(limits.HOUSEKEEPING_EVERY_S, collect_us / 1_000_000)
        counter_warning = CounterWarning(parts.engine)
        while not await stop.wait(wait_s):
            counter_warning.check()
            parts.clients.reload_certificate()
            parts.clients.log_rejections()
            if self._clock.now_us() >= collect_at_us and not parts.driver.propose_collection():
                collect_at_us = self._clock.now_us() + collect_us

    # Shutting down the node

    async def _shut_down(self, parts: NodeParts) -> int:
        """Shut down and return the exit code. Acknowledged writes are already durable."""
        self._view.stopping = "stopping"
        if self._fatal is None:
            await drain(parts, snapshot=self._config.snapshot.on_exit)
        with waiting_for(DISK):
            if self._fatal is None:
                await save_if_files_are_missing(parts)
            return await self._close_storage(parts)

    async def _close_storage(self, parts: NodeParts) -> int:
        """Finish the work on the data directory, log how the node has ended, and return the exit code."""
        failure = self._fatal  # a failure may have occurred during the drain
        if failure is not None:
            self._view.stopping = str(failure)
            parts.clients.disconnect_all()
            if isinstance(failure, AcknowledgedEntryLost):
                failure = mark_data_corrupt(parts.data, failure)
            elif isinstance(failure, ConflictingHistory):
                failure = mark_history_conflict(parts.data, failure)
        await parts.retention.close()
        await parts.snapshotter.close()
        parts.driver.runner.stop()
        asyncio.get_running_loop().remove_reader(self._wakeups.read_fd)
        try:
            parts.writer.close()
        except StorageError as error:
            failure = failure or error
        if failure is None:
            await parts.retention.mark_flushed()
            log.info("node.stopped", applied_index=parts.engine.applied_index)
            return EXIT_OK
        if isinstance(failure, (NodeError, StorageError, EngineError, MembershipTooNew, OSError)):
            log.error("node.failed", reason=str(failure), effect="the node stops")
        else:
            log.critical("node.failed", reason=repr(failure), exc_info=failure)
        return EXIT_FAILED
