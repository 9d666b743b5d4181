"""Tests that a converted session survives wherever it would survive a restart of ZooKeeper."""

from pathlib import Path

import pytest
from tests.unit.migration.conversion.test_zookeeper_source import load
from tests.unit.migration.conversion.zookeeper_files import (
    Server,
    log,
    snapshot,
    zookeeper_password,
)

from raftkeeper._engine import Engine
from raftkeeper.backup.local_engine import empty_engine, engine_from
from raftkeeper.protocol import wire
from raftkeeper.server.state.recovered_state import load_state

EPOCH = 1 << 32
LAST_ZXID = EPOCH + 2


def session_of(server_id: int) -> int:
    return int.from_bytes(bytes([server_id]) + bytes.fromhex("019b5a3c7e0001"), signed=True)


SESSION = session_of(1)


def convert(directory: Path, session: int = SESSION, epoch: int = 1) -> Engine:
    server = Server(zxid=EPOCH)
    (directory / "snapshot.0").write_bytes(snapshot(server.tree.items(), {}, server.acls))
    server.begin()
    server.open_session(session)
    server.begin()
    server.record(*server.create("/lock", b"", owner=session), session)
    (directory / "log.100000001").write_bytes(log(server.transactions))
    (directory / "currentEpoch").write_text(str(epoch))
    return engine_from(load(directory).state)


def restart(engine: Engine) -> Engine:
    restarted = empty_engine()
    engine.snapshot_begin()
    load_state(restarted, iter(lambda: engine.snapshot_next(1000), b""))
    return restarted


def resume(engine: Engine, zxid: int, session: int = SESSION, missed: bytes = b"") -> bool:
    """Return whether a client keeps its session and its password. `missed` is an entry that the member lags behind."""
    password = zookeeper_password(session)
    frame = wire.connect_frame(30_000, session, password, zxid)
    response = engine.feed(engine.connect("client", 0), frame, 0)
    if missed:
        assert engine.apply(engine.applied_index + 1, missed, 0)
    if (barrier := engine.take_barrier()) is not None:
        engine.complete_barrier(barrier, engine.applied_index)
    if entry := engine.take_entry(0):
        assert engine.apply(engine.applied_index + 1, entry, 0)
    response += b"".join(part for _, part in engine.take_replies())
    granted = wire.parse_connect_response(response[4:])
    assert granted.timeout_ms == 0 or (granted.session, granted.password) == (session, password)
    return granted.timeout_ms > 0


@pytest.mark.parametrize(
    ("epoch", "seen", "is_kept"),
    [
        (1, LAST_ZXID, True),
        (1, LAST_ZXID + 1, False),
        (1, 2 * EPOCH, False),
        (2, 2 * EPOCH, True),
        (5, 3 * EPOCH, True),
        (2, 2 * EPOCH + 1, False),
        (1 << 30, EPOCH << 30, True),
    ],
)
def test_session_expires_only_if_its_client_may_have_seen_a_lost_write(
    tmp_path: Path, epoch: int, seen: int, *, is_kept: bool
) -> None:
    assert resume(convert(tmp_path, epoch=epoch), seen) == is_kept


@pytest.mark.parametrize("server_id", [0, 1, 127, 128, 201, 255])
def test_session_keeps_its_password_through_reconnects_and_restarts(
    tmp_path: Path, server_id: int
) -> None:
    """The client may not have received the first response, and presents the password to ZooKeeper after a rollback."""
    session = session_of(server_id)
    engine = convert(tmp_path, session)
    assert resume(engine, LAST_ZXID, session)
    assert resume(engine, LAST_ZXID, session)
    assert resume(restart(engine), engine.last_zxid, session)


def test_session_moves_to_a_member_that_has_not_applied_its_first_reconnect(tmp_path: Path) -> None:
    first = convert(tmp_path)
    lagging = restart(first)
    frame = wire.connect_frame(30_000, SESSION, zookeeper_password(SESSION), LAST_ZXID)
    first.feed(first.connect("client", 0), frame, 0)
    assert resume(lagging, first.last_zxid, missed=first.take_entry(0) or b"")


def test_zookeeper_password_is_invalid_after_a_restore(tmp_path: Path) -> None:
    engine = convert(tmp_path)
    assert resume(engine, LAST_ZXID)
    restored = restart(engine)
    restored.fork_cluster(cluster_id=bytes(16), secret=bytes(32), now_ms=0)
    assert not resume(restored, LAST_ZXID)


def test_zookeeper_password_does_not_resume_a_session_that_was_opened_here(tmp_path: Path) -> None:
    engine = convert(tmp_path)
    engine.feed(engine.connect("client", 0), wire.connect_frame(30_000), 0)
    assert engine.apply(engine.applied_index + 1, engine.take_entry(0) or b"", 0)
    ((_, response),) = engine.take_replies()
    assert not resume(engine, 0, wire.parse_connect_response(response[4:]).session)
