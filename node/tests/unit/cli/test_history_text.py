"""Tests of the layout of `raftkeeper history` output in terminals and pipes."""

import sys

import pytest

from raftkeeper.cli.history_text import format_history
from raftkeeper.history.model import Actor, Change, Deletion, History, Start, Window

CLIENT = Actor(0x1A2B046F9BC0003, "10.0.0.7", ("digest:deploy-bot",))
HISTORY = History(
    path="/shop",
    window=Window("zk-1:8081", 1, 0, 0, 0x17, 3000),
    changes=(
        Change(1000, 0x15, "delete", "/shop/orders", "multi", is_ephemeral=False, actor=CLIENT),
        Change(1000, 0x15, "delete", "/shop/\x1b", "multi", is_ephemeral=False, actor=CLIENT),
        Change(
            2000, 0x16, "delete", "/shop", "cleanup", is_ephemeral=False, actor=Actor(0, "", ())
        ),
    ),
    total_changes=3,
    deletions=(
        Deletion(
            "/shop",
            includes_root=False,
            starts=(Start(0x14, 1000, 2),),
            last_zxid=0x15,
            actor=CLIENT,
        ),
    ),
)


def output_lines(monkeypatch: pytest.MonkeyPatch, *, columns: int, is_terminal: bool) -> list[str]:
    monkeypatch.setenv("COLUMNS", str(columns))
    monkeypatch.setattr(sys.stdout, "isatty", lambda: is_terminal)
    return format_history(HISTORY, [["raftkeeper restore /shop --zxid 0x14"]], {}).splitlines()


def test_history_is_grouped_by_session_on_a_narrow_terminal(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    lines = output_lines(monkeypatch, columns=80, is_terminal=True)
    assert max(map(len, lines)) <= 80
    assert lines[3:8] == [
        "By session 0x1a2b046f9bc0003 (10.0.0.7 digest:deploy-bot):",
        "  1970-01-01T00:00:01.000Z  0x15  delete  /shop/orders (in a multi)",
        r"  1970-01-01T00:00:01.000Z  0x15  delete  /shop/\x1b (in a multi)",
        "By the leader:",
        "  1970-01-01T00:00:02.000Z  0x16  delete  /shop (empty container or expired TTL)",
    ]


@pytest.mark.parametrize(("columns", "is_terminal"), [(200, True), (80, False)])
def test_wide_or_piped_history_output_shows_the_session_in_each_row(
    monkeypatch: pytest.MonkeyPatch, *, columns: int, is_terminal: bool
) -> None:
    lines = output_lines(monkeypatch, columns=columns, is_terminal=is_terminal)
    (row,) = (line for line in lines if "/shop/orders" in line)
    assert "0x1a2b046f9bc0003  10.0.0.7 digest:deploy-bot" in row
