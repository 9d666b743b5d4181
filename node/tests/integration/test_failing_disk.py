"""Tests that after a failed log write, the node exits with an error and loses no acknowledged write."""

import resource
from pathlib import Path

from harness.cluster import Node
from harness.polling import wait_until
from harness.raw_client import RawClient
from raftkeeper.storage.layout import SEGMENT_SUFFIX

MIB = 1024 * 1024


def test_log_write_failure_stops_the_node(tmp_path: Path) -> None:
    """Lowering the file size limit of the running node makes its next write fail."""
    with Node(tmp_path) as node:
        acknowledged = 0
        with RawClient(node.port) as client:
            client.handshake()
            client.create("/a", b"0")
            wait_until(lambda: segments_ready(tmp_path / "data" / "log"))
            resource.prlimit(node.process.pid, resource.RLIMIT_FSIZE, (MIB, MIB))
            try:
                for number in range(1, 64):
                    data = b"%d" % number + b" " * 100_000
                    assert client.set("/a", data).error == 0
                    acknowledged = number
            except EOFError, ConnectionError:
                pass
        assert node.wait() == 1
        assert 0 < acknowledged < 63
        (line,) = node.events("node.failed")
        assert str(tmp_path / "data") in line["reason"]
        assert "Traceback" not in node.log_path.read_text()
        node.start()
        with RawClient(node.port) as client:
            client.handshake()
            assert int(client.get("/a").data()) >= acknowledged


def segments_ready(directory: Path) -> bool:
    """Return whether the next log segment has been preallocated.

    After that, lowering the file size limit affects only log appends.
    """
    names = [path.name for path in directory.iterdir()]
    return len(names) == 2 and all(name.endswith(SEGMENT_SUFFIX) for name in names)
