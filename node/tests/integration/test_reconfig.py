"""Tests for ZooKeeper's reconfig operation and /zookeeper/config, using kazoo against a real ensemble."""

from collections.abc import Iterator
from pathlib import Path

import pytest
from kazoo.client import KazooClient
from kazoo.exceptions import (
    BadArgumentsError,
    BadVersionError,
    NewConfigNoQuorumError,
    NoAuthError,
    ReconfigInProcessError,
)

from harness.cluster.admin import AdminEnsemble
from harness.kazoo_client import kazoo_client
from harness.polling import wait_until
from raftkeeper.server.ensemble.zookeeper_config import ELECTION_PORT_STEP

pytestmark = pytest.mark.slow

ADMIN = "super:test"
DIGEST = "super:D/InIHSb7yEEbrWz8b9l71RjZJU="
CONFIG = "/zookeeper/config"


@pytest.fixture
def ensemble(tmp_path: Path) -> Iterator[AdminEnsemble]:
    settings = {"features_reconfig": "true", "auth_super_digest": DIGEST}
    with AdminEnsemble(tmp_path, **settings) as running:
        yield running


@pytest.fixture(params=["leader", "follower"])
def client(ensemble: AdminEnsemble, request: pytest.FixtureRequest) -> Iterator[KazooClient]:
    """Yield a superuser session on the leader, or on a follower that forwards to it."""
    leader = ensemble.leader()
    at = leader if request.param == "leader" else next(n for n in (1, 2, 3) if n != leader)
    with kazoo_client(ensemble.hosts(at), timeout=10) as client:
        client.add_auth("digest", ADMIN)
        yield client


def lines(data: bytes) -> dict[str, str]:
    return dict(line.split("=", 1) for line in data.decode().splitlines())


def test_config_znode_is_the_same_on_every_member(ensemble: AdminEnsemble) -> None:
    texts = set()
    for number in (1, 2, 3):
        with kazoo_client(ensemble.hosts(number), timeout=10) as client:
            texts.add(client.get(CONFIG)[0])
    assert len(texts) == 1
    config = lines(texts.pop())
    port = ensemble.peer_ports[2]
    two_ports = f"127.0.0.1:{port}:{port + ELECTION_PORT_STEP}"
    assert config["server.2"] == f"{two_ports}:participant"
    assert int(config["version"], 16) == ensemble.client().members()["config_index"]


def test_reconfig_adds_and_removes_members(ensemble: AdminEnsemble, client: KazooClient) -> None:
    seen: list[str] = []
    client.get(CONFIG, watch=lambda event: seen.append(event.type))
    address = ensemble.start_waiting(4)
    port = address.rpartition(":")[2]
    joining = f"server.4=127.0.0.1:{port}:{port}:observer;2181"
    data, _ = client.reconfig(joining, None, None)
    clients = "127.0.0.1:2181"
    assert lines(data)["server.4"].endswith(f":observer;{clients}")
    wait_until(lambda: seen == ["CHANGED"], "the watch fires")
    wait_until(lambda: ensemble.caught_up(4), "the learner has caught up")
    mine = client._connection._socket.getpeername()[1]
    leaving = next(
        number
        for number in (1, 2, 3)
        if number != ensemble.leader() and ensemble.nodes[number].port != mine
    )
    participant = joining.replace("observer", "participant")
    data, _ = client.reconfig(participant, str(leaving), None, from_config=-1)
    config = lines(data)
    assert f"server.{leaving}" not in config
    assert config["server.4"].endswith(f":participant;{clients}")
    roles = {row["id"]: row["role"] for row in ensemble.client().members()["members"]}
    assert roles[4] == "voter"
    assert leaving not in roles
    assert client.get(CONFIG)[0] == data


def test_non_incremental_reconfig_replaces_the_membership(
    ensemble: AdminEnsemble, client: KazooClient
) -> None:
    client.create("/kept", b"x")
    mine = client._connection._socket.getpeername()[1]
    leader = ensemble.leader()
    staying, demoted, _ = sorted(
        (1, 2, 3), key=lambda number: (ensemble.nodes[number].port != mine, number != leader)
    )
    old = lines(client.get(CONFIG)[0])
    members = [f"server.{staying}={old[f'server.{staying}']}"]
    observer = old[f"server.{demoted}"].replace("participant", "observer")
    members.append(f"server.{demoted}={observer}")
    for number in (4, 5):
        port = ensemble.start_waiting(number).rpartition(":")[2]
        members.append(f"server.{number}=127.0.0.1:{port}:{port}:participant;2181")
    data = b""

    def replaced() -> bool:
        """Attempt the reconfig and return whether it succeeded. It fails until the new members have caught up."""
        nonlocal data
        try:
            data, _ = client.reconfig(None, None, "\n".join(members))
        except NewConfigNoQuorumError, ReconfigInProcessError:
            return False
        return True

    wait_until(replaced, "the new members have caught up")
    new = {f"server.{number}" for number in (staying, demoted, 4, 5)}
    assert lines(data).keys() == {*new, "version"}
    assert client.get(CONFIG)[0] == data
    rows = ensemble.client(staying, 4, 5).members()["members"]
    assert {row["id"] for row in rows if row["role"] != "learner"} == {staying, 4, 5}
    with kazoo_client(ensemble.hosts(4), timeout=10) as joined:
        assert joined.get("/kept")[0] == b"x"


def test_reconfig_rejects_a_wrong_version_and_invalid_arguments(
    ensemble: AdminEnsemble, client: KazooClient
) -> None:
    version = int(lines(client.get(CONFIG)[0])["version"], 16)
    with pytest.raises(BadVersionError):
        client.reconfig(None, "3", None, from_config=version + 1)
    with pytest.raises(BadArgumentsError):
        client.reconfig("server.9=h:1:1", None, None)
    with pytest.raises(BadArgumentsError):
        client.reconfig(None, None, "server.1=h:1:1:observer")
    with pytest.raises(BadVersionError):
        client.reconfig(None, None, "server.1=h:1:1", from_config=version + 1)
    assert client.exists("/") is not None
    assert len(ensemble.client().members()["members"]) == 3


def test_reconfig_requires_write_access_to_the_config(ensemble: AdminEnsemble) -> None:
    with (
        kazoo_client(ensemble.hosts(ensemble.leader()), timeout=10) as client,
        pytest.raises(NoAuthError),
    ):
        client.reconfig(None, "3", None)
