"""Both sides of a migration, as servers in this process."""

from collections.abc import AsyncIterator

import pytest
from tests.unit.migration.live.old_server import OldServer, begun, create


@pytest.fixture
async def source() -> AsyncIterator[OldServer]:
    """With one znode."""
    async with OldServer(begun()).serving() as server:
        create(server.client, "/a", b"1")
        yield server


@pytest.fixture
async def target() -> AsyncIterator[OldServer]:
    """An empty one."""
    async with OldServer(begun()).serving() as server:
        server.watches = lambda: True
        yield server
