"""Fixtures for an in-process source and target."""

from collections.abc import AsyncIterator

import pytest
from tests.unit.migration.live.fake_server import OldServer, begun, create


@pytest.fixture
async def source() -> AsyncIterator[OldServer]:
    """A source that contains the znode /a."""
    async with OldServer(begun()).serving() as server:
        create(server.client, "/a", b"1")
        yield server


@pytest.fixture
async def target() -> AsyncIterator[OldServer]:
    """An empty target."""
    async with OldServer(begun()).serving() as server:
        server.watches = lambda: True
        yield server
