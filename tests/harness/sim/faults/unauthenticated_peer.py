"""An attacker that can connect to every peer port but does not know the ensemble's secret.

The attacker knows the IDs, terms and protocol, and has recorded a handshake. It connects to
members, and also impersonates the peers that members connect to. Both attacks run against the real
handshake code in `server.peers.authentication`. If a member accepts the attacker, the attacker
sends a forged leader message, which the checkers detect.
"""

from collections import deque
from collections.abc import Callable, Coroutine
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any, Final, cast

from harness.sim.core_node import CLUSTER_ID
from raftkeeper.raft import Append, Entry, EntryKind, Heartbeat
from raftkeeper.server.peers.authentication import (
    Credentials,
    Role,
    SecretFile,
    Transcript,
    accept_handshake,
    dial_handshake,
    encode_challenge,
)
from raftkeeper.server.peers.codec import CodecError, pack
from raftkeeper.server.peers.handshake import Hello, LocalMember, Purpose, encode_hello
from raftkeeper.server.peers.peer_connection import ConnectionClosed, PeerConnection

if TYPE_CHECKING:
    from harness.sim.full_node import FullNode
    from harness.sim.machine import Machine
    from harness.sim.world import World


PAUSE_MS_MAX: Final = 800
UNKNOWN_ID: Final = 77
SECRETS: Final = (b"what the simulated members share",)


class _Secret:
    """A fake `SecretFile`."""

    files = SimpleNamespace()

    @staticmethod
    def newest() -> tuple[bytes, ...]:
        return SECRETS


CREDENTIALS: Final = Credentials(secret_file=cast("SecretFile", _Secret()))


class ScriptedConnection:
    """A fake `PeerConnection` that receives the attacker's scripted frames."""

    transport = None

    def __init__(self, *frames: Callable[[], bytes]) -> None:
        self.sent: list[bytes] = []
        self._frames = deque(frames)

    def write(self, body: bytes) -> None:
        self.sent.append(body)

    async def receive(self, _bytes_max: int, _timeout_s: float) -> bytes:
        if not self._frames:
            raise ConnectionClosed("no more scripted frames")
        return self._frames.popleft()()


class Attacker:
    """Repeatedly tries to authenticate as a member without knowing the secret.

    It uses its own random stream, so that the rest of the simulation is unaffected.
    """

    def __init__(self, world: World) -> None:
        self._world = world
        self._rng = world.rng.stream("strangers")

    def start(self) -> None:
        self._world.loop.after(self._rng.below(PAUSE_MS_MAX * 1000), self._try)

    def _try(self) -> None:
        if self._world.calming:
            return
        self.start()
        running = [machine for machine in self._world.running() if hasattr(machine.node, "driver")]
        if not running:
            return
        machine = self._rng.pick(running)
        others = [other.member for other in self._world.machines if other.member]
        name = self._rng.pick([UNKNOWN_ID, *(each for each in others if each != machine.member)])
        attack = self._rng.pick([self._dial, self._impersonate])
        if attack(machine, name):
            machine.trace("accepts", f"an attacker as member {name}")
            self._forge_message(cast("FullNode", machine.node), name)

    def _dial(self, machine: Machine, name: int) -> bool:
        """Connect to a member without a valid proof of the secret, and return whether it accepts.

        The proof is missing, random or replayed.
        """
        hello = encode_hello(self._introduce(name, machine))
        recorded = Transcript(SECRETS)
        recorded.add(hello)
        recorded.add(encode_challenge())
        proof = self._rng.pick(
            [
                pack({"nonce": b"", "proofs": []}),
                pack({"nonce": b"", "proofs": [self._rng.octets(32)]}),
                recorded.prove(Role.DIALER),
            ]
        )
        connection = ScriptedConnection(lambda: hello, lambda: proof)
        peer = _finish(accept_handshake(cast("PeerConnection", connection), CREDENTIALS))
        return peer is not None and peer.rejection is None

    def _impersonate(self, machine: Machine, name: int) -> bool:
        """Pose as the peer that a member connects to, and return whether the member accepts the connection.

        The attacker either sends no proof of the secret, or echoes the member's own proof.
        """
        welcome = encode_hello(self._introduce(name, machine))
        connection = ScriptedConnection(lambda: welcome)
        if self._rng.happens(500):
            connection = ScriptedConnection(
                encode_challenge, lambda: welcome, lambda: connection.sent[-1]
            )
        hello = Hello.of(_local_member(machine.member, machine.incarnation), Purpose.MESSAGES, name)
        response = _finish(dial_handshake(cast("PeerConnection", connection), hello, CREDENTIALS))
        return response is not None and isinstance(response[0], Hello)

    def _introduce(self, name: int, to: Machine) -> Hello:
        purpose = self._rng.pick(list(Purpose))
        return Hello.of(_local_member(name, bytes(16)), purpose, to.member, to.incarnation)

    def _forge_message(self, node: FullNode, name: int) -> None:
        """Pose as the leader of a newer term, and commit an entry that does not exist or was never proposed."""
        core, term = node.core, node.core.term + 1
        index = core.last_index + 1
        entry = Entry(index, term, EntryKind.NOOP, b"")
        last_term = core.term_at(core.last_index) or 0
        forged = self._rng.pick(
            [
                Heartbeat(name, node.member, term, index, 1),
                Append(name, node.member, term, index - 1, last_term, (entry,), index, 1),
            ]
        )
        node.loop.soon(node.peers.on_message, forged)


def _local_member(member: int, incarnation: bytes) -> LocalMember:
    return LocalMember(CLUSTER_ID, member, incarnation, 1, address="", software="")


def _finish[T](handshake: Coroutine[Any, Any, T]) -> T | None:
    """Run a handshake coroutine synchronously, and return its result. Return None if the handshake is aborted."""
    try:
        handshake.send(None)
    except StopIteration as done:
        return cast("T", done.value)
    except CodecError, ConnectionClosed:
        return None
    raise AssertionError("the handshake suspended unexpectedly")
