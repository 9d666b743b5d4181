"""Tests that the commands that return the znodes to an older state warn the users of any application."""

import shutil
import sys
from pathlib import Path

import pytest
from tests.formats import samples

from raftkeeper.cli.application_advice import print_with_next_step
from raftkeeper.cli.main import main

SAMPLE = samples.HERE / "0.1.0"
COMMANDS = [
    "restore / --from-backup {backup} --to-data-dir {directory}/new --yes",
    "data recover --data-dir {directory}/data --epoch 1 --acknowledge-data-loss",
]


@pytest.mark.parametrize("command", COMMANDS)
def test_output_ends_with_a_warning_that_names_kafka_and_fits_the_terminal(
    command: str,
    tmp_path: Path,
    capsys: pytest.CaptureFixture[str],
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    shutil.unpack_archive(SAMPLE / samples.DATA, tmp_path / "data")
    (backup,) = (SAMPLE / samples.BACKUPS).glob("*.snap")
    monkeypatch.setenv("COLUMNS", "80")
    monkeypatch.setattr(sys.stdout, "isatty", lambda: True)

    assert main([word.format(backup=backup, directory=tmp_path) for word in command.split()]) == 0

    output = capsys.readouterr().out
    advice = output[output.index("Next: ") :]
    assert max(map(len, advice.splitlines())) <= 80
    for words in ("ClickHouse", "HBase", "any application", "Kafka", "no tested procedure"):
        assert words in " ".join(advice.split())


def test_repeated_recovery_changes_nothing_and_gives_no_warning(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    shutil.unpack_archive(SAMPLE / samples.DATA, tmp_path / "data")
    arguments = [word.format(directory=tmp_path) for word in COMMANDS[1].split()]
    for is_first in (True, False):
        assert main(arguments) == 0
        assert ("Next: " in capsys.readouterr().out) is is_first


def test_warning_without_a_result_begins_on_the_first_line(
    capsys: pytest.CaptureFixture[str],
) -> None:
    print_with_next_step({}, "", as_json=False)
    assert capsys.readouterr().out.startswith("Next: ")
