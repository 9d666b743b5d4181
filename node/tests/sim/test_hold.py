"""A migration into a held ensemble, under the random faults of the seeds, while ZooKeeper's clients keep knocking."""

from collections.abc import Callable, Generator
from dataclasses import replace

import pytest
from tests.sim.scripted import ScriptedWorld
from tests.unit.migration.conversion.zookeeper_files import Server as ZooKeeper
from tests.unit.migration.conversion.zookeeper_files import zookeeper_password

from harness.sim.full_node import FullNode
from harness.sim.machine import Machine
from harness.sim.options import draw_options
from harness.sim.sockets import SimConnection
from harness.sim.world import Clients, World
from raftkeeper.migration.takeover.shadow import Shadow
from raftkeeper.protocol import wire
from raftkeeper.protocol.system_paths import IMPORT_RECORD
from raftkeeper.transfer import import_format
from raftkeeper.transfer.import_format import CONTROL

TOKEN = bytes(range(16))
TIMEOUT_MS, HOLD_US = 600, 1_500_000
POLL_US, RESPONSE_US = 30_000, 3_000_000
ABANDONED, *SESSIONS = (number << 56 | 0x19B5A3C7E0001 for number in (1, 2, 3, -55))

Script = Generator[bytes, bytes]
"""Yields frames and receives the responses."""


class Caller:
    """Runs a script against a random member, and again from its start until it ends."""

    def __init__(self, world: World, name: str, script: Callable[[], Script]) -> None:
        self.is_done = False
        self._world, self._script, self._rng = world, script, world.rng.stream(name)
        self._connection: SimConnection | None = None
        self._sent_us = 0

    def poll(self) -> None:
        if self.is_done:
            return
        self._world.loop.after(POLL_US, self.poll)
        if self._connection and self._world.loop.now_us > self._sent_us + RESPONSE_US:
            self._leave()
        node = self._rng.pick(self._world.machines).node
        if not self._connection and isinstance(node, FullNode) and hasattr(node, "sockets"):
            node.engine.set_superuser_token(TOKEN, "")
            self._connection, self._steps = node.sockets.accept(self), self._script()
            self._received = bytearray()
            self._send(next(self._steps))

    def received(self, connection: SimConnection, data: bytes) -> None:
        self._received += data
        for frame in wire.take_frames(self._received):
            try:
                self._send(self._steps.send(frame))
            except StopIteration:
                self.is_done = True
                self._leave()
            except ConnectionError:
                self._leave()

    def lost(self, connection: SimConnection, reason: str) -> None:
        if connection is self._connection:
            self._connection = None

    def _send(self, frame: bytes) -> None:
        assert self._connection is not None
        self._sent_us = self._world.loop.now_us
        self._connection.send(frame)

    def _leave(self) -> None:
        assert self._connection is not None
        self._connection.abandon()
        self._connection = None


def call(request: bytes) -> Generator[bytes, bytes, wire.Response]:
    response = wire.parse_response((yield wire.buffer((1).to_bytes(4) + request)))
    if response.error in {wire.SYSTEM_ERROR, wire.CONNECTION_LOSS}:
        raise ConnectionError
    return response


class Migration:
    """An importer, and the clients of three of the four sessions that it imports."""

    def __init__(self, world: World) -> None:
        self._world = world
        source, self._shadow = ZooKeeper(), Shadow(0)
        self._shadow.state.begin_empty()
        for session in (ABANDONED, *SESSIONS):
            source.begin()
            source.open_session(session)
            source.begin()
            source.record(*source.create(f"/{session}", b"", owner=session), session)
        for transaction in source.transactions:
            self._shadow.apply(transaction)
        self._epoch = 0
        self._imported_us = 0
        self._released_us = 0
        """When the first release was sent."""
        self._callers = [Caller(world, "importer", self._import)]

    def _import(self) -> Script:
        """Do what the mirror does, but hold the sessions for longer than their timeout."""
        yield wire.connect_frame(40_000, password=wire.IMPORTER_PASSWORD)
        yield from call(wire.auth_request("token", TOKEN))
        yield from call(wire.create_request(IMPORT_RECORD, wire.Znode(b"", wire.READ_ACL)))
        self._epoch += 1
        yield from self._write()
        if wire.parse_data((yield from call(wire.read_request(wire.GET_DATA, IMPORT_RECORD))).body):
            return
        state, loop = self._shadow.state, self._world.loop
        if not self._imported_us:
            yield from self._write(CONTROL + import_format.HOLD.body)
            if len(self._callers) == 1:
                for session in SESSIONS:
                    caller = Caller(self._world, str(session), lambda s=session: self._resume(s))  # type: ignore[misc]
                    self._callers.append(caller)
                    caller.poll()
            state.begin_journal()
            changes = state.take_changes(1 << 20)
            assert changes is not None
            yield from self._write(
                *(
                    CONTROL + import_format.encode_session(s, TIMEOUT_MS).body
                    for s, _ in changes[1]
                ),
                *(b"\0" + body for _, body, _, _ in changes[2]),
            )
            self._imported_us = loop.now_us
        if loop.now_us < self._imported_us + HOLD_US:
            raise ConnectionError
        self._released_us = self._released_us or loop.now_us
        # This fails if a session or a znode has expired.
        release = import_format.encode_release(b"complete", 0, state.zxid, state.contents())
        yield from self._write(CONTROL + release.body)

    def _write(self, *records: bytes) -> Script:
        response = yield from call(
            wire.request(wire.IMPORT, self._epoch.to_bytes(8) + b"".join(records))
        )
        errors = [result[0] for result in import_format.parse_results(response.body)]
        assert (response.error, errors) == (wire.OK, [wire.OK] * len(records))

    def _resume(self, session: int) -> Script:
        hello = wire.connect_frame(40_000, session, zookeeper_password(session), self._shadow.zxid)
        granted = wire.parse_connect_response((yield hello))
        assert self._released_us, "a held member responded to a client"
        if granted.timeout_ms:
            lock = yield from call(wire.read_request(wire.EXISTS, f"/{session}"))
            assert wire.parse_stat(lock.body).owner == session
        else:
            assert self._world.loop.now_us > self._released_us + TIMEOUT_MS * 1000, "expired early"

    def start(self) -> None:
        self._callers[0].poll()

    def pending(self) -> str:
        if not all(caller.is_done for caller in self._callers):
            return "the migration or a client has not finished"
        leader = self._world.leader()
        assert leader is not None
        assert isinstance(leader.node, FullNode)
        is_left = leader.node.engine.znode_data(f"/{ABANDONED}") is not None
        return "the session without a client has not expired" if is_left else ""

    def calm(self) -> None: ...
    def node_gone(self, machine: Machine) -> None: ...
    def read_done(self, token: int, index: int | None) -> None: ...


class MigratingWorld(World):
    def _make_clients(self) -> Clients:
        return Migration(self)


@pytest.mark.parametrize(
    "seed", [1, 2, *(pytest.param(n, marks=pytest.mark.slow) for n in range(3, 11))]
)
def test_imported_sessions_outlast_the_hold_and_get_their_full_timeout(seed: int) -> None:
    options = replace(draw_options(seed), incidents=False, load_during_faults=False)
    world = MigratingWorld(options, level="node")
    ScriptedWorld.opened.append(world)
    world.run()
