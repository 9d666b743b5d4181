"""Tests for ClickHouse Keeper's protocol extensions, on a standalone node and on an ensemble."""

import struct
from collections.abc import Iterator
from pathlib import Path

import pytest

from harness.cluster import Ensemble, Node, four_letter
from harness.polling import wait_until
from harness.raw_client import RawClient
from raftkeeper.protocol import wire

FLAGS = "/keeper/feature_flags"
ALL_FLAGS = bytes([0xFF, 0xFF])
MULTI_READ, CHECK_NOT_EXISTS, CREATE_IF_NOT_EXISTS, REMOVE_RECURSIVE = 22, 501, 502, 503
FILTERED_LIST, TRY_REMOVE, LIST_RECURSIVE = 500, 505, 507
MIB = 1024 * 1024
NOT_EMPTY = -111
END = struct.pack(">i?i", -1, True, -1)


@pytest.fixture(params=["alone", "ensemble"])
def ports(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[list[int]]:
    """Yield the client ports of the servers. In an ensemble, the followers come first and the leader last."""
    if request.param == "alone":
        with Node(tmp_path) as node:
            yield [node.port]
    else:
        with Ensemble(tmp_path) as running:
            leader = running.leader()
            yield [
                running.nodes[number].port
                for number in sorted(running.nodes, key=lambda number: number == leader)
            ]


def test_writes_with_clickhouse_keeper_opcodes_are_replicated(ports: list[int]) -> None:
    with RawClient(ports[0]) as client, RawClient(ports[-1]) as other:
        client.handshake()
        other.handshake()
        for wired in (client, other):
            wait_until(
                lambda wired=wired: wired.get(FLAGS).data() == ALL_FLAGS,
                "all feature flags are enabled",
            )
        for path in ("/t", "/t/a", "/t/a/x", "/t/b"):
            assert client.create(path).error == wire.OK
        assert _remove(client, "/t", limit=3) == NOT_EMPTY
        assert _paths(other, "/t") == {"/t/a", "/t/a/x", "/t/b"}

        multi = (
            _part(REMOVE_RECURSIVE, _limited("/t", 4))
            + _part(CHECK_NOT_EXISTS, wire.delete_body("/t"))
            + _part(CREATE_IF_NOT_EXISTS, wire.create_body("/t", b"again"))
            + _part(TRY_REMOVE, wire.delete_body("/never"))
        )
        assert _first_type(client.call(wire.MULTI, multi + END).body) == REMOVE_RECURSIVE
        assert _paths(other, "/t") == set()
        assert other.get("/t").data() == b"again"
        assert _remove(client, "/t", limit=1) == wire.OK
        other.call(wire.SYNC, wire.string("/"))
        assert other.exists("/t").error == wire.NO_NODE


def test_multi_read_errors_use_clickhouse_format_after_feature_flags_are_read(
    ports: list[int],
) -> None:
    absent = _part(wire.GET_DATA, wire.read_body("/absent")) + END
    error = struct.pack(">i?i", wire.GET_DATA, False, wire.NO_NODE)
    for port in ports:
        with RawClient(port) as client:
            client.handshake()
            zookeeper_error = struct.pack(">i?ii", -1, False, wire.NO_NODE, wire.NO_NODE)
            assert client.call(MULTI_READ, absent).body == zookeeper_error + END
            assert client.get(FLAGS).error == wire.OK
            assert client.call(MULTI_READ, absent).body == error + END


def test_filtered_list_works_without_reading_the_feature_flags(ports: list[int]) -> None:
    """Clients of RaftKeeper 2.x send a filtered list request without first reading the feature flags."""
    with RawClient(ports[0]) as client:
        client.handshake()
        for path, flags in (("/t", 0), ("/t/persistent", 0), ("/t/ephemeral", 1)):
            assert client.create(path, flags=flags).error == wire.OK
        reply = client.call(FILTERED_LIST, wire.read_body("/t") + b"\2")
        assert (reply.error, wire.parse_names(reply.body)) == (wire.OK, ["ephemeral"])


def test_multi_read_response_larger_than_the_memory_budget_is_streamed(tmp_path: Path) -> None:
    """A ClickHouse replica loads its whole queue with one multiRead.

    Here the request is 3 MiB and the response 22 MiB.
    """
    path, count = "/" + "q" * 140, 20_000
    with Node(tmp_path, memory_limit_bytes=128 * MIB) as node, RawClient(node.port, 60) as client:
        client.handshake(40_000)
        assert client.get("/keeper/max_request_size").data() == b"%d" % (4 * MIB)
        client.get(FLAGS)
        client.create(path, bytes(range(250)) * 4 + bytes(70))
        result = struct.pack(">i?i", wire.GET_DATA, False, wire.OK) + client.get(path).body
        reply = client.call(MULTI_READ, _part(wire.GET_DATA, wire.read_body(path)) * count + END)
        assert reply.error == wire.OK
        assert reply.body == result * count + END
        assert "zk_reads_streamed\t1\n" in four_letter(node.port, "mntr")


@pytest.mark.slow
def test_maximum_size_write_is_replicated_and_durable(tmp_path: Path) -> None:
    """Send the largest allowed write twice, which forces the log to start a new segment.

    The client connects to a follower, so the test also covers forwarding to the leader.
    """
    value = bytes(24 * MIB - 8 - len(wire.set_body("/a", b"")))
    with Ensemble(tmp_path, memory_limit_bytes=1024 * MIB) as ensemble:
        leader = ensemble.leader()
        follower = next(node for number, node in ensemble.nodes.items() if number != leader)
        with RawClient(follower.port, 60) as client:
            client.handshake(40_000)
            client.get(FLAGS)
            client.create("/a")
            assert client.get("/keeper/max_request_size").data() == b"%d" % (24 * MIB)
            assert [client.set("/a", value).error for _ in range(2)] == [wire.OK] * 2
        follower.kill()
        follower.start()
        for node in ensemble.nodes.values():
            with RawClient(node.port, 60) as client:
                client.handshake(40_000)
                client.call(wire.SYNC, wire.string("/"))
                data, stat = wire.parse_data_and_stat(client.get("/a").body)
                assert data == value
                assert stat.version == 2


def test_apiv_and_ftfl_commands_match_the_keeper_znodes(ports: list[int]) -> None:
    for port in ports:
        with RawClient(port) as client:
            client.handshake()
            wait_until(
                lambda client=client: client.get(FLAGS).data() == ALL_FLAGS,
                "all feature flags are enabled",
            )
            assert client.get("/keeper/api_version").data().decode() == four_letter(port, "apiv")
            features = dict(line.split("\t") for line in four_letter(port, "ftfl").splitlines())
            assert set(features.values()) == {"1"}
            assert len(features) == ALL_FLAGS[0].bit_count() + ALL_FLAGS[1].bit_count()


def _part(op: int, body: bytes) -> bytes:
    return struct.pack(">i?i", op, False, -1) + body


def _first_type(body: bytes) -> int:
    return int.from_bytes(body[:4], "big", signed=True)


def _limited(path: str, limit: int) -> bytes:
    return wire.string(path) + struct.pack(">I", limit)


def _remove(client: RawClient, path: str, limit: int) -> int:
    return client.call(REMOVE_RECURSIVE, _limited(path, limit)).error


def _paths(client: RawClient, path: str) -> set[str]:
    client.call(wire.SYNC, wire.string("/"))
    return set(wire.parse_names(client.call(LIST_RECURSIVE, _limited(path, 1000)).body))
