"""Tests that all clients of a member keep their sessions when the member fails or shuts down."""

import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest

from harness.cluster import Ensemble, Node
from harness.cluster.ports import HOST
from harness.fleet import Fleet, FleetPlan
from harness.polling import wait_until
from harness.raw_client import RawClient
from raftkeeper.protocol import wire

CLIENTS = 400
LOGIN = "ann:secret"

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="needs many loopback addresses")


@contextmanager
def start_fleet(*servers: Node, first: int = 0, is_secure: bool = False) -> Iterator[Fleet]:
    """Open `CLIENTS` sessions, each with an ephemeral znode below /fleet. Secure clients use TLS and SASL."""
    with RawClient(servers[first].port) as client:
        client.handshake().create("/fleet")
    plan = FleetPlan(
        servers=",".join(f"{HOST}:{one.tls_port if is_secure else one.port}" for one in servers),
        tls_ca=str(servers[0].authority.file) if is_secure else "",
        first_server=first,
        # Derive the source address from the server's port, so that concurrent tests use different addresses and do
        # not compete for local ports.
        source=f"127.2.{servers[0].port % 256}.1",
        clients=CLIENTS,
        session_timeout_s=40,
        parent="/fleet",
        watches=2,
        seed=1,
    )
    with Fleet(plan, login=LOGIN if is_secure else "") as fleet:
        wait_until(lambda: fleet.status()["opened"] == CLIENTS)
        yield fleet


@pytest.mark.slow
@pytest.mark.parametrize(
    ("role", "fault", "is_secure"),
    [("leader", "kill", False), ("follower", "kill", True), ("leader", "stop", False)],
)
def test_clients_resume_their_sessions_on_the_remaining_members(
    tmp_path: Path, role: str, fault: str, *, is_secure: bool
) -> None:
    (users := tmp_path / "users").write_text(f"{LOGIN}\n")
    ensemble = Ensemble[Node](tmp_path, tls=is_secure, auth_sasl_users_file=users)
    with ensemble, ExitStack() as stack:
        index = (ensemble.leader() - (role == "leader")) % 3
        fleet = stack.enter_context(
            start_fleet(*ensemble.members, first=index, is_secure=is_secure)
        )
        # Count the clients on the member that is about to fail. Every client tries that member first, but a client
        # whose attempt failed has connected to another one.
        moving = CLIENTS - fleet.status()["failed_attempts"]
        assert moving > 0
        getattr(ensemble.members[index], fault)()
        wait_until(lambda: sum(fleet.status()["outages"].values()) >= moving)
        wait_until(lambda: fleet.status()["connected"] == CLIENTS)
        with RawClient(ensemble.members[index - 1].port) as client:
            assert wire.parse_stat(client.handshake().exists("/fleet").body).children == CLIENTS


@pytest.mark.slow
def test_fleet_reports_sessions_that_the_server_does_not_know(tmp_path: Path) -> None:
    with Node(tmp_path / "first") as first, start_fleet(first) as fleet:
        first.kill()
        with Node(tmp_path / "second", port=first.port):
            wait_until(lambda: fleet.status()["expired"] == CLIENTS)
            assert fleet.status()["connected"] == 0
