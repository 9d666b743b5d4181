"""Shell commands that manage the session's connection, identities and current znode."""

from dataclasses import replace
from typing import Annotated

import typer

from raftkeeper.cli.znodes.context import Context, FrontEnd
from raftkeeper.cli.znodes.table import ZnodeCommands
from raftkeeper.cli.znodes.zkcli_formats import format_list
from raftkeeper.client.errors import ClientError

commands = ZnodeCommands()


@commands.define("cd")
def change_directory(
    context: Context,
    path: Annotated[
        str, typer.Argument(help="The znode that relative paths will start from.")
    ] = "/",
) -> None:
    """Change the znode that relative paths start from."""
    path = context.resolve(path)
    context.client.stat(path)
    context.directory = path


@commands.define("pwd")
def print_directory(context: Context) -> None:
    """Print the path of the current znode."""
    context.print_line(context.resolve_or_current(None))


@commands.define("connect")
def connect(
    context: Context,
    servers: Annotated[
        str | None,
        typer.Argument(
            help="Servers to connect to, as host:port,... Default: the current servers."
        ),
    ] = None,
) -> None:
    """Close the session and open a new one.

    The session's credentials are reused only if the servers are unchanged.
    """
    options = context.options
    if servers in {None, options.addresses}:
        context.connect(options)
    else:
        context.connect(replace(options, addresses=str(servers), identities=()))
        context.directory = context.directory and "/"


@commands.define("close")
def close(context: Context) -> None:
    """Close the session, which deletes its ephemeral znodes."""
    context.close()


@commands.define("addauth")
def add_identity(
    context: Context,
    scheme: Annotated[str, typer.Argument(help="Authentication scheme, such as digest.")],
    credential: Annotated[
        str | None,
        typer.Argument(
            help="The credential, such as user:password. If omitted, it is read from a hidden prompt."
        ),
    ] = None,
) -> None:
    """Add an identity to the session."""
    if credential is None and context.front_end is FrontEnd.PROMPT:
        from getpass import getpass

        try:
            credential = getpass("user:password: ")
        except EOFError:
            raise ClientError("canceled; no identity was added") from None
    context.client.session.add_identity(scheme, credential or "")


@commands.define("whoami")
def list_identities(context: Context) -> None:
    """List the identities of the session."""
    identities = context.client.identities()
    context.print_line("Auth scheme: User")
    for scheme, user in identities:
        context.print_line(f"{scheme}: {user}")


@commands.define("getEphemerals")
def list_ephemerals(
    context: Context,
    path: Annotated[
        str, typer.Argument(help="List only znodes whose path starts with this prefix.")
    ] = "/",
) -> None:
    """List the ephemeral znodes of this session."""
    context.print_line(format_list(context.client.ephemerals(context.resolve(path))))


@commands.define("version")
def version(context: Context) -> None:
    """Print the version of this program."""
    from raftkeeper._engine import __version__

    context.print_line(f"ZooKeeper CLI version: RaftKeeper {__version__}")
