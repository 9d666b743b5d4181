"""Translates a configuration of another product through the command, and checks that ours is accepted."""

import tomllib
from pathlib import Path
from typing import Any

import pytest

from raftkeeper.cli.main import main


class Translated:
    """What `check-config` printed for a file: values by `section.key`, and the comment above them."""

    def __init__(self, text: str) -> None:
        self.text = text
        self.comment = text.partition("\n\n")[0]
        document: dict[str, dict[str, Any]] = tomllib.loads(text)
        self.values = {
            f"{section}.{key}": value
            for section, keys in document.items()
            for key, value in keys.items()
        }

    def __getitem__(self, place: str) -> object:
        return self.values[place]


def translate(file: Path, capsys: pytest.CaptureFixture[str]) -> Translated:
    """Our own check of the result is part of every test."""
    capsys.readouterr()
    assert main(["config", "translate", str(file)]) == 0, capsys.readouterr().err
    text = capsys.readouterr().out
    ours = file.with_name("translated.toml")
    ours.write_text(text, encoding="utf-8")
    assert main(["config", "check", str(ours)]) == 0, capsys.readouterr().err
    assert capsys.readouterr().out == f"{ours}: correct\n"
    return Translated(text)
