"""Fixtures that provide in-process source and target servers for migration tests."""

from collections.abc import AsyncIterator

import pytest
from tests.unit.migration.fake_server import FakeServer, bootstrapped_engine, create


@pytest.fixture
async def source() -> AsyncIterator[FakeServer]:
    """A migration source server that contains the znode /a."""
    async with FakeServer(bootstrapped_engine()).serving() as server:
        create(server.client, "/a", b"1")
        yield server


@pytest.fixture
async def target() -> AsyncIterator[FakeServer]:
    """An empty migration target server."""
    async with FakeServer(bootstrapped_engine()).serving() as server:
        server.watches = lambda: True
        yield server
