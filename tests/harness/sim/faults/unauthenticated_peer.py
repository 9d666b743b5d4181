"""A stranger in the simulation: it can connect to every peer port, but does not know the members' secret.

It knows everything else: ids, terms, the protocol, and a handshake that it has overheard. It connects to members, and
it answers in place of a member when another one dials. The handshake is the real one (`server.peers.greeting`). When a
member takes it for another member, it sends a false message as the leader, which the checkers then notice.
"""

from collections import deque
from collections.abc import Callable, Coroutine
from typing import TYPE_CHECKING, Any, Final, TypeVar, cast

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

T = TypeVar("T")

PAUSE_MS_MAX: Final = 800
NOBODYS_ID: Final = 77
SECRETS: Final = (b"what the simulated members share",)


class _Secret:
    """`SecretFile` without a file."""

    @staticmethod
    def newest() -> tuple[bytes, ...]:
        return SECRETS


CREDENTIALS: Final = Credentials(secret_file=cast("SecretFile", _Secret()))


class Line:
    """A member's end of a connection to a stranger, whose frames are given; stands in for `PeerConnection`."""

    transport = None

    def __init__(self, *says: Callable[[], bytes]) -> None:
        self.heard: list[bytes] = []
        self._says = deque(says)

    def say(self, body: bytes) -> None:
        self.heard.append(body)

    async def receive(self, _bytes_max: int, _timeout_s: float) -> bytes:
        if not self._says:
            raise ConnectionClosed("says nothing more")
        return self._says.popleft()()


class Strangers:
    """Tries again and again. It has random numbers of its own, so the rest of a seed runs as it did without it."""

    def __init__(self, world: "World") -> None:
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
        name = self._rng.pick([NOBODYS_ID, *(each for each in others if each != machine.member)])
        way = self._rng.pick([self._dial, self._answer])
        if way(machine, name):
            machine.trace("lets in", f"a stranger as member {name}")
            self._lie(cast("FullNode", machine.node), name)

    def _dial(self, machine: "Machine", name: int) -> bool:
        """Connects to a member with no proof, a random one, or a real one of another connection.

        Returns whether the member accepts it.
        """
        hello = encode_hello(self._introduce(name, machine))
        overheard = Transcript(SECRETS)
        overheard.add(hello)
        overheard.add(encode_challenge())
        proof = self._rng.pick(
            [
                pack({"nonce": b"", "proofs": []}),
                pack({"nonce": b"", "proofs": [self._rng.octets(32)]}),
                overheard.prove(Role.DIALER),
            ]
        )
        line = Line(lambda: hello, lambda: proof)
        guest = _finish(accept_handshake(cast("PeerConnection", line), CREDENTIALS))
        return guest is not None and guest.refusal is None

    def _answer(self, machine: "Machine", name: int) -> bool:
        """Answers a member that has dialed another one: without a proof, or with the member's own proof sent back.

        Returns whether the member accepts it.
        """
        welcome = encode_hello(self._introduce(name, machine))
        line = Line(lambda: welcome)
        if self._rng.happens(500):
            line = Line(encode_challenge, lambda: welcome, lambda: line.heard[-1])
        hello = Hello.of(_self(machine.member, machine.incarnation), Purpose.MESSAGES, name)
        answer = _finish(dial_handshake(cast("PeerConnection", line), hello, CREDENTIALS))
        return answer is not None and isinstance(answer[0], Hello)

    def _introduce(self, name: int, to: "Machine") -> Hello:
        purpose = self._rng.pick(list(Purpose))
        return Hello.of(_self(name, bytes(16)), purpose, to.member, to.incarnation)

    def _lie(self, node: "FullNode", name: int) -> None:
        """Speaks as the leader of a newer term, and commits an entry that nobody has, or that nobody proposed."""
        core, term = node.core, node.core.term + 1
        index = core.last_index + 1
        entry = Entry(index, term, EntryKind.NOOP, b"")
        last_term = core.term_at(core.last_index) or 0
        lie = self._rng.pick(
            [
                Heartbeat(name, node.member, term, index, 1),
                Append(name, node.member, term, index - 1, last_term, (entry,), index, 1),
            ]
        )
        node.loop.soon(node.peers.on_message, lie)


def _self(member: int, incarnation: bytes) -> LocalMember:
    return LocalMember(CLUSTER_ID, member, incarnation, 1, "", "", 1 << 20)


def _finish(talk: Coroutine[Any, Any, T]) -> T | None:
    """The result of a handshake that never suspends; None when it breaks off."""
    try:
        talk.send(None)
    except StopIteration as done:
        return cast("T", done.value)
    except (CodecError, ConnectionClosed):
        return None
    raise AssertionError("somebody waits")
