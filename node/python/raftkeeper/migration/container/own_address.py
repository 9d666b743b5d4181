"""Finds the name under which the other members reach a member that lists itself as 0.0.0.0.

That name is only in the other members' lists. It must not be Docker's default host name, the container ID, because the
membership outlives the container.
"""

import re
import socket
from collections.abc import Iterator, Sequence

from raftkeeper.migration.config.members import Member
from raftkeeper.server.settings.config import is_loopback
from raftkeeper.server.settings.sources import ConfigError

_CONTAINER_ID = re.compile("[0-9a-f]{12}")


def find_own_host(own: Member, others: Sequence[Member]) -> str:
    """Return the name that follows the pattern of the others and resolves to this host, or else the host name.

    Raises:
        ConfigError: There is no such name, and the host name is a container ID.
    """
    if matching := next(filter(_is_this_host, _candidates(own, others)), None):
        return matching
    found = socket.getfqdn()
    if _CONTAINER_ID.fullmatch(found) or is_loopback(found):
        problem = (
            f"server.{own.number} has the address {own.host}, and the host name {found} is not a stable name for "
            f"this member. Set RAFTKEEPER__PEER__ADDRESS=NAME:{own.port}, with the name that the other members list"
        )
        raise ConfigError([problem])
    return found


def _candidates(own: Member, others: Sequence[Member]) -> Iterator[str]:
    """Yield the other members' names with one number shifted: `zk-0.zk` for member 1 if member 3 is `zk-2.zk`."""
    for other in others:
        for digits in re.finditer(r"\d+", other.host):
            number = int(digits[0]) + own.number - other.number
            if number >= 0:
                width = len(digits[0]) if digits[0].startswith("0") else 1
                yield f"{other.host[: digits.start()]}{number:0{width}}{other.host[digits.end() :]}"


def _is_this_host(name: str) -> bool:
    try:
        family, kind, _, _, address = socket.getaddrinfo(name, 1, type=socket.SOCK_DGRAM)[0]
        with socket.socket(family, kind) as probe:
            probe.connect(address)  # connecting a UDP socket selects a route but sends nothing
            return bool(probe.getsockname()[0] == address[0])
    except (OSError, UnicodeError):
        return False
