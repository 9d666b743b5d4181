"""Parses and formats `host:port` addresses and ZooKeeper connection strings."""

import ipaddress
import re
from typing import Final

CLIENT_PORT: Final = 2181
"""The port of a server that a connection string lists without one."""

PORT_MAX: Final = 65535

ANY_ADDRESS, ANY_ADDRESS_V4 = "::", "0.0.0.0"
"""The addresses that stand for all of a host's. The first covers IPv4 too."""

HOST_CHARACTERS_MAX: Final = 255
"""Maximum length of a DNS name."""

NEXT_ADDRESS_DELAY_S: Final = 0.1
"""How long a TCP connect waits for one IP address of a name before it also tries the next.

It is the minimum that RFC 8305 recommends, which lets a connect try ten addresses per second.
"""

_HOST = rf"[A-Za-z0-9_.:%-]{{1,{HOST_CHARACTERS_MAX}}}"
_ADDRESS = re.compile(rf"(?:({_HOST})|\[({_HOST})\]):([0-9]+)")

ADMIN_PORT = 8081
DEFAULT_ENDPOINT = f"127.0.0.1:{ADMIN_PORT}"


def split_address(address: str, default_port: int | None = None) -> tuple[str, int]:
    """Split `host:port` or `[::1]:port` into a host without brackets and a port.

    The port may be omitted if there is a `default_port`.

    Raises:
        ValueError: The address is malformed, or its port is out of range.
    """
    omits_port = default_port is not None and (":" not in address or address.endswith("]"))
    match = _ADDRESS.fullmatch(f"{address}:{default_port}" if omits_port else address)
    # Without the second condition, the last group of `fe80::1` would be read as a port.
    if match is None or re.search("(?<!:)::[0-9]+$", address):
        raise ValueError(f"invalid address {address!r}: expected host:port")
    if len(match[3]) > len(str(PORT_MAX)) or not 1 <= int(match[3]) <= PORT_MAX:
        raise ValueError(f"invalid address {address!r}: the port must be between 1 and {PORT_MAX}")
    return match[1] or match[2], int(match[3])


def format_address(host: str, port: int) -> str:
    """Format a host and a port as `host:port`, with brackets around an IPv6 host."""
    return f"[{host}]:{port}" if ":" in host and not host.startswith("[") else f"{host}:{port}"


def host_of(address: str) -> str:
    """Return the host, without brackets, of an address that needs no validation, such as a socket's peer."""
    return address.rpartition(":")[0].strip("[]")


def is_address(text: str) -> bool:
    """Return whether `text` is a host:port that is safe to include in /zookeeper/config."""
    try:
        split_address(text)
    except ValueError:
        return False
    return True


def split_servers(text: str, *, allows_chroot: bool = False) -> list[tuple[str, int]]:
    """Return the hosts and ports of a connection string, `host[:port],...[/chroot]`.

    Raises:
        ValueError: There is no address, one is invalid, or there is a chroot that the caller would ignore.
    """
    # ZooKeeper's clients skip empty items, which templates often leave behind.
    listed = [item.strip() for item in text.partition("/")[0].split(",") if item.strip()]
    if not listed:
        raise ValueError(f"invalid address {text!r}: expected host:port")
    servers = [split_address(address, CLIENT_PORT) for address in listed]
    if chroot_of(text) and not allows_chroot:
        raise ValueError(f"invalid address {text!r}: expected host:port without a chroot")
    return servers


def chroot_of(text: str) -> str:
    """Return the chroot path of a connection string, or an empty string if it has none."""
    return "".join(text.partition("/")[1:]).rstrip("/")


def is_loopback(host: str) -> bool:
    """Return whether `host` is `localhost` or a loopback IP address, including the IPv4-mapped form."""
    try:
        return ipaddress.ip_address(host.removeprefix("::ffff:")).is_loopback
    except ValueError:
        return host == "localhost"


def is_wildcard(host: str) -> bool:
    """Return whether `host` is `0.0.0.0` or `::`, in any notation."""
    try:
        return ipaddress.ip_address(host).is_unspecified
    except ValueError:
        return False


def parse_client_ip(text: str) -> str:
    """Return an IP address as the members record a client's. Raise ValueError if the text is not one."""
    address = ipaddress.ip_address(text)
    if isinstance(address, ipaddress.IPv6Address):
        # They record an IPv4 client of an IPv6 socket by its IPv4 address, and no zone.
        address = address.ipv4_mapped or ipaddress.IPv6Address(address.packed)
    return str(address)


def why_no_client_has(ip: str) -> str:
    """Return why no connection can come from an IP address, or ''."""
    address = ipaddress.ip_address(ip)
    if address.is_unspecified or address.is_multicast or ip == "255.255.255.255":
        return f"no client has the address {ip}, and it does not stand for all clients. Give one client's address"
    return ""
