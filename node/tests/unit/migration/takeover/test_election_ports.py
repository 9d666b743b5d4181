"""Tests that a takeover on hosts verifies each stop by itself."""

import asyncio
import socket
from collections.abc import Iterator

import pytest
from tests.unit.migration.fake_server import FakeServer, publish_settings
from tests.unit.migration.takeover.test_mirror import with_a_lock
from tests.unit.migration.takeover.test_phases import QuietLink, serving_ensemble

from harness.cluster.ports import free_port
from raftkeeper.client.errors import ClientError
from raftkeeper.client.session import Server
from raftkeeper.migration.config.members import Member
from raftkeeper.migration.supervision.preflight import Preflight
from raftkeeper.migration.takeover import election_ports
from raftkeeper.migration.takeover.control import ShellControl
from raftkeeper.migration.takeover.election_ports import ElectionPorts
from raftkeeper.migration.takeover.phases import Takeover
from raftkeeper.migration.takeover.source_ensemble import ZooKeeperEnsemble


@pytest.fixture
def listener() -> Iterator[socket.socket]:
    """The election port of a stalled server, which accepts nothing itself."""
    with socket.create_server(("127.0.0.1", free_port())) as sock:
        yield sock


async def checked(listener: socket.socket) -> ZooKeeperEnsemble:
    """Return an ensemble whose stop command does nothing, after its preflight."""
    members = [Member(1, "localhost", 2888, election_port=listener.getsockname()[1])]
    ports = ElectionPorts()
    assert await ports.check_open(members) == []
    return ZooKeeperEnsemble(Server(""), members, ShellControl("true", ""), election_ports=ports)


async def test_stop_fails_until_the_election_port_is_closed(
    listener: socket.socket, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(election_ports, "EXIT_DELAYS_S", (0,))
    source = await checked(listener)
    with pytest.raises(ClientError, match=r"server\.1 .* was still running"):
        await source.stop(source.members)
    listener.close()
    await source.stop(source.members)


async def test_killed_server_may_take_a_moment_to_exit(listener: socket.socket) -> None:
    source = await checked(listener)
    asyncio.get_running_loop().call_later(0.1, listener.close)
    await source.stop(source.members)


async def test_port_that_does_not_answer_is_not_taken_for_closed(
    listener: socket.socket, monkeypatch: pytest.MonkeyPatch
) -> None:
    source = await checked(listener)
    listener.listen(
        0
    )  # The preflight's connection has filled the queue, so the kernel drops others.
    monkeypatch.setattr(election_ports, "PROBE_S", 0.1)
    with pytest.raises(ClientError, match="is not known to be stopped"):
        await source.stop(source.members)


async def test_preflight_objects_to_a_port_that_refuses_while_its_server_runs(
    source: FakeServer, target: FakeServer
) -> None:
    publish_settings(target)
    link = QuietLink(with_a_lock().shadow, "")
    ensemble = serving_ensemble(source, link, election_ports=ElectionPorts())
    with pytest.raises(ClientError, match=r"failed on \[stop\].*server\.3"):
        await Takeover(ensemble, Preflight(target.server, print), print).check(resume=False)
