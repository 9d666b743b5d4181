"""A real S3-compatible server for tests: `rclone serve s3`."""

import os
import re
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

import pytest

from harness.polling import wait_until

BUCKET = "backups"


@dataclass(frozen=True)
class S3Server:
    endpoint: str
    bucket_directory: Path

    @property
    def environment(self) -> dict[str, str]:
        return {
            "AWS_ENDPOINT_URL": self.endpoint,
            "AWS_ACCESS_KEY_ID": "key",
            "AWS_SECRET_ACCESS_KEY": "secret",
        }

    def keys(self) -> list[str]:
        """Return the keys of all stored objects, read from the server's disk."""
        root = self.bucket_directory
        return sorted(str(path.relative_to(root)) for path in root.rglob("*") if path.is_file())


def set_environment(monkeypatch: pytest.MonkeyPatch, variables: dict[str, str]) -> None:
    """Remove all AWS, Azure and Google variables from the environment, then set `variables`."""
    for name in list(os.environ):
        if name.startswith(("AWS_", "AZURE_", "GOOGLE_")):
            monkeypatch.delenv(name)
    monkeypatch.setenv("NO_PROXY", "127.0.0.1")
    for name, value in variables.items():
        monkeypatch.setenv(name, value)


@contextmanager
def run_s3_server(directory: Path, *flags: str) -> Iterator[S3Server]:
    """Serve one empty bucket from `directory`, or skip the test if rclone is not installed."""
    rclone = shutil.which("rclone")
    if rclone is None:
        pytest.skip(
            "rclone is not on PATH; it provides the S3 server (conda-forge package: rclone)"
        )
    (directory / BUCKET).mkdir(parents=True)
    log = directory / "rclone.log"
    command = [rclone, "serve", "s3", str(directory), "--addr", "127.0.0.1:0", "--config", ""]
    with (
        log.open("wb") as output,
        subprocess.Popen(
            [*command, "--auth-key", "key,secret", *flags],
            stderr=output,
            env={name: value for name, value in os.environ.items() if not name.startswith("AWS_")},
        ) as process,
    ):
        try:
            listening = wait_until(lambda: re.search(r"https?://127\.0\.0\.1:\d+", log.read_text()))
            yield S3Server(listening[0], directory / BUCKET)
        finally:
            process.kill()
