"""Claims about a migration whose requests are refused: it never takes that for a result."""

import pytest
from tests.unit.migrate.old_server import OldServer

from raftkeeper.migrate import wire
from raftkeeper.migrate.migration import Migration, Plan
from raftkeeper.migrate.session import MigrationError, Reply


def refuse(server: OldServer, beginning: bytes, error: int) -> None:
    """Every request that begins so."""
    server.call = lambda request: (
        Reply(error, b"") if request.startswith(beginning) else server.client.call(request)
    )


async def test_a_full_disk_ends_it_before_writers_are_stopped(
    source: OldServer, target: OldServer
) -> None:
    """With the way on, which leads to the same tree."""
    refuse(target, wire.request(wire.CREATE, b""), -1)
    plan = Plan(source.server, target.server, is_resumed=True, cuts_over=True)
    with pytest.raises(MigrationError, match=r"/a cannot be written.*full disk.*--resume goes on"):
        await Migration(plan, print).run()
    target.call = target.client.call
    assert (await Migration(plan, print).run()).is_done
