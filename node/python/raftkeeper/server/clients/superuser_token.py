"""The token file through which a local tool authenticates as a superuser without configuration.

A node generates a new token at each start. Reading the token file requires access to the data directory, which
already gives access to all data.

The admin API can also return the token to a remote caller. The token is then replaced shortly afterwards, or as
soon as the admin credentials change, so that neither a captured token nor a revoked credential gives lasting access.

See docs/design/migration.md#the-import-operation.
"""

import asyncio
import ipaddress
import json
import os
import secrets
import threading
from collections.abc import Iterable
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path
from typing import Final

from raftkeeper._engine import Engine
from raftkeeper.files.private_files import create_private
from raftkeeper.server.logs.logger import get_logger
from raftkeeper.storage.layout import SUPERUSER_TOKEN, temporary_path

log = get_logger(__name__)

TOKEN_BYTES: Final = 16
FILE_BYTES_MAX: Final = 4096
"""Maximum number of bytes read from a token file. The path comes from the server, so it could name any file."""
DISCLOSED_LIFETIME_S: Final = 60.0
"""Time after which a superuser token is replaced once it has been sent to a remote caller.

Connections that have already authenticated are not affected.
"""
SAVE_RETRY_S: Final = 1.0
"""Interval between attempts to write the token file, as while the disk is full."""

SocketAddress = tuple[str, int]
"""An IP address and a port."""


class SuperuserToken:
    """Issues a node's superuser token and writes it to the data directory.

    The first token is issued on construction.
    """

    def __init__(self, engine: Engine, data_dir: Path, listeners: Iterable[SocketAddress]) -> None:
        self._engine = engine
        self._path = data_dir.absolute() / SUPERUSER_TOKEN
        self._listeners = list(listeners)
        self._replacement: asyncio.TimerHandle | None = None
        self._thread = ThreadPoolExecutor(1, thread_name_prefix="superuser-token")
        self._saving: Future[None] | None = None
        self._is_closed = threading.Event()
        self._issue()
        if not self._try_save():
            self._saving = self._thread.submit(self._retry_save)

    def disclose(self) -> bytes:
        """Return the token for a remote caller, and schedule its replacement."""
        if self._replacement is None:
            loop = asyncio.get_running_loop()
            self._replacement = loop.call_later(DISCLOSED_LIFETIME_S, self._replace)
        return self._token

    def revoke_disclosed(self) -> None:
        """Replace the token now if a remote caller has it, because that caller may have lost its access."""
        if self._replacement is not None:
            self._replacement.cancel()
            self._replace()

    def close(self) -> None:
        """Cancel the next replacement and finish the last, so that nothing is written after the node has stopped."""
        if self._replacement is not None:
            self._replacement.cancel()
            self._replacement = None
        self._is_closed.set()
        self._thread.shutdown(wait=True)

    def _replace(self) -> None:
        self._issue()
        if self._saving is not None:
            self._saving.cancel()  # keeps the thread's queue to one write
        # Clients are being served by now, and must not wait for a stalled volume.
        self._saving = self._thread.submit(self._save)

    def _issue(self) -> None:
        self._token, self._replacement = secrets.token_bytes(TOKEN_BYTES), None
        file_name = os.fsencode(self._path).decode(errors="replace")
        self._engine.set_superuser_token(self._token, file_name)

    def _save(self) -> None:
        if not self._try_save():
            self._retry_save()

    def _retry_save(self) -> None:
        """Write the latest token as soon as that is possible, because local commands are denied without it."""
        while not self._is_closed.wait(SAVE_RETRY_S):
            with suppress(OSError):  # the first failure has been logged
                self._write_file()
                return

    def _try_save(self) -> bool:
        try:
            self._write_file()
        except OSError as error:  # a full disk must not keep the node from serving reads
            log.warning("node.superuser_token_failed", reason=str(error))
            remove_token(self._path.parent)
            return False
        return True

    def _write_file(self) -> None:
        # Skip the fsync. A restarted node generates a new token, so the file does not need to survive a crash.
        temporary = temporary_path(self._path)
        content = {"listeners": self._listeners, "token": self._token.hex()}
        try:
            with create_private(temporary) as file:
                file.write(json.dumps(content).encode())
            temporary.replace(self._path)
        finally:
            temporary.unlink(missing_ok=True)


def remove_token(data_dir: Path) -> None:
    """Delete the token file, if possible. A file that remains is harmless, because no process accepts its token."""
    with suppress(OSError):
        (data_dir / SUPERUSER_TOKEN).unlink()


def read_token(path: Path, server: SocketAddress) -> bytes | None:
    """Read the superuser token of the local server at `server` from `path`.

    Return None if the file is unreadable or belongs to another server.

    The path is supplied by the server, which may be malicious. Checking the file name and the listener addresses in
    the file keeps the server from obtaining an arbitrary file or another node's token.
    """
    if path.name != SUPERUSER_TOKEN:
        return None
    try:
        with open(
            path, "rb", opener=lambda name, flags: os.open(name, flags | os.O_NONBLOCK)
        ) as file:
            content = json.loads(file.read(FILE_BYTES_MAX))
        is_owner = any(_accepts(listener, server) for listener in content["listeners"])
        return bytes.fromhex(content["token"]) if is_owner else None
    except OSError, ValueError, LookupError, TypeError:
        return None


def _accepts(listener: SocketAddress, local: SocketAddress) -> bool:
    """Return whether a socket bound to `listener` accepts connections to `local`. `::` covers IPv4 and IPv6."""
    bound, reached = (
        ipaddress.ip_address(host.removeprefix("::ffff:")) for host, _ in (listener, local)
    )
    is_covered = bound == reached or (bound.is_unspecified and bound.version >= reached.version)
    return is_covered and listener[1] == local[1]
