"""Tests that the offline commands report a membership in a format that they do not support."""

from pathlib import Path

import pytest

from harness.cluster import Node
from raftkeeper.cli.main import main
from raftkeeper.raft import membership


def test_unsupported_membership_format_is_reported(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    with Node(tmp_path) as node:
        assert node.terminate() == 0
    monkeypatch.setattr(membership, "_VERSION", 0)  # this process becomes an older release
    for command in (
        "data recover --epoch 1 --address a:1 --acknowledge-data-loss --data-dir",
        f"data export --to {tmp_path}/exported",
        "history / --from-data-dir",
        "data inspect",
        "data inspect --json",
        "data inspect --log",
    ):
        assert main([*command.split(), str(tmp_path / "data")]) == 1, command
        assert capsys.readouterr().err.count("the membership has format version") == 1, command
