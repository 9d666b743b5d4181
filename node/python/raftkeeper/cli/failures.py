"""Reports what a failed command has changed, and with --json its failure as an object on standard error."""

import json
import sys
import traceback
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from itertools import takewhile
from typing import Any, Final

import typer

from raftkeeper.client.errors import ClientError
from raftkeeper.client.outcome import CHANGES, Outcome, Wording
from raftkeeper.process.signals import EXIT_INTERRUPTED
from raftkeeper.protocol.failures import Failure
from raftkeeper.server.basics.node_error import (
    EXIT_FAILED,
    EXIT_OK,
    InsufficientResources,
)

INTERRUPTED: Final = "the command was interrupted"


@dataclass(slots=True)
class _Invocation:
    wants_json: bool
    has_reported: bool = False
    outcome: Outcome | None = None
    """That of the operation in progress, or of the one that has failed."""


_RUNNING: Final = [_Invocation(wants_json=False)]
"""The commands in progress, innermost last. A shell runs one within another, and any thread may report."""


@contextmanager
def reporting_failures(arguments: Sequence[str]) -> Iterator[None]:
    """Choose the format of the failures in the block. This precedes the parsing, which can fail too."""
    _RUNNING.append(_Invocation("--json" in takewhile(lambda word: word != "--", arguments)))
    try:
        yield
    finally:
        _RUNNING.pop()


@contextmanager
def reporting_outcome(wording: Wording = CHANGES) -> Iterator[Outcome]:
    """Yield the outcome of the operation in the block. If the block fails in any way, the report begins with it.

    A block within another one is a part of the same operation.
    """
    invocation = _RUNNING[-1]
    enclosing = invocation.outcome
    outcome = invocation.outcome = enclosing or Outcome(wording)
    try:
        yield outcome
    except KeyboardInterrupt:
        report_failure(Failure.INTERRUPTED, outcome.explain(INTERRUPTED))
        if enclosing is None and not wants_json():
            print(outcome.explain(INTERRUPTED), file=sys.stderr, flush=True)
        raise
    except Exception as error:
        if enclosing is None:
            error.add_note(str(outcome))  # A bug is reported only by its traceback.
        raise
    # After a failure, it stays for the report.
    invocation.outcome = enclosing


def forget_outcome() -> None:
    """Begin a command, in a process that may have run one that failed."""
    _RUNNING[-1].outcome = None


def current_outcome() -> Outcome | None:
    return _RUNNING[-1].outcome


def with_outcome(reason: str) -> str:
    """Return the message of the running command's failure."""
    outcome = current_outcome()
    return outcome.explain(reason) if outcome else reason


def reason_of(error: Exception) -> str:
    """Return an error's message. If the command has an outcome, only that says what may have been applied."""
    return error.reason if isinstance(error, ClientError) and current_outcome() else str(error)


def wants_json() -> bool:
    return _RUNNING[-1].wants_json


def report_failure(code: Failure | str, message: str, hint: str = "", **details: object) -> None:
    """Print the running command's failure if it was given --json, and has not reported one yet."""
    invocation = _RUNNING[-1]
    if invocation.wants_json and not invocation.has_reported:
        invocation.has_reported = True
        if outcome := invocation.outcome:
            details["changed"] = outcome.changed
            if not outcome.is_untouched and code not in {Failure.INTERRUPTED, Failure.INTERNAL}:
                code = Failure.INCOMPLETE
        fields = {"code": name_code(code), "message": message, "hint": hint, **details}
        print(json.dumps(fields), file=sys.stderr, flush=True)


def name_code(code: Failure | str) -> str:
    """Return the name of a cause. A string is a code of the admin API."""
    return code if isinstance(code, str) else code.name


def find_code(error: BaseException | None) -> Failure | str:
    """Return the code of the first exception that has one, among `error` and those that it was raised from."""
    while error is not None:
        if isinstance(error, InsufficientResources):
            return Failure.NO_RESOURCES
        if isinstance(error, ConnectionError | TimeoutError):
            return Failure.UNREACHABLE
        if isinstance(error, OSError):
            return Failure.IO_ERROR
        code = getattr(error, "failure", None) or getattr(error, "code", None)
        if code and isinstance(code, Failure | str):
            return code
        error = error.__cause__
    return Failure.FAILED


def run_parser(command: Any, arguments: Sequence[str], name: str, **settings: object) -> int:
    """Run a Click command within `reporting_failures`, and return its exit code."""
    try:
        # In standalone mode, Click prints a usage error itself.
        code = command.main(list(arguments), name, standalone_mode=not wants_json(), **settings)
    except SystemExit as exited:
        code = exited.code
    except typer.TyperException as error:
        report_failure(Failure.USAGE, error.format_message())
        return error.exit_code
    except Exception as error:
        if not wants_json():
            raise
        traceback.print_exc()
        report_failure(Failure.INTERNAL, with_outcome(repr(error)))
        return EXIT_FAILED
    if code == EXIT_INTERRUPTED:
        report_failure(Failure.INTERRUPTED, INTERRUPTED)
    elif code == EXIT_FAILED:
        report_failure(Failure.FAILED, "the command failed; see its output")
    return code if isinstance(code, int) else EXIT_OK if code is None else EXIT_FAILED
