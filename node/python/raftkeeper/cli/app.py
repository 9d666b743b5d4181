"""The verbs beside `server`, with typer: the small ones, and where the others are hung in.

They are short-lived and may load what they like; none of those in this file touches the data of a node.
"""

import os
from collections.abc import Sequence
from importlib import metadata
from pathlib import Path
from typing import Annotated

import typer

from raftkeeper.cli import ensemble as admin_command
from raftkeeper.cli import znode as client_command
from raftkeeper.cli.backup import backup, backups_app, restore
from raftkeeper.cli.convert import convert, export
from raftkeeper.cli.inspect_data import inspect
from raftkeeper.cli.migrate import migrate
from raftkeeper.cli.recover import recover
from raftkeeper.cli.settings_help import build_reference
from raftkeeper.cli.status import status
from raftkeeper.server.node_error import EXIT_FAILED, EXIT_OK, EXIT_USAGE
from raftkeeper.server.peers.authentication import make_secret_file
from raftkeeper.server.settings.sources import ConfigError, load_config

app = typer.Typer(
    name="raftkeeper",
    no_args_is_help=True,
    add_completion=False,
    pretty_exceptions_enable=False,
)


def _print_version(wanted: bool) -> None:  # noqa: FBT001  typer calls it with the flag's value
    if wanted:
        typer.echo(metadata.version("raftkeeper"))
        raise typer.Exit


@app.callback()
def _root(
    *,
    _version: Annotated[
        bool,
        typer.Option(
            "--version", callback=_print_version, is_eager=True, help="Show the version and exit."
        ),
    ] = False,
) -> None:
    """A coordination service that speaks the ZooKeeper protocol.

    What went wrong is a sentence on standard error, and the exit code.
    With --json too: standard output has the JSON of a result, or nothing.
    """


@app.command(
    context_settings={"ignore_unknown_options": True, "allow_extra_args": True},
    add_help_option=False,
)
def server(context: typer.Context) -> None:
    """Run a node. See `raftkeeper server --help` for its flags."""
    from raftkeeper.cli.main import run_server

    raise typer.Exit(run_server(context.args))


@app.command()
def version() -> None:
    """Print the version."""
    typer.echo(metadata.version("raftkeeper"))


@app.command("check-config")
def check_config(
    file: Annotated[
        Path,
        typer.Argument(help="The TOML file; or zoo.cfg, keeper_config.xml, config.xml."),
    ],
) -> None:
    """Check a configuration, with the environment's settings on top, and start nothing.

    Given one of ZooKeeper, ClickHouse Keeper or RaftKeeper 2.x (C++), print the TOML that means the same.
    """
    from raftkeeper.migration.config import translate_config

    try:
        translated = translate_config(file, os.environ)
        if translated is not None:
            typer.echo(translated, nl=False)
            return
        load_config(file, os.environ, {})
    except ConfigError as error:
        for problem in error.problems:
            typer.echo(problem, err=True)
        raise typer.Exit(EXIT_USAGE) from error
    typer.echo(f"{file}: correct")


@app.command("make-secret")
def make_secret(
    file: Annotated[
        Path, typer.Argument(help="The file to make. One that is there is left alone.")
    ],
) -> None:
    """Make a file with a new secret that only its owner can read: for peer.secret_file or admin.token_file."""
    try:
        make_secret_file(file)
    except OSError as error:
        typer.echo(f"raftkeeper: {file} cannot be made: {error.strerror}", err=True)
        raise typer.Exit(EXIT_FAILED) from error


@app.command("config-reference")
def config_reference() -> None:
    """Print the reference of all settings, in Markdown."""
    typer.echo(build_reference(), nl=False)


# Those of other files, behind the everyday ones in the list of --help.
for verb in (status, inspect, backup, restore, recover, convert, export, migrate):
    app.command()(verb)
app.add_typer(client_command.app)
app.add_typer(admin_command.app)
app.add_typer(backups_app)


def run_command(arguments: Sequence[str]) -> int:
    """Runs a verb; the exit code of the process."""
    try:
        app(args=list(arguments), prog_name="raftkeeper", standalone_mode=True)
    except SystemExit as ended:
        code = ended.code
        return code if isinstance(code, int) else EXIT_OK if code is None else EXIT_FAILED
    return EXIT_OK
