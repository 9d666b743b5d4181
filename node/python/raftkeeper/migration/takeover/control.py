"""The actions of a cutover that depend on how the source is deployed."""

import asyncio
import os
import shlex
import signal
import subprocess
import tempfile
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Final, Literal, Protocol

from raftkeeper.client.errors import ClientError
from raftkeeper.migration.config.members import Member
from raftkeeper.migration.takeover.routes import ClientRoute, ClientRoutes

OUTPUT_BYTES_SHOWN: Final = 500
KILL_S: Final = 2.0
"""How long to wait for a killed command to exit."""

Side = Literal["source", "target"]


class SourceControl(Protocol):
    """Stops and starts the source's servers, and directs its clients.

    Each method must be safe to repeat, and raises ClientError if it fails. The caller limits the time by canceling it.
    """

    async def claim(self) -> None:
        """Make the actions of earlier processes fail from now on, if the deployment can enforce that."""

    async def check(self) -> list[str]:
        """Check that a cutover would be permitted and could be undone, without changing anything. Return warnings."""

    async def stop(self, members: Sequence[Member]) -> None:
        """Stop servers. Return only when their processes are dead and nothing will restart them."""

    async def start(self, members: Sequence[Member]) -> None:
        """Start those servers that are not running. They need not serve yet."""

    async def switch(self, side: Side) -> None:
        """Direct the clients' new connections to one side."""

    async def retire(self) -> None:
        """Keep the stopped servers from starting again, if the deployment can. Call it only after the release."""

    async def routes(self, servers: Sequence[ClientRoute]) -> ClientRoutes:
        """Return the addresses that `switch` must redirect, given the client addresses of the source's `servers`."""


@dataclass(frozen=True, slots=True)
class ShellControl:
    """A `SourceControl` that runs the user's shell commands, for several servers in parallel."""

    stop_command: str
    start_command: str
    switch_command: str = ""
    named_routes: Sequence[ClientRoute] = ()

    async def claim(self) -> None:
        """Do nothing. The user runs one process at a time."""

    async def check(self) -> list[str]:
        """Do nothing. A stop command cannot be tried without stopping a server."""
        return []

    async def stop(self, members: Sequence[Member]) -> None:
        await _run_for_each(self.stop_command, members)

    async def start(self, members: Sequence[Member]) -> None:
        await _run_for_each(self.start_command, members)

    async def switch(self, side: Side) -> None:
        if self.switch_command:
            await _run_shell(self.switch_command.replace("{to}", side))

    async def retire(self) -> None:
        """Do nothing. The user's stop command must keep a server from restarting."""

    async def routes(self, servers: Sequence[ClientRoute]) -> ClientRoutes:
        return ClientRoutes(self.named_routes, servers if self.switch_command else ())


async def _run_for_each(template: str, members: Sequence[Member]) -> None:
    lines = [
        template.replace("{id}", str(member.number)).replace("{host}", shlex.quote(member.host))
        for member in members
    ]
    # Wait for all commands even if one fails, so that no stop command overlaps the restart.
    for result in await asyncio.gather(*map(_run_shell, lines), return_exceptions=True):
        if result is not None:
            raise result


async def _run_shell(line: str) -> None:
    # A server that the command starts would keep a pipe open. The new session keeps Ctrl-C away from that server.
    with tempfile.TemporaryFile() as output:
        starting = asyncio.create_task(
            asyncio.create_subprocess_shell(
                line, stdin=subprocess.DEVNULL, stdout=output, stderr=output, start_new_session=True
            )
        )
        try:
            # If the start itself were canceled, asyncio would kill only the shell and not its children.
            process = await asyncio.shield(starting)
            code = await process.wait()
        except OSError as error:
            raise ClientError(f"cannot run `{line}`: {error.strerror}") from error
        except asyncio.CancelledError:
            with suppress(OSError, TimeoutError):
                process = await starting
                with suppress(ProcessLookupError, PermissionError):
                    os.killpg(process.pid, signal.SIGKILL)
                await asyncio.wait_for(process.wait(), KILL_S)
            raise
        if code:
            output.seek(max(0, output.tell() - OUTPUT_BYTES_SHOWN))
            printed = output.read().decode(errors="replace").strip()
            raise ClientError(f"`{line}` exited with code {code}: {printed or 'no output'}")
