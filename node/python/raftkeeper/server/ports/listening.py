"""Helpers for binding ports and accepting connections."""

import asyncio
import errno
import random
import socket
from collections import Counter
from collections.abc import Mapping, Sequence
from functools import partial
from typing import Any

from raftkeeper.protocol.addresses import ANY_ADDRESS, ANY_ADDRESS_V4, format_address
from raftkeeper.server.basics import limits
from raftkeeper.server.basics.node_error import NodeError
from raftkeeper.server.logs.logger import get_logger

log = get_logger(__name__)


NOT_LOCAL_ERRNOS = frozenset({errno.EAFNOSUPPORT, errno.EADDRNOTAVAIL})
"""Errors from binding to an address that this host does not have, such as `::` on a host without IPv6."""


def bind(address: str, port: int, section: str, key: str = "port") -> list[socket.socket]:
    """Return bound, non-blocking TCP sockets that are not yet listening, one for each local IP address of a name.

    Args:
        address: The IP address or name to bind. `::` covers IPv4 and IPv6, and falls back to IPv4 on hosts
            without IPv6.
        port: The port to bind.
        section: The configuration section to name in errors.
        key: The port's key in that section.

    Raises:
        NodeError: The name has no address on this host, or the port is unavailable on one of its addresses.
    """
    try:
        infos = socket.getaddrinfo(address, port, type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE)
    except (socket.gaierror, UnicodeError) as error:
        raise NodeError(
            f"{section}.listen: cannot resolve the address {address!r}: {error}"
        ) from error
    sockets: list[socket.socket] = []
    errors: list[OSError] = []
    for family, *_, sockaddr in dict.fromkeys(infos):
        try:
            sockets.append(_bind_one(family, sockaddr))
        except OSError as error:
            errors.append(error)
    fatal = [error for error in errors if error.errno not in NOT_LOCAL_ERRNOS]
    if sockets and not fatal:
        return sockets
    close_all(sockets)
    if address == ANY_ADDRESS and not fatal:
        return bind(ANY_ADDRESS_V4, port, section, key)
    cause = (fatal or errors)[0]
    raise NodeError(_describe_bind_error(cause, address, port, section, key)) from cause


def close_all(sockets: Sequence[socket.socket]) -> None:
    for sock in sockets:
        sock.close()


def _bind_one(family: int, sockaddr: Any) -> socket.socket:
    sock = socket.socket(family, socket.SOCK_STREAM)
    try:
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        if family == socket.AF_INET6:
            # Accept IPv4 connections too, regardless of the host's default.
            sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 0)
        sock.bind(sockaddr)
        sock.setblocking(False)
    except OSError:
        sock.close()
        raise
    return sock


async def accept(sockets: Sequence[socket.socket], port: str) -> tuple[socket.socket, Any]:
    """Accept the next connection on any of the listening sockets, and return it with its remote address.

    Failures, usually caused by a lack of file descriptors, are logged under the name `port` and
    retried.
    """
    while True:
        # Avoid `sock_accept`, which can leak an accepted socket if the task is canceled.
        try:
            return (await wait_readable(*sockets)).accept()
        except BlockingIOError:
            continue  # the client has already disconnected
        except OSError as error:
            retry_s = limits.ACCEPT_RETRY_S
            log.error("accept.failed", port=port, reason=str(error), retry_s=retry_s)
            await asyncio.sleep(retry_s)


async def wait_readable(*sockets: socket.socket) -> socket.socket:
    """Wait until one of the sockets has input or a pending connection, and return it. The caller sets the deadline."""
    loop = asyncio.get_running_loop()
    readable: list[socket.socket] = []
    is_readable = asyncio.Event()

    def on_readable(sock: socket.socket) -> None:
        readable.append(sock)
        is_readable.set()

    for sock in sockets:
        loop.add_reader(sock, partial(on_readable, sock))
    try:
        await is_readable.wait()
    finally:
        for sock in sockets:
            loop.remove_reader(sock)
    # Choose at random, so that a flood on one address does not starve the others.
    return random.choice(readable)


def choose_eviction[T](addresses: Mapping[T, str]) -> T:
    """Choose a connection to evict: the oldest one from the remote address that has the most connections."""
    [(busiest, _)] = Counter(addresses.values()).most_common(1)
    return next(connection for connection, address in addresses.items() if address == busiest)


def _describe_bind_error(error: OSError, address: str, port: int, section: str, key: str) -> str:
    if error.errno == errno.EADDRINUSE:
        return f"port {port} on {address} is in use: stop the process that uses it, or change {section}.{key}"
    if error.errno == errno.EACCES:
        return f"no permission to listen on port {port} of {address}: set {section}.{key} to a port above 1023"
    if error.errno == errno.EADDRNOTAVAIL:
        return f"{address} is not an address of this host: correct {section}.listen"
    return f"cannot bind {format_address(address, port)} ({section}.listen, {section}.{key}): {error.strerror}"
