"""Registers a znode command in the shell and, optionally, as a `raftkeeper` subcommand."""

import functools
import inspect
from collections.abc import Callable, Collection
from contextlib import closing
from typing import Annotated, Any

import typer

from raftkeeper.cli.commands import Commands
from raftkeeper.cli.connection import Connection
from raftkeeper.cli.znodes.context import Context, FrontEnd
from raftkeeper.client.errors import ClientError
from raftkeeper.client.session import Server

PathArgument = Annotated[str, typer.Argument(help="Path of the znode.")]
OptionalPath = Annotated[
    str | None,
    typer.Argument(
        help="Path of the znode. Defaults to the root. In the shell, defaults to the current znode."
    ),
]
VersionOption = Annotated[
    int,
    typer.Option(
        "--version",
        "-v",
        min=-(1 << 31),
        max=(1 << 31) - 1,
        metavar="NUMBER",
        help="Fail unless the znode has this version. -1 matches any version.",
    ),
]
StatOption = Annotated[bool, typer.Option("--stat", "-s", help="Also print the znode's Stat.")]
WatchOption = Annotated[
    bool, typer.Option("--watch", "-w", help="Set a watch that reports the next change.")
]


class ZnodeCommands(Commands):
    """A registry of one module's znode commands, which are available in the shell and optionally as subcommands."""

    def __init__(self) -> None:
        super().__init__(errors=(ClientError,))
        self.in_shell: dict[str, Callable[..., None]] = {}

    def define[F: Callable[..., None]](
        self, name: str, *examples: str, subcommand: str = "", shell_only: Collection[str] = ()
    ) -> Callable[[F], F]:
        """Register a function that takes a `Context`, followed by Typer parameters.

        Args:
            name: The command's name in the shell.
            *examples: Example arguments for the help. If none are given, the command exists only in the shell.
            subcommand: The subcommand's name, if it differs from `name`.
            shell_only: Parameters that the subcommand omits.
        """

        def register(function: F) -> F:
            self.in_shell[name] = function
            if examples:
                self.add(subcommand or name, *examples)(_with_own_session(function, shell_only))
            return function

        return register


def typer_parameters(function: Callable[..., None]) -> list[inspect.Parameter]:
    """Return a command function's command-line parameters, which are all those after the `Context`."""
    return list(inspect.signature(function).parameters.values())[1:]


def _with_own_session(
    function: Callable[..., None], omitted: Collection[str]
) -> Callable[..., None]:
    @functools.wraps(function)
    def run(*, connection: Server, **values: Any) -> None:
        with closing(Context(connection, FrontEnd.SUBCOMMAND)) as context:
            if exit_code := context.run(function, values):
                raise typer.Exit(exit_code)

    parameters = [item for item in typer_parameters(function) if item.name not in omitted]
    parameters.append(
        inspect.Parameter("connection", inspect.Parameter.KEYWORD_ONLY, annotation=Connection)
    )
    run.__signature__ = inspect.Signature(parameters)  # type: ignore[attr-defined]
    return run
