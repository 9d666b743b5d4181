"""Verifies that servers on hosts have stopped, whatever their stop command reports.

The fence cannot tell a stalled follower from a stopped one, and a stalled one may resume and commit writes that the
target lacks (docs/design/migration.md#assumptions-of-the-fence). The kernel can: it accepts connections on the election
port until the process is gone.

Only a refused connection counts as a stop, and only at an address that accepted one while the server ran. Otherwise a
firewall that rejects the port would confirm every stop.
"""

import asyncio
from collections.abc import Sequence
from typing import Final

from raftkeeper.client.dial import open_socket
from raftkeeper.client.errors import ClientError
from raftkeeper.client.session import describe_failure
from raftkeeper.migration.config.members import Member
from raftkeeper.migration.supervision.client_settings import Objection
from raftkeeper.protocol.addresses import format_address

OBJECTION: Final = "stop"
"""The name with which the user accepts that the stop command is trusted."""
PROBE_S: Final = 5.0
"""The time limit of one probe. It allows for two lost packets."""
EXIT_DELAYS_S: Final = (0.05, 0.1, 0.25, 0.5, 1.0)
"""The waits before the further probes of an open port. A killed process frees its memory before it closes its ports."""


class ElectionPorts:
    """The probe of the source's election ports."""

    def __init__(self) -> None:
        self._addresses: dict[Member, str] = {}
        """The IP address at which each server last accepted. Its name may have others, or vanish with it."""

    async def check_open(self, members: Sequence[Member]) -> list[Objection]:
        """Try the probe on running servers, and return an objection for each whose stop it could not verify."""
        found = await asyncio.gather(*map(self._check_open, members))
        return [objection for objection in found if objection is not None]

    async def check_closed(self, members: Sequence[Member]) -> None:
        """Raise ClientError unless these servers have stopped. Each must have passed `check_open`."""
        for problem in filter(None, await asyncio.gather(*map(self._why_not_closed, members))):
            raise ClientError(problem)

    async def _check_open(self, member: Member) -> Objection | None:
        try:
            self._addresses[member] = await _connect(member.host, member.election_port)
        except OSError as error:
            text = (
                f"the stop of {_describe(member)} cannot be verified: {describe_failure(error)}. Open that port to"
                " this host"
            )
            return Objection(text, OBJECTION)
        return None

    async def _why_not_closed(self, member: Member) -> str:
        try:
            for delay_s in (0, *EXIT_DELAYS_S):
                await asyncio.sleep(delay_s)
                await _connect(self._addresses[member], member.election_port)
        except ConnectionRefusedError:
            return ""
        except OSError as error:
            return (
                f"{_describe(member)} is not known to be stopped: expected a refused connection, but got"
                f" `{describe_failure(error)}`. If its address goes away with it, accept `{OBJECTION}`"
            )
        return (
            f"the stop command returned while {_describe(member)} was still running. It must wait until the server"
            " is dead. If it has queued a stop, cancel that"
        )


async def _connect(host: str, port: int) -> str:
    """Open and close a connection, and return the IP address that accepted it, or raise OSError."""
    with await asyncio.wait_for(open_socket(host, port), PROBE_S) as sock:
        return str(sock.getpeername()[0])


def _describe(member: Member) -> str:
    address = format_address(member.host, member.election_port)
    return f"server.{member.number} (election port {address})"
