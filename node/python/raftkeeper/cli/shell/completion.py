"""Tab completion of command names, options and znode paths."""

from collections.abc import Iterator
from itertools import pairwise
from typing import Final

from prompt_toolkit.completion import CompleteEvent, Completer, Completion
from prompt_toolkit.document import Document

from raftkeeper.cli.output import terminal_safe
from raftkeeper.cli.shell.interpreter import Interpreter
from raftkeeper.cli.shell.words import quote_word, scan_words
from raftkeeper.client.errors import ClientError

CHILDREN_MAX: Final = 10_000
"""Maximum number of children that tab completion lists. Listing a larger znode could overload the server."""


class ShellCompleter(Completer):
    def __init__(self, interpreter: Interpreter) -> None:
        self._interpreter = interpreter

    def get_completions(
        self, document: Document, complete_event: CompleteEvent
    ) -> Iterator[Completion]:
        try:
            yield from self._complete(document.text_before_cursor)
        except ClientError, UnicodeEncodeError:
            return  # offer no completions; running the command will report the error

    def _complete(self, line: str) -> Iterator[Completion]:
        words = scan_words(line)
        typed, start = "", 0
        if words and words[-1].end == len(line):
            current = words.pop()
            typed, start = current.text, current.start - len(line)
        before = [word.text for word in words]
        commands = self._interpreter.commands
        if before in ([], ["help"]):
            for name in sorted(commands):
                if name.lower().startswith(typed.lower()):
                    yield Completion(name, start, display_meta=self._interpreter.summary(name))
        elif before[0] in commands:
            parameters = self._interpreter.parser(before[0]).params
            options = {flag: item for item in parameters for flag in item.opts if flag[0] == "-"}
            if typed.startswith("-"):
                for flag, option in options.items():
                    if flag.startswith(typed):
                        yield Completion(flag, start, display_meta=option.help)
            elif any(item.name == "path" for item in parameters):
                takes_value = {flag for flag, option in options.items() if not option.is_flag}
                if _expects_first_argument(before, takes_value):
                    yield from self._complete_path(typed, start)

    def _complete_path(self, typed: str, start: int) -> Iterator[Completion]:
        context = self._interpreter.context
        if not context.is_connected:
            return
        head, slash, prefix = typed.rpartition("/")
        parent = context.resolve_or_current(head + slash or None)
        count = context.client.stat(parent).children
        if count > CHILDREN_MAX:
            # Show a notice instead of listing the children. prompt_toolkit hides a lone completion that inserts no
            # text, so split the notice into two completions.
            for notice in (f"{count:,} children", "too many to complete"):
                yield Completion("", display=notice)
        elif count:
            for name in context.client.children(parent)[0]:
                if name.startswith(prefix):
                    word = quote_word(head + slash + name)
                    yield Completion(word, start, display=terminal_safe(name))


def _expects_first_argument(words: list[str], takes_value: set[str]) -> bool:
    """Return whether the next word to be typed is the command's first positional argument."""
    return words[-1] not in takes_value and all(
        word.startswith("-") or previous in takes_value for previous, word in pairwise(words)
    )
