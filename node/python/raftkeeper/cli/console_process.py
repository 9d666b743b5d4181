"""Support for `raftkeeper server --console`, which runs the web console as a child process that exits with the node."""

import asyncio
import os
import signal
import sys
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from typing import Final

from raftkeeper.protocol.addresses import format_address
from raftkeeper.server.lifecycle.view import NodeView
from raftkeeper.server.peers.authentication import make_secret_file
from raftkeeper.server.settings.config import Config
from raftkeeper.server.settings.sources import ConfigError
from raftkeeper.storage.files import RealFiles

FLAG_PREFIX: Final = "--console-"
FLAGS: Final[tuple[str, ...]] = ("--console-listen", "--console-port")
"""The flags that `raftkeeper server` forwards to `raftkeeper console`. For example, --console-port becomes --port."""
TOKEN_FILE: Final = "admin-token"  # noqa: S105  a file name, not a secret
POLL_S: Final = 0.05
NICENESS: Final = 5
"""The nice increment of the console process, so that rendering a page does not delay the node's Raft processing."""


def enable_admin_api(config: Config) -> dict[str, str]:
    """Return flags that enable the admin API with a generated token, or no flags if it is already enabled.

    Raises:
        ConfigError: The node is a member of an ensemble, or the token cannot be written.
    """
    if config.admin.enabled:
        return {}
    if config.has_peer_port:
        problem = (
            "--console needs the admin API of every member, but admin.token_file is not set; "
            "run `raftkeeper secret create FILE` and give all members the same file"
        )
        raise ConfigError([problem])
    file = config.storage.data_dir.absolute() / TOKEN_FILE
    try:
        RealFiles().make_directory(file.parent)
        with suppress(FileExistsError):
            make_secret_file(file)
    except OSError as error:
        problem = (
            f"cannot create the admin token file {file}, which --console needs: {error.strerror}; "
            "set storage.data_dir to a writable directory"
        )
        raise ConfigError([problem]) from error
    return {"--admin-token-file": str(file)}


def prepare_console(
    config: Config, flags: Mapping[str, str]
) -> Callable[[NodeView], Awaitable[None]]:
    """Return a task of the node that starts the console as a child process, which exits when this process dies.

    The task waits for the node to start, so that a failed start ends with its error and not with a sign-in link.

    Raises:
        ConfigError: The admin API uses TLS, and RAFTKEEPER_ADMIN_CA is not set.
    """
    environment = {**_connection_variables(config, os.environ), **os.environ}
    if config.admin.token_file:
        environment["RAFTKEEPER_ADMIN_TOKEN_FILE"] = config.admin.token_file
    # Without -P, a file such as `secrets.py` in the current directory would replace the standard module.
    command = [sys.executable, "-P", "-m", "raftkeeper", "console", "--exit-with-stdin"]
    command += [f"--{name.removeprefix(FLAG_PREFIX)}={value}" for name, value in flags.items()]
    # SIGUSR1 asks for a new sign-in link, and must kill neither process. The console ignores it until it is ready.
    signal.signal(signal.SIGUSR1, signal.SIG_IGN)

    async def start(view: NodeView) -> None:
        # A member may wait for its peers indefinitely, and the console shows that. Its ports are already bound.
        while not (config.has_peer_port or view.serving_us):  # noqa: ASYNC110  the view has no event for it
            await asyncio.sleep(POLL_S)
        _spawn(command, environment)

    return start


def _spawn(command: list[str], environment: Mapping[str, str]) -> None:
    # Use a pipe to make the console exit with the node. The console reads the pipe as its stdin and exits on EOF.
    # The node holds the write end, which the kernel closes when the node exits.
    reader, _writer = os.pipe()
    actions = [(os.POSIX_SPAWN_DUP2, reader, 0)]
    # A SIGHUP to the whole process group asks the node to reload, and must not end the console.
    pid = os.posix_spawn(
        sys.executable, command, environment, file_actions=actions, setsigmask={signal.SIGHUP}
    )
    asyncio.get_running_loop().add_signal_handler(signal.SIGUSR1, os.kill, pid, signal.SIGUSR1)
    os.close(reader)
    with suppress(OSError):  # the console may already have exited
        os.setpriority(os.PRIO_PROCESS, pid, os.nice(0) + NICENESS)


def _connection_variables(config: Config, environment: Mapping[str, str]) -> dict[str, str]:
    admin, client = config.admin, config.client
    if admin.tls_certificate and "RAFTKEEPER_ADMIN_CA" not in environment:
        problem = (
            "--console cannot verify admin.tls_certificate; set RAFTKEEPER_ADMIN_CA to its CA, "
            "and RAFTKEEPER_ADMIN_ENDPOINTS to a host:port that the certificate is valid for"
        )
        raise ConfigError([problem])
    variables = {"RAFTKEEPER_ADMIN_ENDPOINTS": _local_address(admin.listen, admin.port)}
    if environment.get("RAFTKEEPER_CA") and client.tls_port:
        variables["RAFTKEEPER_SERVERS"] = _local_address(client.listen, client.tls_port)
    elif client.plaintext:
        variables["RAFTKEEPER_SERVERS"] = _local_address(client.listen, client.port)
    return variables


def _local_address(listen: str, port: int) -> str:
    host = "localhost" if listen in {"0.0.0.0", "::"} else listen
    return format_address(host, port)
