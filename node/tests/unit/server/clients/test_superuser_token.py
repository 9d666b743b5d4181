"""Tests of when the superuser token expires and which servers a local tool may send it to."""

import asyncio
from contextlib import closing
from pathlib import Path

import pytest
from tests.unit.migration.fake_server import bootstrapped_engine

from harness.polling import async_wait_until, wait_until
from raftkeeper._engine import Engine
from raftkeeper.backup.local_engine import EngineClient
from raftkeeper.protocol import wire
from raftkeeper.server.clients import superuser_token
from raftkeeper.server.clients.superuser_token import SuperuserToken, read_token
from raftkeeper.storage.layout import SUPERUSER_TOKEN

LISTENER = ("127.0.0.1", 2181)


def is_accepted(engine: Engine, token: bytes) -> bool:
    return EngineClient(engine).call(wire.auth_request("token", token)).error == wire.OK


@pytest.mark.parametrize("is_writable", [True, False])
def test_disclosed_token_is_rotated_even_if_its_file_is_unwritable(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, is_writable: bool
) -> None:
    monkeypatch.setattr(superuser_token, "DISCLOSED_LIFETIME_S", 0.0)
    engine, data_dir = bootstrapped_engine(), tmp_path if is_writable else tmp_path / "missing"

    async def scenario() -> None:
        token = SuperuserToken(engine, data_dir, [LISTENER])
        old = token.disclose()
        assert is_accepted(engine, old)
        await async_wait_until(lambda: token.disclose() != old)
        new = token.disclose()
        token.close()
        assert (is_accepted(engine, old), is_accepted(engine, new)) == (False, True)
        assert read_token(data_dir / SUPERUSER_TOKEN, LISTENER) == (new if is_writable else None)

    asyncio.run(scenario())


def test_token_is_written_once_the_disk_allows_it(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(superuser_token, "SAVE_RETRY_S", 0.01)
    engine, data_dir = bootstrapped_engine(), tmp_path / "unwritable"
    with closing(SuperuserToken(engine, data_dir, [LISTENER])):
        data_dir.mkdir()
        token = wait_until(lambda: read_token(data_dir / SUPERUSER_TOKEN, LISTENER))
    assert is_accepted(engine, token)


@pytest.mark.parametrize(
    ("bound", "server", "is_same_node"),
    [
        ("127.0.0.1", ("127.0.0.1", 2181), True),
        ("127.0.0.1", ("127.0.0.1", 2182), False),
        ("127.0.0.1", ("127.0.0.2", 2181), False),
        ("127.0.0.1", ("::1", 2181), False),
        ("0.0.0.0", ("192.0.2.1", 2181), True),
        ("0.0.0.0", ("::1", 2181), False),
        ("::", ("127.0.0.1", 2181), True),
        ("::", ("::1", 2181), True),
    ],
)
def test_token_is_returned_only_for_an_address_that_the_node_listens_on(
    tmp_path: Path, bound: str, server: tuple[str, int], is_same_node: bool
) -> None:
    SuperuserToken(bootstrapped_engine(), tmp_path, [(bound, 2181)])
    assert (read_token(tmp_path / SUPERUSER_TOKEN, server) is not None) == is_same_node
