"""The view of a running node that is exposed to the admin package."""

import os
import socket
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import cache
from pathlib import Path
from time import gmtime, strftime

from raftkeeper import _engine
from raftkeeper._engine import Engine, __version__
from raftkeeper.protocol.problems import NO_APPLICATIONS
from raftkeeper.raft import RaftCore
from raftkeeper.server.basics.clock import Clock
from raftkeeper.server.basics.scheduler import Scheduler
from raftkeeper.server.clients.applications import ApplicationsFile
from raftkeeper.server.clients.client_ports import Clients
from raftkeeper.server.clients.connection_limit import ConnectionLimit
from raftkeeper.server.clients.superuser_token import SuperuserToken
from raftkeeper.server.driver.driver import Driver
from raftkeeper.server.driver.operations import Operations
from raftkeeper.server.driver.retention import Retention
from raftkeeper.server.logs.audit_log import AuditLog
from raftkeeper.server.logs.log_level import LogLevel
from raftkeeper.server.memory.budget import read_budget
from raftkeeper.server.memory.monitor import MemoryMonitor
from raftkeeper.server.peers import PeerTransport
from raftkeeper.server.settings.config import Config
from raftkeeper.server.state.loading_progress import LoadingProgress
from raftkeeper.server.state.snapshotter import Snapshotter
from raftkeeper.storage import DataDirectory, Identity, Writer


@cache
def engine_built_on() -> str:
    """Return the engine's build time in ZooKeeper's format."""
    return strftime("%Y-%m-%d %H:%M UTC", gmtime(Path(_engine.__file__).stat().st_mtime))


@dataclass(frozen=True, slots=True)
class NodeParts:
    """The components of a node that has loaded its data."""

    engine: Engine
    core: RaftCore
    driver: Driver
    writer: Writer
    clients: Clients
    snapshotter: Snapshotter
    retention: Retention
    data: DataDirectory
    operations: Operations
    links: PeerTransport | None
    """The peer transport, or None if the peer port is disabled."""


@dataclass(slots=True)
class NodeView:
    """The state of a node from startup to shutdown. `parts` is None until the data is loaded."""

    config: Config
    clock: Clock
    member_id: int = 1
    directory: DataDirectory | None = None
    """The data directory, once it is locked."""
    started_us: int = 0
    started_ms: int = 0
    opened_us: int = 0
    """Time at which the data finished loading."""
    snapshot_load_us: int = 0
    """Time spent loading the snapshot."""
    serving_us: int = 0
    parts: NodeParts | None = None
    stopping: str = ""
    """Why the node is shutting down, once it is."""
    corruption: str = ""
    """Description of corruption in the data directory. If set, the node only reports it and does not serve."""
    http_connections_evicted: int = 0
    """Connections to the HTTP and admin ports that were closed to stay within the connection limit."""
    connection_limit: ConnectionLimit = field(default_factory=ConnectionLimit)
    transport: PeerTransport | None = None
    """The peer transport, which exists before the data is loaded."""
    audit: AuditLog | None = None
    applications: ApplicationsFile | None = None
    superuser_token: SuperuserToken | None = None
    """The superuser token that import tools authenticate with. None until the node accepts clients."""
    on_config_reload: list[Callable[[], None]] = field(default_factory=list)
    """Functions to call after the configuration has been reloaded."""
    config_reload_failed: Callable[[], bool] = bool
    """Returns whether the last attempt to reload the configuration failed."""
    version: str = __version__
    host_name: str = field(default_factory=socket.gethostname)
    pid: int = field(default_factory=os.getpid)
    memory: MemoryMonitor = field(init=False)
    scheduler: Scheduler = field(init=False)
    log_level: LogLevel = field(init=False)
    loading: LoadingProgress = field(init=False)

    def __post_init__(self) -> None:
        """Create the node's scheduler, log level control, memory monitor and progress tracker."""
        self.loading = LoadingProgress(self.clock.now_us)
        self.scheduler = Scheduler(self.clock)
        self.log_level = LogLevel(self.config.log)
        budget = read_budget(self.config)
        self.memory = MemoryMonitor(budget, self.config.memory.limit_bytes, self.clock)

    @property
    def identity(self) -> Identity | None:
        """The data directory's identity, once known. Member ID 0 means that the node is waiting to be added."""
        return self.directory.identity if self.directory is not None else None

    @property
    def uptime_ms(self) -> int:
        """Time since the node started."""
        return (self.clock.now_us() - self.started_us) // 1000

    @property
    def applications_fingerprint(self) -> str:
        """A text that is equal on the members that confine their clients alike, or '' until the data is loaded."""
        if self.parts is None or not self.parts.driver.serving_gate.has_tree:
            return ""
        if self.applications is None:
            return NO_APPLICATIONS
        return self.applications.fingerprint(self.parts.engine.ensemble_key())

    def client_endpoint_of(self, member_id: int) -> str:
        """Return where tools reach a member's client port, or '' if that is unknown."""
        if member_id == self.member_id:
            return self.config.client_endpoint
        return self.transport.client_endpoint_of(member_id) if self.transport else ""
