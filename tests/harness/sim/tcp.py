"""Simulated TCP between full nodes: byte streams that the real peer transport dials, accepts and writes to.

A stream delivers its bytes in order, split at arbitrary positions. While the network blocks it, the sender retransmits
with exponential backoff. A connection times out according to the options that the node set on its socket. The kernel
outlives a process, so it acknowledges data during a pause, and closes the connections after a kill. After a power
failure, the host is silent until it restarts.
"""

import asyncio
import errno
import socket
from collections import deque
from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from raftkeeper.server.peers.link import Link
from raftkeeper.server.peers.link_limits import HANDSHAKE_TIMEOUT_S

if TYPE_CHECKING:
    from harness.sim.machine import Machine
    from harness.sim.world import World

POLL_US = 20_000
RETRANSMIT_US = 200_000
"""The first retransmission timeout, which is Linux's minimum."""
RESET_PER_MILLE = 1
"""The probability, in thousandths, that a connection is reset at random in each `POLL_US` interval."""
SPLIT_PER_MILLE = 100
"""The probability, in thousandths, that a read returns only a part of the available bytes."""
SEND_BUFFER_BYTES = 64 * 1024
ENVELOPE_BYTES = 26
"""The bytes of a write that do not count toward `Network.size_limits`: the size of a message without a payload."""
FIN = b""
LOOPBACK = "localhost"
IP_PREFIX = "ip-"
"""The start of the host names that stand for IP addresses."""


class Tcp:
    """All simulated connections between members."""

    def __init__(self, world: World) -> None:
        self.world = world
        self.rng = world.rng.stream("links")
        self.reset_per_mille = RESET_PER_MILLE
        self.hosts: dict[str, Host] = {}
        """The network stack of each machine's latest process, by host name."""
        self.sockets: dict[SimSocket, None] = {}
        """The connected sockets, including closed ones that still have data to send."""
        self.silent_addresses: set[str] = set()
        """The addresses that drop packets while no machine has them. Other unused addresses refuse connections."""
        self.lookup_us = 0
        """How long the name servers take to answer or to fail."""
        self.is_dns_down = False

    def start(self) -> None:
        self.world.loop.after(POLL_US, self._poll)

    def is_retransmitting(self, one: Machine, other: Machine) -> bool:
        """Return whether data between two machines is still held up by an earlier network fault."""
        return any(
            sock.held and {sock.host.machine, sock.remote} == {one, other} for sock in self.sockets
        )

    def delay_us(self) -> int:
        """Draw the one-way delay of a packet. Packet loss appears as the delay of a retransmission."""
        options = self.world.network.options
        delay_us = options.delay_min_us + self.rng.below(options.delay_jitter_us)
        return delay_us + RETRANSMIT_US * self.rng.happens(options.loss_per_mille)

    def reaches(self, machine: Machine, to: Machine) -> bool:
        """Return whether the kernel of `to` receives packets from `machine`."""
        host = self.hosts.get(to.name)
        is_silent = host is not None and host.is_silent
        return not is_silent and self.world.network.is_open(machine.number, to.number)

    def _poll(self) -> None:
        self.world.loop.after(POLL_US, self._poll)
        for sock in tuple(self.sockets):
            sock.run_timers()
            if sock.is_dialer and not self.world.calming and self.rng.happens(self.reset_per_mille):
                self.world.log("link reset", f"{sock.host.machine.name}-{sock.remote.name}")
                for end in (sock, sock.peer):
                    end.fail(errno.ECONNRESET)


class Host:
    """The network stack of one process."""

    def __init__(self, machine: Machine) -> None:
        assert machine.loop is not None
        self.machine = machine
        self.loop = machine.loop
        self.tcp = machine.world.tcp
        self.listener: SimSocket | None = None
        self.is_silent = False
        self.tcp.hosts[machine.name] = self

    def open_socket(self, *_: int) -> Any:
        return SimSocket(self)

    def look_up(self, name: str, port: int) -> asyncio.Future[Any]:
        """Start a lookup, which takes as long as the name servers do unless the host knows the name itself."""
        result = asyncio.get_running_loop().create_future()
        delay_us = self.tcp.lookup_us
        if not delay_us or name.startswith(IP_PREFIX) or name in self.machine.resolves:
            result.set_result(self._resolve(name, port))
        elif self.tcp.is_dns_down:
            error = socket.gaierror(socket.EAI_AGAIN, "Temporary failure in name resolution")
            self.loop.after(delay_us, result.set_exception, error)
        else:
            self.loop.after(delay_us, result.set_result, self._resolve(name, port))
        return result

    def _resolve(self, name: str, port: int) -> list[tuple[Any, ...]]:
        """Return the addresses of a name. Members listen only on the IPv4 address, which comes last."""
        name = self.machine.resolves.get(name, name)
        families = [socket.AF_INET6] * self.machine.world.options.dual_stack + [socket.AF_INET]
        return [(family, socket.SOCK_STREAM, 0, "", (name, port, family)) for family in families]

    def process_gone(self, *, noticed: bool) -> None:
        """Close the process's sockets. If not `noticed`, the host has lost power and tells nobody."""
        self.listener, self.is_silent = None, not noticed
        for sock in [sock for sock in self.tcp.sockets if sock.host.machine is self.machine]:
            if noticed:
                sock.close()
            else:
                sock.fail(errno.ENETDOWN)


class SimSocket(asyncio.Transport):
    """One end of a connection, or a listener. It acts as both the socket and its asyncio transport."""

    peer: SimSocket
    remote: Machine

    def __init__(self, host: Host) -> None:
        super().__init__()
        self.host = host
        self.is_dialer = False
        self.held: deque[bytes] = deque()
        """The writes that the network has not let through yet."""
        self._tcp = host.tcp
        self._clock = host.tcp.world.loop
        self._options: dict[int, int] = {}
        self._is_closed = False
        self._error: OSError | None = None

        self._backlog: deque[SimSocket] = deque()
        self._on_readable: Callable[[], None] | None = None

        self._protocol: Any = None
        self._inbox = bytearray()
        self._has_ended = False
        self._is_paused = False
        self._is_read_due = False

        self._in_flight_bytes = 0
        self._free_at_us = 0
        """The arrival time of the latest write. Later writes cannot overtake it."""
        self._heard_us = self._clock.now_us
        self._unacknowledged_since_us = 0
        self._retransmit_at_us = 0

    # The socket interface

    def setblocking(self, _flag: bool) -> None:
        """Do nothing: simulated sockets never block."""

    def setsockopt(self, level: int, option: int, value: int) -> None:
        if level == socket.IPPROTO_TCP:
            self._options[option] = value

    def listen(self, _backlog: int) -> None:
        self.host.listener = self

    def watch(self, on_readable: Callable[[], None] | None) -> None:
        """Set the function to call when a connection is waiting to be accepted."""
        self._on_readable = on_readable
        if self._backlog:
            self.host.loop.soon(self._notify_readable)

    def accept(self) -> tuple[SimSocket, tuple[str, int]]:
        if not self._backlog:
            raise BlockingIOError
        sock = self._backlog.popleft()
        return sock, (sock.remote.name, 0)

    def connect(self, address: tuple[str, int, int], connected: asyncio.Future[None]) -> None:
        """Send a SYN, and complete `connected` if it is answered."""
        name, port, family = address
        world, wanted = self._tcp.world, f"{name}:{port}"
        name = self.host.machine.ip if name == LOOPBACK else name
        # An original comes before its copy, which may be configured with the same address.
        owners = (
            m for m in (*world.machines, *world.clones) if m.address == wanted or m.ip == name
        )
        if remote := next(owners, None):
            self.remote = remote
            self._clock.after(self._tcp.delay_us(), self._on_syn, family, connected)
        elif wanted not in self._tcp.silent_addresses:
            self.host.loop.after(self._tcp.delay_us(), _complete, connected, False)

    def _on_syn(self, family: int, connected: asyncio.Future[None]) -> None:
        if self._is_closed or not self.host.loop.alive or not self._is_reachable:
            return
        host = self._tcp.hosts.get(self.remote.name)
        listener = host.listener if host is not None and family == socket.AF_INET else None
        if listener is not None:
            accepted = SimSocket(listener.host)
            self.peer, self.is_dialer = accepted, True
            accepted.peer, accepted.remote = self, self.host.machine
            self._tcp.sockets.update({self: None, accepted: None})
            listener._backlog.append(accepted)
            listener.watch(listener._on_readable)
        self.host.loop.after(self._tcp.delay_us(), _complete, connected, listener is not None)

    def _notify_readable(self) -> None:
        if self._on_readable is not None:
            self._on_readable()

    # The transport interface

    def attach(self, protocol: asyncio.Protocol) -> None:
        self._protocol = protocol
        protocol.connection_made(self)
        self._read_soon()

    def set_protocol(self, protocol: asyncio.BaseProtocol) -> None:
        self._protocol = protocol

    def get_extra_info(self, name: str, default: Any = None) -> Any:
        return (self.remote.name, 0) if name == "peername" else default

    def get_write_buffer_size(self) -> int:
        return max(0, self._in_flight_bytes - SEND_BUFFER_BYTES)

    def is_closing(self) -> bool:
        return self._is_closed

    def pause_reading(self) -> None:
        self._is_paused = True

    def resume_reading(self) -> None:
        self._is_paused = False
        self._read_soon()

    def write(self, data: Any) -> None:
        if self in self._tcp.sockets and not self._is_closed:
            self._send(data)

    def close(self) -> None:
        """Close the socket. The kernel still sends the data that was written."""
        if self._is_closed:
            return
        self._is_closed = True
        if self in self._tcp.sockets:
            self._send(FIN)
        if self._protocol is not None:
            self.host.loop.soon(lambda: self._protocol.connection_lost(self._error))

    abort = close

    # The kernel

    def fail(self, code: int) -> None:
        """End the connection with an error, and discard the data that it has not sent."""
        if self in self._tcp.sockets:
            del self._tcp.sockets[self]
            self.held.clear()
            self._error = OSError(code, errno.errorcode[code])
            self._has_ended = True
            self._read_soon()

    def run_timers(self) -> None:
        """Retransmit, send keepalive probes and time out, as far as each is due."""
        now_us, options = self._clock.now_us, self._options
        if self not in self._tcp.sockets:
            return
        if self._retransmit_at_us and now_us >= self._retransmit_at_us:
            self._retransmit_at_us = 0
            self._transmit()
        if self._unacknowledged_since_us:
            timeout_us = options.get(socket.TCP_USER_TIMEOUT, 900_000) * 1000
            if now_us - self._unacknowledged_since_us > timeout_us:
                self.fail(errno.ETIMEDOUT)
        elif socket.TCP_KEEPIDLE in options:
            overdue_s = (now_us - self._heard_us) / 1e6 - options[socket.TCP_KEEPIDLE]
            if overdue_s > 0 and self._is_reachable:
                self._heard_us = now_us
                self.peer._reset_if_closed()
            elif overdue_s > options[socket.TCP_KEEPINTVL]:
                self.fail(errno.ETIMEDOUT)

    @property
    def awaits_handshake_timeout(self) -> bool:
        """Whether the dialed host lost power during the handshake, and the handshake's timeout has yet to expire."""
        if not self.is_dialer or self._is_closed or isinstance(self._protocol, Link):
            return False
        waited_s = (self._clock.now_us - self._heard_us) / 1e6
        return self.peer.host.is_silent and waited_s < HANDSHAKE_TIMEOUT_S

    @property
    def _is_reachable(self) -> bool:
        """Whether packets get to the other kernel and back."""
        here, there = self.host.machine, self.remote
        return self._tcp.reaches(here, there) and self._tcp.reaches(there, here)

    def _send(self, data: bytes) -> None:
        self._in_flight_bytes += len(data)
        self.held.append(data)
        if len(self.held) == 1:
            self._transmit()

    def _transmit(self) -> None:
        """Send the held data that the network lets through, and schedule a retransmission for the rest."""
        tcp, here, there, now_us = self._tcp, self.host.machine, self.remote, self._clock.now_us
        limit = tcp.world.network.size_limits.get((here.number, there.number))
        if limit and not isinstance(self._protocol, Link):
            limit = None  # handshakes are small enough to pass a real MTU black hole
        while self.held and tcp.reaches(here, there):
            if limit is not None and max(0, len(self.held[0]) - ENVELOPE_BYTES) >= limit:
                break
            data = self.held.popleft()
            self._free_at_us = max(self._free_at_us, now_us + tcp.delay_us())
            if bytes_per_s := here.link_bytes_per_s or there.link_bytes_per_s:
                self._free_at_us += len(data) * 1_000_000 // bytes_per_s
            self._clock.at(self._free_at_us, self._arrive, data)
            if data is FIN:
                del tcp.sockets[self]
        # A limit of 0 is a stalled proxy, which acknowledges what it does not forward.
        if (not self.held or limit == 0) and self._is_reachable:
            self._unacknowledged_since_us = 0
            self._retransmit_at_us = now_us if self.held else 0
        elif not self._retransmit_at_us or not self._unacknowledged_since_us:
            self._unacknowledged_since_us = self._unacknowledged_since_us or now_us
            waited_us = now_us - self._unacknowledged_since_us
            self._retransmit_at_us = now_us + waited_us + RETRANSMIT_US

    def _arrive(self, data: bytes) -> None:
        self._in_flight_bytes -= len(data)
        peer = self.peer
        if peer._is_closed or peer._error:
            peer._reset_if_closed()
            return
        peer._heard_us = self._clock.now_us
        peer._inbox += data
        peer._has_ended = data is FIN
        peer._read_soon()

    def _reset_if_closed(self) -> None:
        """Answer a packet for a connection that no longer exists with a reset."""
        if (self._is_closed or self._error) and self._is_reachable:
            self._clock.after(self._tcp.delay_us(), self.peer.fail, errno.ECONNRESET)

    def _read_soon(self) -> None:
        if not self._is_read_due:
            self._is_read_due = True
            self.host.loop.soon(self._read)

    def _read(self) -> None:
        self._is_read_due = False
        if self._is_closed or self._is_paused or self._protocol is None:
            return
        if length := len(self._inbox):
            if self._tcp.rng.happens(SPLIT_PER_MILLE):
                length = self._tcp.rng.between(1, length)
            data = bytes(self._inbox[:length])
            del self._inbox[:length]
            if self._inbox or self._has_ended:
                self._read_soon()
            self._protocol.data_received(data)
        elif self._has_ended:
            self.close()


def _complete(connected: asyncio.Future[None], is_accepted: bool) -> None:
    if connected.done():
        return
    if is_accepted:
        connected.set_result(None)
    else:
        connected.set_exception(OSError(errno.ECONNREFUSED, "Connection refused"))
