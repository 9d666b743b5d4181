"""The `console` command."""

import json
from dataclasses import replace
from typing import Annotated

import typer

from raftkeeper.cli.commands import Commands
from raftkeeper.cli.connection import Credentials, parse_servers
from raftkeeper.cli.ensemble import admin_options
from raftkeeper.client.admin import AdminClient, AdminError
from raftkeeper.client.errors import ClientError
from raftkeeper.console.options import ConsoleError, ConsoleOptions, parse_public_url

DEFAULT_PORT = 8090

commands = Commands(errors=(AdminError, ClientError, ConsoleError))


@commands.add(
    "console",
    "--endpoints zk-1:8081 --token-file admin-token",
    "--read-only --public-url https://example.com/zk/",
)
def console(
    *,
    listen: Annotated[str, typer.Option(help="Address to listen on.")] = "127.0.0.1",
    port: Annotated[
        int, typer.Option(min=0, max=65535, help="Port to listen on, or 0 for any free port.")
    ] = DEFAULT_PORT,
    public_url: Annotated[
        str | None,
        typer.Option(
            metavar="URL",
            help="The URL at which browsers reach the console, such as that of a reverse proxy.",
        ),
    ] = None,
    read_only: Annotated[
        bool,
        typer.Option("--read-only", help="Disallow all changes, and hide the history of znodes."),
    ] = False,
    as_json: Annotated[
        bool, typer.Option("--json", help="Print each sign-in link as a line of JSON.")
    ] = False,
    exit_with_stdin: Annotated[
        bool,
        typer.Option("--exit-with-stdin", hidden=True, help="Exit when standard input is closed."),
    ] = False,
    admin: Annotated[AdminClient, admin_options(2.0)],
    servers: Annotated[
        str | None,
        typer.Option(
            "--server",
            envvar="RAFTKEEPER_SERVERS",
            metavar="HOST:PORT,...",
            help="Client addresses of the ensemble. Default: the addresses that the members "
            "advertise.",
        ),
    ] = None,
    credentials: Credentials,
) -> None:
    """Serve the web console and print a sign-in link.

    One admin address is enough; the other members are discovered from it. The link works once, within 15
    minutes. A new one is printed after each sign-in, and on SIGUSR1.
    Everyone who signs in has the identities given with --auth.
    """
    from raftkeeper.console.app import run_console  # imported lazily, because the import is slow

    client = replace(
        credentials, addresses="" if servers is None else parse_servers(servers, "--server")
    )
    url = None if public_url is None else parse_public_url(public_url)

    def announce(link: str) -> None:
        print(json.dumps({"url": link}) if as_json else f"Console: {link}", flush=True)

    options = ConsoleOptions(admin.access, client, listen, port, url, read_only)
    run_console(options, announce, exit_with_stdin=exit_with_stdin)
