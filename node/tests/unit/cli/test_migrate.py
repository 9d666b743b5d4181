"""Tests for the options and exit codes of a takeover."""

import asyncio
import signal
from pathlib import Path

import pytest

from raftkeeper.cli.main import main
from raftkeeper.migration.takeover.phases import Takeover


@pytest.fixture
def command(tmp_path: Path) -> list[str]:
    config = tmp_path / "zoo.cfg"
    config.write_text("".join(f"server.{n}=zk-{n}:2888:3888\n" for n in (1, 2, 3)))
    options = ["--source-config", str(config), "--start-command", "true"]
    return ["migrate", "127.0.0.1:1", "127.0.0.1:2", *options, "--stop-command", "stop {host}"]


@pytest.mark.parametrize(
    ("option", "placeholder"), [("--stop-command", "{id}"), ("--switch-command", "{to}")]
)
def test_command_without_its_placeholder_is_refused(
    command: list[str], option: str, placeholder: str, capsys: pytest.CaptureFixture[str]
) -> None:
    assert main([*command, "--dry-run", option, "run target"]) == 2
    assert placeholder in capsys.readouterr().err


@pytest.mark.parametrize(
    ("pause_s", "code", "text"), [(None, 3, "use --resume"), (0.5, 4, "the target serves")]
)
def test_interruption_reports_whether_the_target_was_released(
    command: list[str],
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
    *,
    pause_s: float | None,
    code: int,
    text: str,
) -> None:
    async def run(takeover: Takeover, **_: bool) -> str:
        takeover.pause_s = pause_s
        raise asyncio.CancelledError

    monkeypatch.setattr(Takeover, "run", run)
    assert main(command) == code
    assert text in "".join(capsys.readouterr())


def test_ignored_sighup_stays_ignored(command: list[str], monkeypatch: pytest.MonkeyPatch) -> None:
    handlers = []

    async def run(_takeover: Takeover, **_: bool) -> str:
        handlers.append(signal.getsignal(signal.SIGHUP))
        raise asyncio.CancelledError

    monkeypatch.setattr(Takeover, "run", run)
    previous = signal.signal(signal.SIGHUP, signal.SIG_IGN)
    try:
        main(command)
    finally:
        signal.signal(signal.SIGHUP, previous)
    assert handlers == [signal.SIG_IGN]
