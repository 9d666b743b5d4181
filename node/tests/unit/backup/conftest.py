from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.unit.backup.s3_server import S3Server, run_s3_server, set_environment


@pytest.fixture
def s3(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[S3Server]:
    """An S3 server, with its endpoint and credentials in the environment."""
    with run_s3_server(tmp_path / "s3") as server:
        set_environment(monkeypatch, server.environment)
        yield server
