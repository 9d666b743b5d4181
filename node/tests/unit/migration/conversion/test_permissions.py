"""Tests of the error that is reported when source files belong to another user."""

import os
from pathlib import Path

import pytest

from raftkeeper.migration.conversion.permissions import explain_denial


@pytest.mark.parametrize(
    ("mode", "fix"),
    [(0o770, "supplementalGroups to [{gid}]"), (0o700, "runAsUser to {uid}")],
    ids=["group", "owner"],
)
def test_permission_error_names_the_directory_and_suggests_a_fix(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, mode: int, fix: str
) -> None:
    volume = tmp_path / "volume"
    (volume / "data").mkdir(parents=True)
    volume.chmod(mode)
    assert explain_denial(volume / "data") == ""
    # Making the directory inaccessible would mean changing its owner, which requires root. Patch `os.access` to
    # simulate that instead.
    monkeypatch.setattr(os, "access", lambda path, _: path != volume)
    message, status = explain_denial(volume / "data"), volume.stat()
    assert f"{volume} has owner {status.st_uid}:{status.st_gid} and mode 0{mode:o}" in message
    assert fix.format(uid=status.st_uid, gid=status.st_gid) in message
