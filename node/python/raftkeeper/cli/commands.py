"""The conventions that every command shares: examples, option groups and error reporting."""

import functools
import inspect
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Annotated, Any, Final

import typer
from typer.core import TyperCommand, TyperOption

from raftkeeper.cli.failures import (
    find_code,
    forget_outcome,
    reason_of,
)
from raftkeeper.cli.output import fail
from raftkeeper.client.errors import NotConfirmed
from raftkeeper.protocol.failures import Failure
from raftkeeper.server.basics.node_error import (
    EXIT_FAILED,
    EXIT_USAGE,
    InsufficientResources,
    WrongUser,
)

JsonOption = Annotated[bool, typer.Option("--json", help="Print the result as JSON.")]
ResultFileOption = Annotated[
    Path | None,
    typer.Option(hidden=True, help="Also write the result or the error to this file, as JSON."),
]

MAY_BE_EMPTY: Final = frozenset({"--cursor", "--data", "--zone"})
"""The options whose empty value has a meaning: the first page, any data, and no zone."""


class StrictCommand(TyperCommand):
    """A command that rejects an empty value, which an unset variable leaves, and which would pass for no option."""

    def parse_args(self, ctx: Any, args: list[str]) -> list[str]:
        given, _, _ = self.make_parser(ctx).parse_args(list(args))
        for option in () if ctx.resilient_parsing else self.params:
            value = given.get(option.name or "")
            is_empty = "" in (value if isinstance(value, list) else [value])
            if (
                is_empty
                and isinstance(option, TyperOption)
                and MAY_BE_EMPTY.isdisjoint(option.opts)
            ):
                ctx.fail(f"{option.opts[0]} is empty. Give it a value, or omit it.")
        return super().parse_args(ctx, args)


@dataclass(frozen=True, slots=True)
class OptionGroup:
    """Marks a parameter that is built from several options: `Annotated[T, OptionGroup(factory)]`.

    The factory's parameters become options of the command, and its result is passed as
    the parameter. Groups can be nested.
    """

    factory: Callable[..., object]


@dataclass(frozen=True, slots=True)
class Command:
    """A command's Typer callback and its usage examples."""

    callback: Callable[..., None]
    examples: tuple[str, ...]


class Commands:
    """A registry of the commands that one module defines, keyed by full name (such as "member list").

    Args:
        errors: Exceptions that are reported in one line, with exit code 1. InsufficientResources, NotConfirmed and
            WrongUser always are.
        usage_errors: Exceptions that are reported in one line, with exit code 2.
    """

    def __init__(
        self,
        *,
        errors: tuple[type[Exception], ...] = (),
        usage_errors: tuple[type[Exception], ...] = (),
    ) -> None:
        self.by_name: dict[str, Command] = {}
        self._errors: tuple[type[Exception], ...] = (
            *errors,
            *usage_errors,
            InsufficientResources,
            NotConfirmed,
            WrongUser,
        )
        self._usage_errors = usage_errors

    def add[F: Callable[..., None]](self, name: str, *examples: str) -> Callable[[F], F]:
        """Register a command. Each example lists the arguments that follow the command's name."""

        def register(function: F) -> F:
            lines = tuple(f"raftkeeper {name} {example}".rstrip() for example in examples)
            self.by_name[name] = Command(self._wrap(function), lines)
            return function

        return register

    def _wrap(self, function: Callable[..., None]) -> Callable[..., None]:
        parameters = list(_flatten(function))

        @functools.wraps(function)
        def callback(**values: Any) -> None:
            forget_outcome()
            try:
                _call(function, values)
            except self._errors as error:
                exit_code = EXIT_USAGE if isinstance(error, self._usage_errors) else EXIT_FAILED
                fail(
                    _describe(error),
                    hint=getattr(error, "hint", ""),
                    code=Failure.USAGE if exit_code == EXIT_USAGE else find_code(error),
                    exit_code=exit_code,
                    result_file=values.get("result_file"),
                )

        # Typer derives the options from the callback's signature and annotations.
        callback.__signature__ = inspect.Signature(parameters)  # type: ignore[attr-defined]
        callback.__annotations__ = {item.name: item.annotation for item in parameters}
        return callback


def group_of(parameter: inspect.Parameter) -> OptionGroup | None:
    """Return the group of options from which a parameter is built, if it has one."""
    marker = getattr(parameter.annotation, "__metadata__", (None,))[0]
    return marker if isinstance(marker, OptionGroup) else None


def _flatten(function: Callable[..., object]) -> Iterator[inspect.Parameter]:
    for parameter in inspect.signature(function).parameters.values():
        if group := group_of(parameter):
            yield from _flatten(group.factory)
        else:
            yield parameter.replace(kind=parameter.KEYWORD_ONLY)


def _call(function: Callable[..., object], values: dict[str, Any]) -> object:
    arguments = {
        name: _call(group.factory, values) if (group := group_of(parameter)) else values[name]
        for name, parameter in inspect.signature(function).parameters.items()
    }
    return function(**arguments)


def _describe(error: Exception) -> str:
    if isinstance(error, OSError):
        return f"{error.filename or 'output'}: {error.strerror}"
    code = getattr(error, "code", "")
    return f"{error} ({code})" if code else reason_of(error)
