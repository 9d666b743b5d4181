from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.unit.backup.s3_server import S3Server, run_s3_server, set_environment


@pytest.fixture
def s3(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[S3Server]:
    """Run an S3 server and export its endpoint and credentials as environment variables."""
    with run_s3_server(tmp_path / "s3") as server:
        set_environment(monkeypatch, server.environment)
        yield server
