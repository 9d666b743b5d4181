"""The parts of the ZooKeeper codec that only tests need. The rest is in `raftkeeper.protocol.wire`."""

import struct
from collections.abc import Sequence

from raftkeeper.protocol.wire import (
    Response,
    Stat,
    buffer,
    parse_response,
    read_body,
    request_frame,
    string,
    take_buffer,
    take_frames,
    take_stat,
    watch_request,
)


def set_watches_body(relative_zxid: int, data_paths: Sequence[str]) -> bytes:
    """Encode the body of a setWatches request that restores only data watches."""
    paths = struct.pack(">i", len(data_paths)) + b"".join(map(string, data_paths))
    return struct.pack(">q", relative_zxid) + paths + struct.pack(">ii", 0, 0)


def read_request_frame(xid: int, operation: int, path: str, *, watch: bool = False) -> bytes:
    """Encode an exists, getData or getChildren request, including its length and xid."""
    return request_frame(xid, operation, read_body(path, watch=watch))


def add_watch_frame(xid: int, path: str) -> bytes:
    """Encode an addWatch request for a persistent recursive watch, including its length and xid."""
    return buffer(struct.pack(">i", xid) + watch_request(path))


def parse_responses(received: bytes) -> list[Response]:
    """Decode a sequence of frames. Raises ValueError if the last one is incomplete."""
    pending = bytearray(received)
    responses = [parse_response(payload) for payload in take_frames(pending)]
    if pending:
        raise ValueError(f"{len(pending)} bytes remain after the last complete frame")
    return responses


def parse_created(body: bytes) -> tuple[str, Stat]:
    """Return the path and the Stat of a create2 response."""
    path, at = take_buffer(body, 0)
    return path.decode(), take_stat(body, at)[0]
