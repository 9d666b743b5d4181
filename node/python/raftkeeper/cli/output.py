"""Terminal output. Results go to standard output; errors and progress go to standard error."""

import json
import re
import shutil
import sys
import textwrap
import time
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import asdict
from datetime import UTC, datetime
from pathlib import Path
from typing import NoReturn, TextIO

import typer

from raftkeeper.cli.failures import (
    report_failure,
    wants_json,
    with_outcome,
)
from raftkeeper.process.progress import Progress, ProgressReport
from raftkeeper.protocol.failures import Failure
from raftkeeper.server.basics.node_error import EXIT_FAILED, EXIT_USAGE

WIDTH_MAX = 100
"""Maximum width of wrapped text. Longer lines are hard to read."""

NO_BREAK_SPACE = "\N{NO-BREAK SPACE}"

COLUMN_WIDTH_MAX = 200
"""Maximum width to which a column is padded. Otherwise one long name would lengthen every row."""

PROGRESS_INTERVAL_S = 30.0
"""Interval between progress lines when standard error is not a terminal."""


def terminal_safe(text: str, *, multiline: bool = False, markup: bool = False) -> str:
    r"""Make untrusted text, such as a znode name, a value or an identity, harmless in a terminal.

    Unprintable characters become visible escapes such as `\x1b` and `\u202e`. They include the C0 and
    C1 controls, the bidirectional controls and other invisible characters.

    Args:
        text: The text. Decode bytes with `errors="backslashreplace"` first.
        multiline: Keep line feeds and tabs. Leave it off for names, which could otherwise forge rows.
        markup: Also escape Rich markup, for text that is inserted into a markup string.
    """
    if not text.isprintable():
        kept = "\n\t" if multiline else ""
        text = "".join(c if c.isprintable() or c in kept else ascii(c)[1:-1] for c in text)
    if markup:
        from rich.markup import escape

        return escape(text)
    return text


def print_text(text: str, *, file: TextIO | None = None, multiline: bool = True) -> None:
    """Print a report that may contain untrusted text. It is escaped in a pipe too, which may end on a terminal."""
    (file or sys.stdout).write(f"{terminal_safe(text, multiline=multiline)}\n")


def print_verbatim(text: str, *, multiline: bool = False) -> None:
    """Print text that a program may read back, such as a bare name: escaped on a terminal, and otherwise unmodified."""
    if not text.isprintable() and sys.stdout.isatty():
        text = terminal_safe(text, multiline=multiline)
    sys.stdout.write(f"{text}\n")


def fit_terminal(text: str, file: TextIO) -> str:
    """Escape a message and, if `file` is a terminal, wrap it between words. A log keeps each line whole.

    Indented lines and text in backticks are commands to copy, so they are not broken.
    """
    text = terminal_safe(text, multiline=True)
    if not file.isatty():
        return text

    def fit(line: str) -> str:
        # Escaping has removed any no-break space that the text had.
        joined = re.sub(r"`[^`]*`", lambda found: found[0].replace(" ", NO_BREAK_SPACE), line)
        return line if line.startswith(" ") else _wrap(joined).replace(NO_BREAK_SPACE, " ")

    return "\n".join(map(fit, text.split("\n")))


def print_message(text: str) -> None:
    """Print an error or a notice to standard error."""
    print(fit_terminal(text, sys.stderr), file=sys.stderr)


def fail(
    message: str,
    *,
    hint: str = "",
    code: Failure | str = Failure.FAILED,
    exit_code: int = EXIT_FAILED,
    result_file: Path | None = None,
) -> NoReturn:
    """Report an error and exit. Without a more specific `code`, a usage error has that of one."""
    message = with_outcome(message)
    if wants_json():
        is_usage = code is Failure.FAILED and exit_code == EXIT_USAGE
        report_failure(Failure.USAGE if is_usage else code, message, hint)
    else:
        print_message(f"raftkeeper: {message}")
        if hint:
            print_message(f"hint: {hint}")
    write_result_file(result_file, {"error": f"{message}; {hint}" if hint else message})
    raise typer.Exit(exit_code)


def print_json(value: object) -> None:
    print(json.dumps(value, indent=2, default=asdict))


def print_json_list(texts: Iterable[str]) -> None:
    """Print what `print_json` would, without holding the list. If `texts` fails, the output is not valid JSON."""
    separator = "["
    for text in texts:
        sys.stdout.write(f"{separator}\n  {json.dumps(text)}")
        separator = ","
    print("[]" if separator == "[" else "\n]")


def print_result(
    result: object, text: str, *, as_json: bool, result_file: Path | None = None
) -> None:
    """Print `text`, or `result` if JSON was requested. The result file always receives JSON."""
    if as_json:
        print_json(result)
    elif text:
        print_text(text)
    write_result_file(result_file, result)


def write_result_file(file: Path | None, result: object) -> None:
    """Write `result` as JSON to the value of --result-file, if it was given."""
    if file is not None:
        try:
            file.write_text(json.dumps(result) + "\n", encoding="utf-8")
        except OSError as error:
            print(f"raftkeeper: cannot write {file}: {error.strerror}", file=sys.stderr)


def paragraph(text: str, prefix: str = "") -> str:
    """Escape text and wrap it to the terminal's width. Continuation lines are aligned after `prefix`."""
    return _wrap(terminal_safe(text), prefix)


def _wrap(text: str, prefix: str = "") -> str:
    return textwrap.fill(
        text,
        min(shutil.get_terminal_size().columns, WIDTH_MAX),
        initial_indent=prefix,
        subsequent_indent=" " * len(prefix),
        break_long_words=False,
        break_on_hyphens=False,
    )


def format_table(rows: Iterable[Sequence[object]]) -> str:
    """Align rows in columns. Cells are escaped but never wrapped or truncated, so each row is one line."""
    cells = [[format_value(value) for value in row] for row in rows]
    widths = [
        max((len(cell) for cell in column if len(cell) <= COLUMN_WIDTH_MAX), default=0)
        for column in zip(*cells, strict=True)
    ]
    return "\n".join("  ".join(map(str.ljust, row, widths, strict=True)).rstrip() for row in cells)


def format_fields(fields: Mapping[str, object]) -> str:
    """Format one name and value per line."""
    return format_table((name.replace("_", " "), value) for name, value in fields.items())


def format_value(value: object) -> str:
    if isinstance(value, tuple | list):
        value = ", ".join(map(str, value))
    if value is None or value == "":
        return "-"
    if isinstance(value, bool):
        return "yes" if value else "no"
    return terminal_safe(str(value))


def format_time(time_ms: int) -> str:
    return datetime.fromtimestamp(time_ms / 1000, UTC).isoformat(timespec="milliseconds")


@contextmanager
def progress_bar(first_stage: str = "") -> Iterator[Progress]:
    """Show the progress that is reported to the yielded callback.

    If standard error is a terminal, it shows a bar, which is erased at the end. Otherwise it gets an occasional line.
    """
    if not sys.stderr.isatty():
        yield _progress_lines()
        return
    from rich.console import Console
    from rich.progress import BarColumn, TaskID, TaskProgressColumn, TimeElapsedColumn
    from rich.progress import Progress as Bar

    columns = ("{task.description}", BarColumn(), TaskProgressColumn(), TimeElapsedColumn())
    with Bar(*columns, console=Console(stderr=True), transient=True) as bar:
        current: tuple[str, TaskID] | None = None

        def update(stage: str, done: int, total: int) -> None:
            nonlocal current
            if current is None or current[0] != stage:
                if current is not None:
                    bar.remove_task(current[1])
                current = stage, bar.add_task(stage, total=total or None)
            label = f"{stage} ({done:,})" if done and not total else stage
            bar.update(current[1], description=label, completed=done, total=total or None)

        if first_stage:
            update(first_stage, 0, 0)
        yield update


def _progress_lines() -> Progress:
    printed_s = time.monotonic()

    def update(stage: str, done: int, total: int) -> None:
        nonlocal printed_s
        if time.monotonic() - printed_s >= PROGRESS_INTERVAL_S:
            printed_s = time.monotonic()
            print(ProgressReport(stage, done, total).describe(), file=sys.stderr, flush=True)

    return update
