"""Tests for the escaping and wrapping of text in terminal output."""

import io

import pytest
from rich.text import Text

from raftkeeper.cli.output import fit_terminal, format_table, print_text, terminal_safe


class Terminal(io.StringIO):
    def isatty(self) -> bool:
        return True


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("\x1b]52;c;eA==\x07", r"\x1b]52;c;eA==\x07"),
        ("\x9b2J\x7f", r"\x9b2J\x7f"),
        ("a\u202eb\u2066c\u200bd\u2028", r"a\u202eb\u2066c\u200bd\u2028"),
        ("one\r\ntwo\t", r"one\r\ntwo\t"),
        ("\udcff", r"\udcff"),
        ("größe 数据 [a] \\", "größe 数据 [a] \\"),
    ],
)
def test_only_unprintable_characters_are_escaped(text: str, expected: str) -> None:
    assert terminal_safe(text) == expected


def test_multiline_text_escapes_carriage_returns() -> None:
    assert terminal_safe("a\r\n\tb", multiline=True) == "a\\r\n\tb"


def test_rich_markup_is_shown_literally() -> None:
    name = "[link=https://example.com]x[/link][/bold]"
    assert Text.from_markup(terminal_safe(name, markup=True)) == Text(name)


def test_newline_in_a_table_cell_is_escaped() -> None:
    assert format_table([("a\nb", 1)]) == r"a\nb  1"


@pytest.mark.parametrize("kind", [Terminal, io.StringIO])
def test_text_is_escaped_on_a_terminal_and_in_a_pipe(kind: type[io.StringIO]) -> None:
    output = kind()
    print_text("\x1bc", file=output)
    assert output.getvalue() == "\\x1bc\n"


def test_table_lists_the_items_of_a_sequence() -> None:
    table = format_table([("a", ("x", "y")), ("b", [1]), ("c", ())])
    assert table.splitlines() == ["a  x, y", "b  1", "c  -"]


def test_message_is_wrapped_between_words_only_on_a_terminal_and_keeps_its_commands(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setenv("COLUMNS", "30")
    command = "  runuser -u raftkeeper -- raftkeeper restore /"
    message = (
        f"see the page docs/runbook/storage-stall.md or run `raftkeeper member list`\n{command}"
    )
    assert fit_terminal(message, io.StringIO()) == message
    assert fit_terminal(message, Terminal()).splitlines() == [
        "see the page",
        "docs/runbook/storage-stall.md",
        "or run",
        "`raftkeeper member list`",
        command,
    ]
