"""Tests for client throttling over real sockets.

The server stops reading from a throttled client's socket, so it does not see that client's pings either.
"""

from pathlib import Path

import pytest
from tests.integration.admin_caller import Caller

from harness.cluster.admin import AdminEnsemble
from harness.raw_client import RawClient
from raftkeeper.client import admin_routes as routes
from raftkeeper.client import wire
from raftkeeper.client.wire import format_hex

SESSION_TIMEOUT_MS = 6_000
REQUESTS_PER_SECOND = 10
BACKLOG_S = 10
"""How long the throttled requests take to get through. This is deliberately longer than the session timeout."""


@pytest.mark.slow
def test_throttled_session_on_a_follower_does_not_expire(tmp_path: Path) -> None:
    with AdminEnsemble(tmp_path) as ensemble:
        follower = ensemble.nodes[ensemble.leader() % 3 + 1]
        admin = Caller(follower)
        with RawClient(follower.port, timeout_s=60.0) as client:
            session = format_hex(client.handshake(SESSION_TIMEOUT_MS).session)
            admin(routes.SET_THROTTLE, target=session, requests_per_second=REQUESTS_PER_SECOND)
            xids = [
                client.send(wire.CREATE, wire.create_body(f"/{number}", b"", wire.EPHEMERAL))
                for number in range(REQUESTS_PER_SECOND * BACKLOG_S)
            ]
            responses = [client.read_response() for _ in xids]
            assert [(response.xid, response.error) for response in responses] == [
                (xid, wire.OK) for xid in xids
            ]
            assert admin(routes.SESSION, id=session).session.ephemerals == len(xids)
