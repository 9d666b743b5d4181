"""Support for `raftkeeper server --dev`, which runs a disposable node for application development."""

import socket
import tempfile
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path

from raftkeeper.server.settings.sources import ConfigError

DATA_FLAG = "--storage-data-dir"
PORT_FLAG = "--client-port"


@contextmanager
def dev_flags(flags: Mapping[str, str]) -> Iterator[dict[str, str]]:
    """Create a temporary data directory, and yield the user's flags merged with those that --dev implies.

    The directory is removed when the block exits.
    """
    if DATA_FLAG in flags:
        raise ConfigError(
            [
                f"--dev deletes its data on exit, so it cannot be combined with {DATA_FLAG}; remove one of them"
            ]
        )
    try:
        temporary = tempfile.TemporaryDirectory(
            prefix="raftkeeper-dev-", ignore_cleanup_errors=True
        )
    except OSError as error:
        raise ConfigError(
            [
                f"--dev cannot create a temporary directory: {error}; set TMPDIR to a writable directory"
            ]
        ) from error
    with temporary as directory:
        merged = {**_implied_flags(flags), **flags, DATA_FLAG: str(Path(directory).absolute())}
        if merged.get(PORT_FLAG) == "0":
            merged[PORT_FLAG] = str(reserve_port())
        yield merged


def _implied_flags(flags: Mapping[str, str]) -> dict[str, str]:
    """Return the defaults that --dev implies, given the user's flags."""
    return {
        # Disable HTTP unless a port is given, because the default port would collide with other
        # development nodes.
        "--http-enabled": str("--http-port" in flags).lower(),
        "--four-letter-whitelist": "*",
        "--snapshot-on-exit": "false",
    }


def reserve_port() -> int:
    """Return a free port that the kernel will not assign to another process for about a minute.

    The port is left in the TIME_WAIT state, so it can be obtained only by binding to it explicitly
    with SO_REUSEADDR.
    """
    with socket.create_server(("127.0.0.1", 0)) as listener:
        address = listener.getsockname()
        with socket.create_connection(address, timeout=10):
            listener.accept()[0].close()
    return int(address[1])
