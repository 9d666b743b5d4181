"""Tests for a node that runs out of disk space or file descriptors.

The node must reject writes, keep serving reads, and recover afterwards.
"""

import os
import resource
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from harness.cluster import Node
from harness.polling import wait_until
from harness.raw_client import RawClient
from raftkeeper.client.wire import describe_error

MIB = 1024 * 1024


@pytest.fixture
def mount_namespace(tmp_path: Path) -> Iterator[int]:
    """Yield the PID of a process that sees a 64 MiB file system at `tmp_path`/disk. Does not need root."""
    (tmp_path / "disk").mkdir()
    script = "unshare --map-root-user --mount sh -c 'mount -t tmpfs -o size=64m tmpfs disk && echo $$ && cat'"
    with subprocess.Popen(
        ["sh", "-c", script], cwd=tmp_path, stdin=subprocess.PIPE, stdout=subprocess.PIPE
    ) as holder:
        assert holder.stdout is not None
        if not (pid := holder.stdout.readline()):
            pytest.skip("user namespaces are disabled on this machine")
        yield int(pid)


def test_full_disk_rejects_writes_until_space_is_freed(
    tmp_path: Path, mount_namespace: int
) -> None:
    small_disk = Path(f"/proc/{mount_namespace}/root{tmp_path}/disk")
    ballast = small_disk / "ballast"
    node = Node(
        tmp_path,
        storage_data_dir=tmp_path / "disk" / "data",
        storage_segment_bytes=9 * MIB,
        storage_batch_bytes_max=64 * 1024,
    )
    node.command_prefix = [
        *("nsenter", f"--target={mount_namespace}", "--user", "--mount", "--preserve-credentials")
    ]
    with node:
        with RawClient(node.port) as client:
            client.handshake(timeout_ms=30_000)
            client.create("/a", b"before")
            fill(ballast, small_disk)
            error, written = 0, 0
            while error == 0 and written < 64:
                error = client.set("/a", b"x" * 500_000).error
                written += error == 0
            assert error == -1, f"{written} writes of 0.5 MB were accepted on a full disk"
            assert "full disk" in describe_error(error), (
                "the migration's message must mention the disk"
            )
            assert len(client.get("/a").data()) == 500_000
            assert node.readiness()[1]["writes_rejected"]
            assert node.events("storage.full")
            ballast.unlink()
            wait_until(lambda: client.set("/a", b"after").error == 0)
            assert node.events("storage.space_available")
        node.kill()
        node.start()
        with RawClient(node.port) as client:
            client.handshake()
            assert client.get("/a").data() == b"after"


def test_writes_are_rejected_while_file_descriptors_are_exhausted(
    tmp_path: Path,
) -> None:
    with (
        Node(tmp_path, storage_segment_bytes=9 * MIB, storage_batch_bytes_max=64 * 1024) as node,
        RawClient(node.port) as client,
    ):
        client.handshake(timeout_ms=30_000)
        client.create("/a", b"before")
        process = node.process.pid
        limit = resource.prlimit(process, resource.RLIMIT_NOFILE)
        resource.prlimit(process, resource.RLIMIT_NOFILE, (8, limit[1]))
        wait_until(lambda: client.set("/a", b"x" * 500_000).error != 0)
        assert len(client.get("/a").data()) == 500_000
        resource.prlimit(process, resource.RLIMIT_NOFILE, limit)
        wait_until(lambda: client.set("/a", b"after").error == 0)
        assert "file descriptor" in node.events("storage.full")[0]["reason"]
        with RawClient(node.port) as another:
            another.handshake()


def fill(ballast: Path, disk: Path) -> None:
    """Write the file `ballast` until the disk has less free space than one log segment needs."""
    with ballast.open("wb") as file:
        free = os.statvfs(disk).f_bavail * os.statvfs(disk).f_frsize
        file.write(b"\0" * max(0, free - 4 * MIB))
