"""Tests for replaying the logs of RaftKeeper 2.x (C++)."""

import struct
from collections.abc import Sequence

import pytest

from raftkeeper.migration.conversion.content import ConversionError
from raftkeeper.migration.conversion.raftkeeper_cpp_replay import PlainZnode, Replay
from raftkeeper.migration.conversion.records import (
    AclList,
    AuthIdentity,
    LogRequest,
    Record,
    Session,
    SnapshotHeader,
    Znode,
)
from raftkeeper.protocol.wire import AclEntry

USER = AuthIdentity("digest", "user:smGaoVKd/cQkjm7b88GyorAUz20=")
"""The digest of user:pass, as ZooKeeper computes it."""


class RecordingState:
    """A fake of the state being imported, which records every call."""

    def __init__(self) -> None:
        self.zxid = 0
        self.znodes: list[PlainZnode] = []
        self.acls: list[bytes] = []
        self.sessions: dict[int, int] = {}
        self.requests: list[tuple[int, int, Sequence[tuple[str, str]], int, int]] = []

    def put_acl(self, encoded: bytes) -> int:
        self.acls.append(encoded)
        return 10 + len(self.acls)

    def put_znodes(self, znodes: Sequence[PlainZnode]) -> None:
        self.znodes += znodes

    def put_session(self, session: int, timeout_ms: int) -> None:
        self.sessions[session] = timeout_ms

    def request(  # noqa: PLR0917  matches the engine's signature
        self,
        session: int,
        op: int,
        body: bytes,
        auth: Sequence[tuple[str, str]],
        zxid: int,
        time_ms: int,
    ) -> int:
        self.requests.append((session, op, auth, zxid, time_ms))
        return 0


def text(value: bytes) -> bytes:
    return struct.pack(">i", len(value)) + value


def request(op: int, body: bytes = b"", session: int = 5) -> LogRequest:
    return LogRequest(1, 1, 9_000, session, 3, op, body)


def replayed(*requests: LogRequest, records: Sequence[Record] = ()) -> RecordingState:
    """Replay `requests` on top of a snapshot that has zxid 100 and one session, with ID 5."""
    state = RecordingState()
    replay = Replay(state)
    replay.apply_snapshot([SnapshotHeader(7, 1, 100, 6), Session(5, 1000, ()), *records])
    replay.apply_log(requests)
    return state


def zxids(*requests: LogRequest) -> list[int]:
    return [zxid for _, _, _, zxid, _ in replayed(*requests).requests]


DELETE = text(b"/a") + struct.pack(">i", -1)


def test_server_metadata_znodes_are_skipped() -> None:
    acl = AclList(1, (AclEntry(31, *USER),))
    nodes = [
        Znode(
            path,
            b"" if path == "/keeper" else b"x",
            1,
            int(path in {"/", "/keepers"}),
            2,
            3,
            4,
            5,
            6,
            7,
            8,
            0,
            9,
        )
        for path in ("/", "/keeper", "/keeper/api_version", "/zookeeper/config", "/keepers")
    ]
    state = replayed(records=[acl, *nodes])
    stat = (1, 2, 3, 4, 5, 6, 9, 8, 0, 11)
    assert state.znodes == [("/", b"x", stat), ("/keepers", b"x", stat)]
    assert state.acls == [struct.pack(">ii", 1, 31) + text(b"digest") + text(USER.name.encode())]
    assert (state.zxid, state.sessions) == (100, {5: 1000})


def test_znode_with_unknown_acl_is_rejected() -> None:
    with pytest.raises(ConversionError, match="/a refers to ACL 2, which is not in the snapshot"):
        replayed(records=[Znode("/a", b"", 2, 1, 1, 1, 1, 1, 0, 0, 0, 0, 0)])


def test_replay_assigns_zxids_like_the_old_server() -> None:
    """In RaftKeeper 2.x, a new session consumes a zxid. A getData or an unknown session's request does not."""
    new_session = struct.pack(">qii", 1, 4000, 1)
    found = zxids(
        request(2, DELETE),
        request(4),
        request(2, DELETE, session=77),
        request(997, new_session),
        request(998),
        request(2, DELETE, session=6),
        request(-11, session=6),
        request(2, DELETE, session=6),
    )
    assert found == [101, 104, 105]


def test_new_session_ids_continue_from_the_counter_in_the_snapshot() -> None:
    body = struct.pack(">qii", 1, 4000, 1)
    state = replayed(request(997, body), request(-10, body))
    assert state.sessions == {5: 1000, 6: 4000, 7: 4000}


def test_logged_auth_request_applies_to_later_requests_of_the_session() -> None:
    credentials = struct.pack(">i", 0) + text(b"digest") + text(b"user:pass")
    state = replayed(request(100, credentials), request(2, DELETE))
    assert state.requests == [(5, 2, (USER,), 101, 9_000)]


def test_unsupported_operations_are_rejected_even_inside_multi() -> None:
    create = text(b"/a") + text(b"data") + struct.pack(">ii", 1, 31)
    create += text(b"world") + text(b"anyone") + struct.pack(">i", 0)
    end = struct.pack(">i?i", -1, True, -1)
    known = struct.pack(">i?i", 1, False, -1) + create + struct.pack(">i?i", 2, False, -1) + DELETE
    ttl = struct.pack(">i?i", 21, False, -1) + create + struct.pack(">q", 60_000)
    assert zxids(request(14, known + ttl + end)) == [101]
    recursive = struct.pack(">i?i", 503, False, -1) + DELETE
    for op, unknown in ((599, request(599, DELETE)), (503, request(14, known + recursive + end))):
        with pytest.raises(ConversionError, match=f"unsupported operation {op}"):
            replayed(unknown)


def test_operations_of_clickhouse_clients_are_replayed() -> None:
    create = text(b"/a") + text(b"data") + struct.pack(">ii", 1, 31)
    create += text(b"world") + text(b"anyone") + struct.pack(">i", 0)
    parts = ((501, DELETE), (502, create), (505, DELETE))
    multi = b"".join(struct.pack(">i?i", op, False, -1) + body for op, body in parts)
    end = struct.pack(">i?i", -1, True, -1)
    assert zxids(*(request(op, body) for op, body in parts)) == [102, 103]
    assert zxids(request(503, DELETE), request(14, multi + end)) == [101, 102]
