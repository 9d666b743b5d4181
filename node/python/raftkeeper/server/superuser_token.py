"""The token file through which a local tool authenticates as a superuser without configuration (ADR 19).

A node generates a new token at each start. Only a user who can read the data directory can read it, and that user
already has access to all data.
"""

import json
import os
import secrets
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from typing import Final

from raftkeeper._engine import Engine
from raftkeeper.storage.layout import SUPERUSER_TOKEN

TOKEN_BYTES: Final = 16
FILE_BYTES_MAX: Final = 4096
"""Maximum size of a token file. The server chooses which file a tool reads, so the read must be bounded."""


def issue_token(engine: Engine, data_dir: Path, ports: Iterable[int]) -> None:
    """Write a new token for the node's client ports, and make the engine accept it.

    Raises:
        OSError: The file cannot be written. The engine then accepts no token.
    """
    path, token = data_dir.absolute() / SUPERUSER_TOKEN, secrets.token_bytes(TOKEN_BYTES)
    path.unlink(missing_ok=True)
    with open(path, "x", opener=lambda name, flags: os.open(name, flags, 0o600)) as file:
        json.dump({"ports": list(ports), "token": token.hex()}, file)
    engine.set_superuser_token(token, os.fsencode(path).decode(errors="replace"))


def remove_token(data_dir: Path) -> None:
    """Delete the token file, if possible. A file that remains is harmless, because no process accepts its token."""
    with suppress(OSError):
        (data_dir / SUPERUSER_TOKEN).unlink()


def read_token(path: Path, port: int) -> bytes | None:
    """Return the token in the file that a server named, or None if the file is unreadable or for another port.

    The file name and port are checked so that a malicious server cannot obtain an arbitrary file or
    the token of another node.
    """
    if path.name != SUPERUSER_TOKEN:
        return None
    try:
        with open(
            path, "rb", opener=lambda name, flags: os.open(name, flags | os.O_NONBLOCK)
        ) as file:
            content = json.loads(file.read(FILE_BYTES_MAX))
        return bytes.fromhex(content["token"]) if port in content["ports"] else None
    except (OSError, ValueError, LookupError, TypeError):
        return None
