"""Tests that the largest entries the engine can build fit within the size limits of the log and the peer links."""

import struct

import pytest

from harness.frames import parse_responses, read_request_frame
from raftkeeper._engine import Engine
from raftkeeper.protocol.wire import (
    GET_DATA,
    OK,
    SET_DATA,
    buffer,
    connect_frame,
    create_body,
    request_frame,
    set_body,
    string,
)
from raftkeeper.server.settings.client_sections import Client
from raftkeeper.server.settings.config import ENTRY_OVERHEAD_BYTES, Config, Storage
from raftkeeper.server.settings.section import KIB, MIB
from raftkeeper.storage.storage_options import ENTRY_BYTES_MAX, REQUEST_BYTES_MAX

AUTH, CREATE_TTL = 100, 21
XID_AUTH = -4
TTL_MODE = 5
ID_BYTES = 4_000
TIMEOUT_MS = 2_000
TICK_US = 100_000
EXPIRED_MAX = 4096
"""The maximum number of sessions that a single expiry request in the log can end."""
WRITE_BYTES, OVERHEAD_BYTES, SLACK_BYTES = 200, 22, 300
"""The size of each write that fills the batch, the overhead included in that size, and the space left free."""
LEADER_REQUESTS_BYTES = 64 * KIB
"""The entry size at which the leader stops adding internal requests, such as session expiries."""

SMALLEST = Config(client=Client(frame_bytes_max=4 * KIB), storage=Storage(batch_bytes_max=4 * KIB))


class Node:
    """An engine that has applied its first log entry."""

    def __init__(self, config: Config) -> None:
        self.config = config
        self.now_us = 1
        self.index = 0
        self.engine = Engine(
            origin=77,
            min_session_timeout_ms=TIMEOUT_MS,
            max_session_timeout_ms=TIMEOUT_MS,
            frame_bytes_max=config.client.frame_bytes_max,
            batch_bytes_max=config.storage.batch_bytes_max,
            connection_outstanding_max=10_000,
            outstanding_max=100_000,
        )
        self.apply(
            self.engine.bootstrap_entry(
                cluster_id=bytes(16), secret=bytes(32), first_session=1, now_ms=1
            )
        )

    def apply(self, payload: bytes) -> None:
        self.index += 1
        self.engine.apply(self.index, payload, self.now_us)

    def commit(self) -> None:
        while (payload := self.engine.take_entry(1)) is not None:
            self.apply(payload)
        self.engine.take_replies()
        self.engine.take_actions()

    def client(self) -> int:
        conn = self.engine.connect("2001:db8:1234:5678:9abc:def0:1234:5678", self.now_us)
        self.engine.feed(conn, connect_frame(TIMEOUT_MS), self.now_us)
        return conn

    def feed(self, conn: int, frame: bytes) -> bytes:
        return self.engine.feed(conn, frame, self.now_us)

    def identify(self, conn: int, count: int) -> int:
        """Add up to `count` long authentication identities to a connection, and return how many were accepted."""
        for number in range(count):
            credentials = f"{number:04}".ljust(ID_BYTES, "u").encode() + b":p"
            body = struct.pack(">i", 0) + string("digest") + buffer(credentials)
            [response] = parse_responses(self.feed(conn, request_frame(XID_AUTH, AUTH, body)))
            if response.error != OK:
                return number
        return count

    def tick(self, count: int) -> None:
        for _ in range(count):
            self.now_us += TICK_US
            self.engine.tick(self.now_us)


def set_frame(frame_bytes: int) -> bytes:
    """Return a setData frame of exactly this size."""
    overhead = len(request_frame(1, SET_DATA, set_body("/a", b""))) - 4
    return request_frame(1, SET_DATA, set_body("/a", bytes(frame_bytes - overhead)))


def create_ttl_frame(path: str) -> bytes:
    return request_frame(1, CREATE_TTL, create_body(path, b"", TTL_MODE) + struct.pack(">q", 1))


@pytest.mark.parametrize("config", [Config(), SMALLEST])
def test_largest_batch_fits_in_a_log_record(config: Config) -> None:
    """Build the worst case: a nearly full batch, followed by a write of the maximum size.

    The client that sends the last write has the maximum number of auth identities.
    """
    node = Node(config)
    probe, first, last = node.client(), node.client(), node.client()
    node.commit()
    ids = node.identify(probe, 100)
    assert ids
    assert node.identify(last, ids) == ids
    batch_bytes, frame_bytes = config.storage.batch_bytes_max, config.client.frame_bytes_max
    for _ in range((batch_bytes - SLACK_BYTES) // WRITE_BYTES):
        node.feed(first, set_frame(WRITE_BYTES - OVERHEAD_BYTES))
    node.feed(last, set_frame(frame_bytes))
    length = len(node.engine.take_entry(1) or b"")
    assert length > batch_bytes + frame_bytes, "the batch was not overfilled"
    assert length <= config.record_bytes_max


def test_largest_entry_of_any_configuration_is_within_the_fixed_limit() -> None:
    storage = Storage(segment_bytes=4096 * MIB, batch_bytes_max=64 * MIB)
    config = Config(client=Client(frame_bytes_max=REQUEST_BYTES_MAX), storage=storage)
    with pytest.raises(ValueError, match="batch_bytes_max"):
        Storage(batch_bytes_max=storage.batch_bytes_max + 1)
    assert config.large_write_bytes_max <= config.client.frame_bytes_max
    assert storage.batch_bytes_max + REQUEST_BYTES_MAX < config.record_bytes_max
    assert config.record_bytes_max + MIB < ENTRY_BYTES_MAX


def test_full_batch_plus_large_write_fits_in_a_log_segment() -> None:
    """The test uses the largest batch size that the configuration allows for this log segment size."""
    segment_bytes = 4096 * KIB
    frame_bytes = 4 * KIB
    batch_bytes = segment_bytes // 4 - frame_bytes - ENTRY_OVERHEAD_BYTES
    config = Config(
        client=Client(frame_bytes_max=frame_bytes),
        storage=Storage(segment_bytes=segment_bytes, batch_bytes_max=batch_bytes),
    )
    node = Node(config)
    node.engine.allow_large_writes(config.large_write_bytes_max)
    first, last = node.client(), node.client()
    node.commit()
    node.feed(last, read_request_frame(1, GET_DATA, "/keeper/feature_flags"))
    for _ in range((batch_bytes - SLACK_BYTES) // WRITE_BYTES):
        node.feed(first, set_frame(WRITE_BYTES - OVERHEAD_BYTES))
    node.feed(last, set_frame(config.large_write_bytes_max))
    length = len(node.engine.take_entry(1) or b"")
    assert batch_bytes + config.large_write_bytes_max - KIB < length < segment_bytes - KIB


@pytest.mark.parametrize("config", [Config(), SMALLEST])
def test_largest_session_and_ttl_expiry_entry_fits_in_a_log_record(
    config: Config,
) -> None:
    """The entry deletes nearly the maximum number of TTL znodes and expires the maximum number of sessions."""
    node = Node(config)
    creator = node.client()
    node.commit()
    path_bytes, overhead_bytes = 1_000, 42
    for number in range(LEADER_REQUESTS_BYTES // (path_bytes + overhead_bytes)):
        node.feed(creator, create_ttl_frame(f"/{number:0{path_bytes - 1}}"))
        node.commit()
    for _ in range(EXPIRED_MAX):
        node.engine.disconnect(node.client())
        node.commit()
    node.engine.collect(1_000_000)
    node.tick(TIMEOUT_MS * 1000 // TICK_US + 5)
    length = len(node.engine.take_entry(1) or b"")
    assert length > LEADER_REQUESTS_BYTES + 24 * EXPIRED_MAX - 2 * path_bytes
    assert length <= config.record_bytes_max
