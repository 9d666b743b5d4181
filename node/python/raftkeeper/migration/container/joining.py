"""Lets an empty member join the ensemble that it finds, as a ZooKeeper server with an empty volume does.

1. Before the node starts, `find_ensemble` surveys the listed members. If one has data, it creates the directory
   `joining`, and asks to be added. `admin/join_requests.py` is the leader's side.
2. The node starts under a new member ID and copies the data. `complete` keeps asking until it has its role, and then
   deletes the directory.

While the directory exists, the member never bootstraps and listens only on its peer port. Charts use `ruok` or a TCP
connection as their readiness probe, and would otherwise stop the next member while the quorum still depends on it.
A liveness probe may kill the member meanwhile, so each step continues where the previous process stopped.

See docs/design/migration.md#image-variants.
"""

import asyncio
import shutil
from collections.abc import Iterable, Sequence
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from pathlib import Path

from raftkeeper.client.dial import open_socket
from raftkeeper.client.probes import ProbeError, send_command
from raftkeeper.migration.config.zookeeper_members import ServerLine
from raftkeeper.migration.container import advice
from raftkeeper.migration.container.advice import Finding
from raftkeeper.migration.container.probes import respond_to_probes
from raftkeeper.protocol.addresses import format_address, is_address, split_address
from raftkeeper.server.basics import limits
from raftkeeper.server.basics.clock import SystemClock
from raftkeeper.server.basics.node_error import EXIT_OK
from raftkeeper.server.basics.scheduler import Scheduler
from raftkeeper.server.lifecycle.bootstrap import find_identity, parse_members
from raftkeeper.server.lifecycle.node_settings import build_transport
from raftkeeper.server.lifecycle.shutdown import StopRequest
from raftkeeper.server.lifecycle.startup import lock_data
from raftkeeper.server.lifecycle.view import NodeParts, NodeView
from raftkeeper.server.logs.logger import get_logger
from raftkeeper.server.peers import PeerTransport
from raftkeeper.server.peers.handshake import Hello, JoinRole
from raftkeeper.server.peers.peer_snapshots import Snapshots
from raftkeeper.server.ports.listening import bind
from raftkeeper.server.settings.config import Config
from raftkeeper.storage import DataDirectory, IncomingSnapshot, SnapshotFile, SnapshotStore
from raftkeeper.storage.files import RealFiles, translate_os_errors

log = get_logger(__name__)

JOINING = "joining"
"""Name of the directory that marks a member that has found an ensemble. It also holds the snapshot download."""

QUIET_S = 2.0
"""How long a member must see no sign of an ensemble before it passes probes or creates one.

The members of an existing ensemble redial a lost one at least twice a second, even if its list omits them.
"""

CALLERS_MAX = 32
"""Maximum number of unlisted members that are remembered because they dialed this one."""


class JoinAttempt:
    """The search for an ensemble and the attempt to join it, which may span several starts of the container."""

    def __init__(self, config: Config, servers: Sequence[ServerLine]) -> None:
        """Prepare the attempt. `servers` are the other members in zoo.cfg."""
        self.finished = asyncio.Event()
        self._config = config
        self._marker = config.storage.data_dir / JOINING
        self._was_interrupted = self.is_pending
        voters = set(parse_members(config.ensemble.members).values()) - {config.peer_address}
        self._client_addresses = {
            line.member.address: format_address(
                line.member.host, line.client_port or config.client.port
            )
            for line in servers
        }
        self._callers: set[str] = set()
        self.listed = voters | self._client_addresses.keys()
        """The peer addresses of the other listed members."""
        self._witnesses = voters or self.listed
        """The members that must be empty for a new ensemble. A sole voter can only ask its observers.

        See docs/design/membership.md#a-node-that-founds-alone-stays-alone.
        """
        self.role = JoinRole.OBSERVER if config.ensemble.join else JoinRole.VOTER

    @property
    def is_pending(self) -> bool:
        """Whether this member has found an ensemble, but does not have its data and its role yet."""
        return self._marker.exists()

    def find_ensemble(self, *, may_found: bool) -> bool:
        """Wait until this member belongs to an ensemble or, with `may_found`, until the others are empty too.

        Returns:
            Whether this member must create a new ensemble.

        Raises:
            NodeError: The data directory or a port is unusable.
            SystemExit: A signal has asked the process to stop.
        """
        directory = lock_data(self._config)
        try:
            if directory.identity is not None and not directory.identity.is_waiting:
                return False
            self._was_interrupted = False
            founds = asyncio.run(self._wait(directory, may_found=may_found))
        finally:
            directory.close()
        if founds is None:
            raise SystemExit(EXIT_OK)
        return founds

    async def complete(self, view: NodeView) -> None:
        """Ask the ensemble for this member's role until it has it, and then set `finished`."""
        transport = view.transport
        if not self.is_pending or transport is None:
            return
        if self._was_interrupted:
            log.error("ensemble.join_interrupted", **advice.INTERRUPTED)
        transport.joins_as = self.role
        asking = asyncio.create_task(self._keep_asking(view, transport))
        try:
            while view.parts is None or not self._has_role(view.parts):  # noqa: ASYNC110  there is no event
                await asyncio.sleep(limits.DISCOVERY_EVERY_S)
        finally:
            asking.cancel()
        transport.joins_as = None
        shutil.rmtree(self._marker)
        log.info("ensemble.join_complete", member=view.member_id, role=self.role.value)
        self.finished.set()

    def wrap_snapshots(self, store: SnapshotStore) -> Snapshots:
        """Return a store whose downloads survive a restart while this member joins."""
        return _DurableDownloads(store, self._marker)

    async def _wait(self, directory: DataDirectory, *, may_found: bool) -> bool | None:
        config, clock = self._config, SystemClock()
        transport = build_transport(config, clock, Scheduler(clock))
        transport.on_hello = self._note_caller
        waiting = config.ensemble.model_copy(update={"bootstrap": False, "join": True})
        sockets = bind(config.peer.listen, config.peer.port, "peer")
        adoption = asyncio.create_task(
            find_identity(config.model_copy(update={"ensemble": waiting}), directory, transport)
        )
        survey = asyncio.create_task(self._survey(transport, may_found=may_found))
        try:
            await transport.start(*sockets)
            either = asyncio.wait((adoption, survey), return_when=asyncio.FIRST_COMPLETED)
            if await StopRequest().unless_stopped(asyncio.ensure_future(either)) is None:
                return None
            if not adoption.done():
                survey.result()
                return True
            adoption.result()
            self._mark(transport)
            return False
        finally:
            adoption.cancel()
            survey.cancel()
            await asyncio.wait((adoption, survey))
            await transport.stop()

    async def _survey(self, transport: PeerTransport, *, may_found: bool) -> None:
        """Query the other members repeatedly. Return only if this member must create a new ensemble."""
        loop, reporter = asyncio.get_running_loop(), advice.Reporter()
        quiet_since_s = loop.time()
        responds = False
        with ExitStack() as probes:
            while True:
                if self._callers or self.is_pending:
                    self._mark(transport)
                addresses = sorted(self.listed | self._callers)
                found = await asyncio.gather(*(self._examine(transport, one) for one in addresses))
                findings = dict(zip(addresses, found, strict=True))
                if self._callers or {Finding.MEMBER, Finding.SERVING} & set(found):
                    self._mark(transport)
                if self.is_pending or {Finding.JOINING, Finding.UNVERIFIED} & set(found):
                    quiet_since_s, responds = loop.time(), False
                    probes.close()
                elif loop.time() - quiet_since_s >= QUIET_S:
                    if may_found and all(findings[one] is Finding.EMPTY for one in self._witnesses):
                        return
                    if not responds:
                        probes.enter_context(respond_to_probes(self._config))
                        responds = True
                marker = self._marker if self.is_pending else None
                reporter.report(
                    advice.explain_waiting(findings, self._config, marker, transport.errors())
                )
                await asyncio.sleep(limits.DISCOVERY_EVERY_S)

    async def _examine(self, transport: PeerTransport, address: str) -> Finding:
        if node := await transport.discover(address, limits.DISCOVERY_TIMEOUT_S):
            if node.member_id:
                return Finding.MEMBER
            return Finding.JOINING if node.joins_as else Finding.EMPTY
        # No response does not mean no data: the server may be ZooKeeper, be standalone, or have another secret.
        serves, listens = await asyncio.gather(self._serves_clients(address), _listens(address))
        if serves:
            return Finding.SERVING
        return Finding.UNVERIFIED if listens else Finding.ABSENT

    async def _serves_clients(self, address: str) -> bool:
        if client_address := self._client_addresses.get(address):
            with suppress(ProbeError):
                return "\nMode: " in await asyncio.to_thread(
                    send_command, client_address, "srvr", limits.DISCOVERY_TIMEOUT_S
                )
        return False

    def _note_caller(self, hello: Hello) -> None:
        if hello.member_id and is_address(hello.address) and len(self._callers) < CALLERS_MAX:
            self._callers.add(hello.address)

    def _mark(self, transport: PeerTransport) -> None:
        """Durably record that an ensemble exists, and only then ask to join it."""
        if not self.is_pending:
            RealFiles().make_directory(self._marker)
        transport.joins_as = self.role

    async def _keep_asking(self, view: NodeView, transport: PeerTransport) -> None:
        while True:
            core = view.parts.core if view.parts else None
            leader = core.membership.member(core.leader_id) if core else None
            addresses: Iterable[str] = self.listed | self._callers
            if leader is not None and leader.address:
                addresses = [leader.address]
            await asyncio.gather(
                *(transport.discover(one, limits.DISCOVERY_TIMEOUT_S) for one in addresses)
            )
            await asyncio.sleep(limits.DISCOVERY_EVERY_S)

    def _has_role(self, parts: NodeParts) -> bool:
        """Return whether the ensemble can now lose another member without depending on this one's former self."""
        core = parts.core
        membership = core.membership
        own = membership.member(core.config.member_id)
        return (
            own is not None
            and parts.driver.serving_gate.why_closed() is None
            and not membership.is_joint
            and core.applied_index >= core.config_index
            and (own.id in membership.voters or self.role is JoinRole.OBSERVER)
            and all(one is own or one.address != own.address for one in membership.members)
        )


@dataclass(frozen=True, slots=True)
class _DurableDownloads:
    """A snapshot store that downloads into `directory` while that exists, where a restart does not delete the file."""

    store: SnapshotStore
    directory: Path

    def newest(self) -> SnapshotFile | None:
        return self.store.newest()

    def quarantine_corrupt(self) -> None:
        self.store.quarantine_corrupt()

    def receive(self, index: int, term: int, size: int) -> IncomingSnapshot:
        if not self.directory.exists():
            return self.store.receive(index, term, size)
        path = self.directory / f"snapshot-{index}-{term}-{size}"
        with translate_os_errors(path, "receiving a snapshot"):
            for outdated in set(self.directory.iterdir()) - {path}:
                outdated.unlink()
            offset = path.stat().st_size if path.exists() else 0
            return IncomingSnapshot(self.store, RealFiles(), path, (index, term, size), offset)


async def _listens(address: str) -> bool:
    with suppress(OSError):  # TimeoutError is an OSError too
        async with asyncio.timeout(limits.DISCOVERY_TIMEOUT_S):
            (await open_socket(*split_address(address))).close()
            return True
    return False
