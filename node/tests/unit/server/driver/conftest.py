"""Members for the tests of the disk check."""

import asyncio
from collections.abc import AsyncIterator
from pathlib import Path

import pytest
from structlog.testing import capture_logs
from tests.unit.server.driver.sole_voter import (
    LAST_INDEX,
    SNAPSHOT_INDEXES,
    InlineThreads,
    Member,
)

from harness.faulty_files import FaultyFiles
from harness.polling import TIMEOUT_S


@pytest.fixture
async def new_member(tmp_path: Path) -> AsyncIterator[Member]:
    """Return a member without a snapshot. Only its commit marker is a real file."""
    asyncio.get_running_loop().set_default_executor(InlineThreads())
    member = Member(tmp_path, FaultyFiles())
    member.bootstrap()
    with capture_logs() as lines:
        yield member
        await member.snapshotter.close()
    # A check only logs its errors, and a test that expects no deletion would pass.
    assert [line for line in lines if line["event"].startswith("retention.")] == []


@pytest.fixture
async def member(new_member: Member) -> Member:
    """Return a member that has taken three snapshots, and has deleted nothing."""
    for index in SNAPSHOT_INDEXES:
        new_member.append_until(index)
        assert await asyncio.wait_for(new_member.snapshotter.take(), TIMEOUT_S)
    new_member.append_until(LAST_INDEX)
    return new_member
