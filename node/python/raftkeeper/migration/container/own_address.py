"""Discovery of this member's host name, for a zoo.cfg that lists the member's own address as 0.0.0.0.

In such a setup, only the other members' configuration files contain this member's real name. Docker's default host
name is not a substitute: it is the container ID, which changes when the container is recreated.
"""

import re
import socket
from collections.abc import Iterator, Sequence
from contextlib import suppress

from raftkeeper.migration.config.members import Member
from raftkeeper.protocol.addresses import is_loopback
from raftkeeper.server.settings.sources import ConfigError

_CONTAINER_ID = re.compile("[0-9a-f]{12}")


def find_own_host(own: Member, others: Sequence[Member]) -> str:
    """Guess the host name of member `own` from the other members' names, and check that it resolves to this host.

    If no guess resolves to this host, return this host's fully qualified name.

    Raises:
        ConfigError: The fully qualified name is needed, but it is a container ID or a loopback
            name.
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
    """Yield possible host names for `own`, derived by adjusting a number in another member's name.

    For example, if member 3 is `zk-2.zk`, member 1 may be `zk-0.zk`.
    """
    for other in others:
        for digits in re.finditer(r"\d+", other.host):
            number = int(digits[0]) + own.number - other.number
            if number >= 0:
                width = len(digits[0]) if digits[0].startswith("0") else 1
                yield f"{other.host[: digits.start()]}{number:0{width}}{other.host[digits.end() :]}"


def _is_this_host(name: str) -> bool:
    try:
        infos = socket.getaddrinfo(name, 1, type=socket.SOCK_DGRAM)
    except OSError, UnicodeError:
        return False
    for family, kind, _, _, address in infos:
        with suppress(OSError), socket.socket(family, kind) as probe:
            probe.connect(address)  # connecting a UDP socket selects a route but sends nothing
            if probe.getsockname()[0] == address[0]:
                return True
    return False
