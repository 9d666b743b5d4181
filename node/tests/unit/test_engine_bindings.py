"""Tests of the engine's Python bindings. The protocol rules themselves are tested in Rust."""

import ast
import struct
from importlib.resources import files

import pytest

from harness.engines import engine_with
from harness.frames import parse_responses, read_request_frame
from raftkeeper._engine import EngineError, Inspector
from raftkeeper.protocol.wire import (
    CLOSE_SESSION,
    CREATE,
    EXISTS,
    GET_CHILDREN,
    GET_DATA,
    PERSISTENT,
    PING,
    SET_DATA,
    auth_frame,
    connect_frame,
    create_body,
    request_frame,
    set_body,
    string,
)

WANTS_BATCH, WANTS_ACTIONS = 1, 2
CLOSE, ABORT, STOP_READING, READ_AGAIN = 1, 2, 3, 4
TIMEOUT_MS = 10_000


def create(xid: int, path: str, data: bytes, flags: int = PERSISTENT) -> bytes:
    return request_frame(xid, CREATE, create_body(path, data, flags))


class Node:
    """An engine without Raft, whose log entries are committed and applied by calling `commit`."""

    def __init__(self, **changes: int) -> None:
        self.engine = engine_with(**changes)
        self.index = 0
        self.entries: list[bytes] = []
        self.apply(
            self.engine.bootstrap_entry(
                cluster_id=bytes(16), secret=b"s" * 32, first_session=0x1000, now_ms=1
            )
        )

    def apply(self, payload: bytes) -> dict[int, bytes]:
        self.index += 1
        self.entries.append(payload)
        self.engine.apply(self.index, payload, 2000)
        return dict(self.engine.take_replies())

    def commit(self) -> dict[int, bytes]:
        out: dict[int, bytes] = {}
        while (payload := self.engine.take_entry(1_700_000_000_000)) is not None:
            for conn, data in self.apply(payload).items():
                out[conn] = out.get(conn, b"") + data
        return out

    def client(self) -> tuple[int, int, bytes]:
        """Open a session and return (connection, session ID, password)."""
        conn = self.engine.connect("127.0.0.1", 1000)
        assert self.engine.feed(conn, connect_frame(TIMEOUT_MS), 1000) == b""
        granted = self.commit()[conn]
        _, _, timeout, session, _, password, _ = struct.unpack(">iiiqi16s?", granted)
        assert timeout == 10_000
        return conn, session, password


@pytest.fixture
def node() -> Node:
    return Node()


def test_writes_wait_for_commit_but_reads_do_not(node: Node) -> None:
    conn, session, _ = node.client()
    assert session == 0x1000
    assert node.engine.feed(conn, create(1, "/a", b"one"), 1000) == b""
    assert node.engine.pending_work & WANTS_BATCH
    [(xid, zxid, error, body)] = parse_responses(node.commit()[conn])
    assert (xid, zxid, error, body) == (1, node.engine.last_zxid, 0, string("/a"))
    assert not node.engine.pending_work
    [(xid, _, error, body)] = parse_responses(
        node.engine.feed(conn, read_request_frame(2, GET_DATA, "/a"), 1000)
    )
    assert (xid, error) == (2, 0)
    assert body[:7] == struct.pack(">i3s", 3, b"one")
    assert len(body) == 7 + 68
    [(xid, _, error, body)] = parse_responses(
        node.engine.feed(conn, read_request_frame(3, GET_CHILDREN, "/"), 1000)
    )
    assert error == 0
    assert string("a") in body
    [(xid, _, error, body)] = parse_responses(
        node.engine.feed(conn, read_request_frame(4, EXISTS, "/none"), 1000)
    )
    assert (xid, error, body) == (4, -101, b"")
    [(xid, _, error, body)] = parse_responses(node.engine.feed(conn, request_frame(-2, PING), 1000))
    assert (xid, error, body) == (-2, 0, b"")


def test_pipelined_reads_see_only_earlier_writes(node: Node) -> None:
    conn, _, _ = node.client()
    pipelined = (
        create(1, "/a", b"1")
        + read_request_frame(2, GET_DATA, "/a")
        + request_frame(3, SET_DATA, set_body("/a", b"2"))
    )
    assert node.engine.feed(conn, pipelined + read_request_frame(4, GET_DATA, "/a"), 1000) == b""
    responses = parse_responses(node.commit()[conn])
    assert [response[0] for response in responses] == [1, 2, 3, 4]
    assert [responses[1][3][4:5], responses[3][3][4:5]] == [b"1", b"2"]


def test_watch_fires_for_write_from_another_connection(node: Node) -> None:
    watcher, _, _ = node.client()
    writer, _, _ = node.client()
    node.engine.feed(watcher, read_request_frame(1, EXISTS, "/a", watch=True), 1000)
    node.engine.feed(writer, create(1, "/a", b""), 1000)
    out = node.commit()
    [(xid, zxid, error, body)] = parse_responses(out[watcher])
    assert (xid, zxid, error) == (-1, node.engine.last_zxid, 0)
    assert body == struct.pack(">ii", 1, 3) + string("/a")


def test_close_session_responds_then_closes_connection(node: Node) -> None:
    conn, session, _ = node.client()
    node.engine.feed(conn, create(1, "/e", b"", flags=1), 1000)
    node.commit()
    assert list(node.engine.ephemerals()) == [(session, ["/e"])]
    node.engine.feed(conn, request_frame(2, CLOSE_SESSION), 1000)
    assert [response[:1] + response[2:] for response in parse_responses(node.commit()[conn])] == [
        (2, 0, b"")
    ]
    assert node.engine.take_actions() == [(conn, CLOSE, "")]
    node.engine.disconnect(conn)
    assert list(node.engine.sessions()) == []
    assert list(node.engine.ephemerals()) == []


def test_session_resume_requires_correct_password(node: Node) -> None:
    first, session, password = node.client()
    thief = node.engine.connect("10.9.9.9", 1000)
    rejected = node.engine.feed(thief, connect_frame(TIMEOUT_MS, session, b"x" * 16), 1000)
    assert struct.unpack(">iiiqi16s?", rejected) == (37, 0, 0, 0, 16, bytes(16), False)
    assert [action[:2] for action in node.engine.take_actions()] == [(thief, CLOSE)]
    second = node.engine.connect("10.0.0.2", 1000)
    assert node.engine.feed(second, connect_frame(TIMEOUT_MS, session, password), 1000) == b""
    granted = struct.unpack(">iiiqi16s?", node.commit()[second])
    assert granted[2:4] + granted[5:6] == (10_000, session, password)
    assert [action[:2] for action in node.engine.take_actions()] == [(first, ABORT)]


def test_invalid_frame_length_closes_only_its_connection(node: Node) -> None:
    conn, _, _ = node.client()
    other, _, _ = node.client()
    assert node.engine.feed(conn, b"\x7f\xff\xff\xff", 1000) == b""
    assert node.engine.pending_work & WANTS_ACTIONS
    [(closed, action, reason)] = node.engine.take_actions()
    assert (closed, action) == (conn, CLOSE)
    assert "2147483647" in reason
    assert node.engine.feed(other, request_frame(-2, PING), 1000)


def test_oversized_write_of_a_superuser_closes_its_connection() -> None:
    node = Node(frame_bytes_max=5000)
    node.engine.set_superuser_token(b"s" * 16, "")
    node.engine.allow_large_writes(50_000)
    conn, _, _ = node.client()
    node.engine.feed(conn, auth_frame("token", "s" * 16), 1000)
    assert node.engine.feed(conn, create(1, "/a", bytes(20_000)), 1000) == b""
    [(closed, action, reason)] = node.engine.take_actions()
    assert (closed, action) == (conn, CLOSE)
    assert "exceeds the limit of 5000" in reason


def test_connection_is_not_read_while_at_its_outstanding_request_limit() -> None:
    node = Node(connection_outstanding_max=4)
    conn, _, _ = node.client()
    for xid in range(4):
        node.engine.feed(conn, create(xid, f"/n{xid}", b""), 1000)
    assert node.engine.take_actions() == [(conn, STOP_READING, "")]
    node.commit()
    assert node.engine.take_actions() == [(conn, READ_AGAIN, "")]


def test_rejected_writes_fail_in_order_while_reads_continue(node: Node) -> None:
    conn, _, _ = node.client()
    node.engine.feed(conn, create(1, "/a", b"") + read_request_frame(2, EXISTS, "/"), 1000)
    node.engine.reject_writes("the disk is full")
    assert node.engine.pending_work == WANTS_ACTIONS
    [(_, data)] = node.engine.take_replies()
    assert [(xid, error) for xid, _, error, _ in parse_responses(data)] == [(1, -1), (2, 0)]
    assert node.engine.take_entry(1) is None
    [(_, _, error, _)] = parse_responses(node.engine.feed(conn, create(3, "/a", b""), 1000))
    assert error == -1
    node.engine.reject_writes("")
    node.engine.feed(conn, create(4, "/a", b""), 1000)
    [(_, _, error, _)] = parse_responses(node.commit()[conn])
    assert error == 0


def test_idle_session_expires(node: Node) -> None:
    conn, _, _ = node.client()
    node.engine.tick(0)
    node.engine.disconnect(conn)
    node.engine.tick(3_600_000_000)
    assert node.engine.take_entry(1) is None
    for step in range(1, 103):
        node.engine.tick(3_600_000_000 + step * 100_000)
    node.commit()
    assert list(node.engine.sessions()) == []
    assert node.engine.metrics()["stale_sessions_expired"] == 1


def test_snapshot_restore_and_replay_produce_same_state(node: Node) -> None:
    conn, session, password = node.client()
    node.engine.feed(conn, create(1, "/a", b"x" * 500) + create(2, "/e", b"", flags=1), 1000)
    node.commit()
    index, zxid = node.engine.snapshot_begin()
    assert (index, zxid) == (node.engine.applied_index, node.engine.last_zxid)
    whole = b"".join(iter(lambda: node.engine.snapshot_next(100), b""))
    restored = Node().engine
    restored.restore_begin()
    for at in range(0, len(whole), 7):
        restored.restore_chunk(whole[at : at + 7])
    slices = 1
    while restored.restore_step(1):
        slices += 1
    assert slices > 3, "each znode takes more than one restore step"
    restored.restore_end()
    replayed = Node().engine
    for number, payload in enumerate(node.entries[1:], 2):
        replayed.apply(number, payload, 1)
    for engine in (restored, replayed):
        assert engine.bootstrapped
        assert (engine.applied_index, engine.last_zxid) == (index, zxid)
        assert [entry[:2] for entry in engine.sessions()] == [(session, 10_000)]
        assert list(engine.ephemerals()) == [(session, ["/e"])]
        again = engine.connect("10.0.0.1", 1)
        engine.feed(again, connect_frame(TIMEOUT_MS, session, password), 1)
        assert engine.take_actions() == []
        assert engine.pending_work & WANTS_BATCH


def test_malformed_entry_index_gap_or_corrupt_snapshot_raises_engine_error(node: Node) -> None:
    with pytest.raises(EngineError, match="malformed"):
        node.engine.apply(2, b"\x02short", 1)
    with pytest.raises(EngineError, match="9"):
        node.engine.apply(9, b"", 1)
    node.engine.restore_begin()
    with pytest.raises(EngineError, match="corrupt"):
        node.engine.restore_chunk(b"\x00" * 64)
    node.engine.restore_begin()
    with pytest.raises(EngineError, match="trailer"):
        node.engine.restore_end()


def test_paginated_listings_tolerate_concurrent_changes(node: Node) -> None:
    clients = [node.client()[:2] for _ in range(3)]
    paths = {session: [f"/{conn}-{at}" for at in range(250)] for conn, session in clients[:2]}
    for conn, session in clients[:2]:
        for xid, path in enumerate(paths[session]):
            node.engine.feed(conn, create(xid, path, b"", flags=1), 1000)
            node.engine.feed(conn, read_request_frame(xid, EXISTS, path, watch=True), 1000)
    node.commit()
    for view in (node.engine.ephemerals, node.engine.watches):
        found: dict[int, list[str]] = {}
        for at, (session, some) in enumerate(view()):
            assert len(some) <= 100
            found.setdefault(session, []).extend(some)
            node.engine.feed(
                clients[2][0], read_request_frame(at, EXISTS, f"/new{at}", watch=True), 1000
            )
        found.pop(clients[2][1], None)
        assert {session: sorted(some) for session, some in found.items()} == {
            session: sorted(some) for session, some in paths.items()
        }
    by_path = dict(node.engine.watched_paths())
    assert by_path["/new0"] == [clients[2][1]]


def test_engine_reports_connections_watches_and_metrics(node: Node) -> None:
    conn, session, _ = node.client()
    node.engine.feed(conn, read_request_frame(5, EXISTS, "/w", watch=True), 4000)
    node.engine.feed(conn, read_request_frame(6, GET_CHILDREN, "/", watch=True), 5000)
    [row] = node.engine.connections()
    assert (row["conn"], row["address"], row["session"]) == (conn, "127.0.0.1", session)
    assert (row["last_op"], row["last_cxid"], row["queued"]) == ("GETC", 6, 0)
    assert (row["established_us"], row["last_response_us"]) == (1000, 5000)
    assert list(node.engine.watches()) == [(session, ["/w"])]
    assert node.engine.watch_counts() == (1, 1, 1)
    metrics = node.engine.metrics()
    assert (metrics["watch_count"], metrics["num_alive_connections"]) == (2, 1)
    assert sum(metrics["latency_read_us"]) == 2
    assert len(metrics["latency_read_us"]) == len(metrics["latency_bounds_us"]) + 1
    node.engine.reset_metrics()
    node.engine.reset_connection_metrics()
    assert node.engine.metrics()["packets_received"] == 0
    assert next(node.engine.connections())["received"] == 0
    node.engine.disconnect(conn)
    assert list(node.engine.connections()) == []
    assert node.engine.watch_counts() == (0, 0, 0)


def _declared_keys(name: str) -> set[str]:
    """Return the keys of a TypedDict in `_engine.pyi`. The stubtest tool cannot verify these keys."""
    stub = ast.parse(files("raftkeeper").joinpath("_engine.pyi").read_text())
    [declared] = [n for n in stub.body if isinstance(n, ast.ClassDef) and n.name == name]
    return {ast.unparse(n.target) for n in declared.body if isinstance(n, ast.AnnAssign)}


def test_inspector_results_have_the_keys_declared_in_the_type_stub(node: Node) -> None:
    inspector = Inspector(node.engine)
    inspector.set_slow_request_threshold(1)
    (conn, session, _), (lost_conn, lost_session, _) = node.client(), node.client()
    watch = read_request_frame(2, GET_DATA, "/a", watch=True)
    node.engine.feed(conn, create(1, "/a", b"one") + watch, 1000)
    node.engine.disconnect(lost_conn)
    assert inspector.close_session(lost_session)
    node.commit()
    inspector.throttle("10.0.0.7", requests_per_second=5, duration_ms=1000)

    children = inspector.children("/", [], limit=10)
    usage = inspector.scan_usage("/", [], limit=10, depth_max=1).step()
    watchers, sessions = inspector.watchers("/a", limit=10), inspector.sessions(limit=10)
    hot, slow = inspector.hot_paths(limit=10), inspector.slow_requests(limit=10)
    results = {
        "ZnodeInfo": inspector.znode("/a", []),
        "ChildPage": children,
        "ChildInfo": children["children"][0],
        "Usage": usage,
        "SubtreeUsage": usage["subtrees"][0],
        "ChildListUsage": usage["child_lists"][0],
        "WatchList": watchers,
        "WatchInfo": watchers["watches"][0],
        "SessionPage": sessions,
        "SessionInfo": inspector.top_sessions("requests", limit=1)[0],
        "ConnectionInfo": sessions["sessions"][0]["connection"],
        "EndedSession": inspector.ended_sessions(limit=1)[0],
        "ClosedConnection": inspector.closed_connections(limit=1)[0],
        "HotPaths": hot,
        "Hot": hot["paths"][0],
        "SlowRequests": slow,
        "SlowRequest": slow["requests"][0],
        "ThrottleInfo": inspector.throttles()[0],
    }
    for name, result in results.items():
        assert set(result) == _declared_keys(name), name
    detail_keys = _declared_keys("SessionInfo") | _declared_keys("SessionDetail")
    assert set(inspector.session(session, limit=1)) == detail_keys


def test_inspector_returns_the_same_stat_as_a_client_read(node: Node) -> None:
    conn, _, _ = node.client()
    writes = [create(1, "/a", b""), create(2, "/a/b", b""), create(3, "/a/c", b"")]
    writes.append(request_frame(4, SET_DATA, set_body("/a", b"value")))
    node.engine.feed(conn, b"".join(writes), 1000)
    node.commit()
    [response] = parse_responses(node.engine.feed(conn, read_request_frame(5, EXISTS, "/a"), 1000))
    inspector = Inspector(node.engine)
    assert inspector.znode("/a", [])["stat"] == response.body
    [child] = inspector.children("/", [], limit=1, contains="a")["children"]
    assert child["stat"] == response.body


def test_inspector_rejects_invalid_arguments(node: Node) -> None:
    inspector = Inspector(node.engine)
    with pytest.raises(FileNotFoundError, match="znode /missing does not exist"):
        inspector.znode("/missing", [])
    with pytest.raises(ValueError, match="malformed cursor"):
        inspector.children("/", [], limit=1, cursor="bogus")
    with pytest.raises(ValueError, match="requests_per_second is 0"):
        inspector.throttle(1, requests_per_second=0, duration_ms=1000)
    assert inspector.throttles() == []
