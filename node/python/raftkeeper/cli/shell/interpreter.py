"""The shell's interpreter, which looks up each line's command, parses its arguments and runs it."""

import difflib
import functools
import inspect
from collections import deque
from collections.abc import Callable, Iterable
from typing import Annotated, Any, Final

import typer
from typer.main import get_command

from raftkeeper.cli.commands import StrictCommand, group_of
from raftkeeper.cli.failures import (
    reporting_failures,
    run_parser,
)
from raftkeeper.cli.shell.history import mask_credentials
from raftkeeper.cli.shell.words import split_words
from raftkeeper.cli.znodes import (
    acls,
    deletes,
    find,
    membership,
    quotas,
    reads,
    sessions,
    subtrees,
    watches,
    writes,
)
from raftkeeper.cli.znodes.context import Context, FrontEnd
from raftkeeper.cli.znodes.table import typer_parameters
from raftkeeper.client.errors import ClientError
from raftkeeper.server.basics.node_error import EXIT_FAILED, EXIT_OK

EXIT_UNKNOWN_COMMAND: Final = 127
HISTORY_LINES_MAX: Final = 1000
HISTORY_LINES_SHOWN: Final = 11
TABLE: Final = {
    name: function
    for module in (
        reads,
        writes,
        deletes,
        subtrees,
        find,
        watches,
        acls,
        quotas,
        membership,
        sessions,
    )
    for name, function in module.commands.in_shell.items()
}


class Interpreter:
    """Runs shell lines. Supports the znode commands and the built-ins `help`, `history`, `redo` and `quit`."""

    def __init__(self, context: Context) -> None:
        self.context = context
        self.commands: dict[str, Callable[..., None]] = {
            **TABLE,
            "help": self._help,
            "history": self._show_history,
            "redo": self._redo,
            "quit": self._quit,
            "exit": self._quit,
        }
        self.exit_code = EXIT_OK
        """The exit code of the last command, not counting `quit`."""
        self.has_quit = False
        self.line_number = 0
        """The number that `history` and `redo` use for the current line."""
        self._escapes = context.front_end is not FrontEnd.ZKCLI_SCRIPT
        self._history: deque[tuple[int, str]] = deque(maxlen=HISTORY_LINES_MAX)

    def run_script(self, lines: Iterable[str], *, keep_going: bool) -> int:
        """Run the lines of a script, and return the exit code of the first command that failed (0 if none did).

        The script stops at `quit`, and at the first error unless `keep_going` is set.
        """
        first_failure = EXIT_OK
        for line in lines:
            if self.context.expired.is_set():
                # The session's ephemeral znodes were deleted when it expired. Stop the script, because the
                # remaining commands may depend on them.
                self.context.notify("The session expired; the remaining commands were not run")
                self.exit_code = EXIT_FAILED
                return EXIT_FAILED
            self.run_line(line)
            first_failure = first_failure or self.exit_code
            if self.has_quit or (first_failure and not keep_going):
                break
        return first_failure

    def run_line(self, line: str) -> None:
        """Run one line, unless it is empty or a comment."""
        line = line.strip()
        if not line or line.startswith("#"):
            return
        self._history.append((self.line_number, line))
        try:
            self.run_words(split_words(line, escapes=self._escapes))
        except ClientError as error:
            self.context.report(error)
            self.exit_code = EXIT_FAILED
        finally:
            self.line_number += 1

    def run_words(self, words: list[str]) -> None:
        """Run a command with its arguments, and set `exit_code`."""
        name, *arguments = words
        if name not in self.commands:
            similar = difflib.get_close_matches(name, self.commands, 1)
            hint = f"did you mean {similar[0]}?" if similar else "run `help` for a list"
            self.context.notify(f"Command not found: {name}; {hint}")
            self.exit_code = EXIT_UNKNOWN_COMMAND
            return
        parsed: list[dict[str, Any]] = []
        with reporting_failures(arguments):
            parser_code = run_parser(self.parser(name), arguments, name, obj=parsed)
            if not parsed:  # the parser has printed the help or a usage error
                self.exit_code = EXIT_FAILED if parser_code else EXIT_OK
                return
            exit_code = self.context.run(self.commands[name], parsed[0])
        if not self.has_quit and (exit_code or name != "redo"):
            self.exit_code = exit_code

    def parser(self, name: str) -> Any:
        """Return the Click parser for the arguments of the shell command `name`."""
        return _build_parser(self.commands[name])

    def summary(self, name: str) -> str:
        return (self.commands[name].__doc__ or "").partition("\n")[0]

    def _help(
        self,
        context: Context,
        command: Annotated[str | None, typer.Argument(help="The command to describe.")] = None,
    ) -> None:
        """List the commands, or describe one."""
        if command is not None:
            if command not in self.commands:
                raise ClientError(f"Command not found: {command}")
            self.run_words([command, "--help"])
            return
        width = max(map(len, self.commands))
        for name in sorted(self.commands, key=str.lower):
            context.print_line(f"{name:{width}}  {self.summary(name)}")

    def _show_history(self, context: Context) -> None:
        """List the latest commands with their numbers."""
        for number, line in list(self._history)[-HISTORY_LINES_SHOWN:]:
            context.print_line(f"{number} - {mask_credentials(line)}")

    def _redo(
        self,
        context: Context,
        number: Annotated[
            int, typer.Argument(help="Number of the command to repeat, as listed by `history`.")
        ],
    ) -> None:
        """Repeat an earlier command."""
        line = dict(self._history).get(number)
        if line is None or number == self.line_number:
            raise ClientError(f"there is no earlier command {number}; see `history`")
        words = split_words(line, escapes=self._escapes)
        if words[0] == "redo":
            raise ClientError(f"command {number} is itself a redo, which cannot be repeated")
        self._history[-1] = self.line_number, line
        self.run_words(words)

    def _quit(self, context: Context) -> None:
        """Close the session and leave the shell."""
        self.has_quit = True


@functools.cache
def _build_parser(function: Callable[..., None]) -> Any:
    """Build a Click command from the signature of `function`.

    The command does not call `function`. It only appends the parsed arguments to the Click context's `obj`.
    """

    def collect(click_context: typer.Context, **values: Any) -> None:
        click_context.obj.append(values)

    kind = inspect.Parameter.POSITIONAL_OR_KEYWORD
    parameters = [
        inspect.Parameter("click_context", kind, annotation=typer.Context),
        # Option groups hold connection settings, which a shell has already.
        *(one for one in typer_parameters(function) if not group_of(one)),
    ]
    collect.__signature__ = inspect.Signature(parameters)  # type: ignore[attr-defined]
    collect.__annotations__ = {item.name: item.annotation for item in parameters}
    collect.__doc__ = function.__doc__
    app = typer.Typer(add_completion=False, rich_markup_mode=None)
    app.command(cls=StrictCommand, context_settings={"help_option_names": ["-h", "--help"]})(
        collect
    )
    return get_command(app)
