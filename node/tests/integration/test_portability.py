"""Tests the macOS code paths on Linux, by hiding the Linux-only interfaces from Python."""

from pathlib import Path

import pytest

from harness.cluster import Ensemble
from harness.kazoo_client import kazoo_client

WITHOUT_LINUX = """
import os, socket, sys

for name in ("eventfd", "eventfd_read", "eventfd_write", "memfd_create", "posix_fallocate", "fdatasync"):
    vars(os).pop(name, None)
for name in ("TCP_USER_TIMEOUT", "TCP_KEEPIDLE"):
    vars(socket).pop(name, None)

def hide_proc(event, arguments):
    if event == "open" and str(arguments[0]).startswith("/proc/"):
        raise FileNotFoundError(2, "No such file or directory")

sys.addaudithook(hide_proc)
"""


def test_ensemble_works_without_linux_specific_system_calls(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "sitecustomize.py").write_text(WITHOUT_LINUX)
    monkeypatch.setenv("PYTHONPATH", str(tmp_path), prepend=":")
    with Ensemble(tmp_path / "ensemble", size=2) as ensemble:
        with kazoo_client(ensemble.address) as client:
            for number in range(20):
                client.retry(client.ensure_path, f"/parent/{number}")
            assert len(client.get_children("/parent")) == 20
        for node in ensemble.members:
            assert "zk_znode_count" in node.four_letter("mntr")
            metrics = node.http_get("/metrics")
            assert "znode_count" in metrics
            assert "resident_memory_bytes" not in metrics
            assert node.events("memory.measurement_failed") == []
