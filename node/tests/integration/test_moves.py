"""Real members that change their peer addresses, and copies of their data directories.

See docs/design/membership.md#moves-and-copies.
"""

import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.integration.test_lost_volume import replace_member, wipe

from harness.cluster import Node
from harness.cluster.admin import AdminEnsemble
from harness.cluster.certificates import CertificateAuthority
from harness.cluster.ports import HOST, free_port
from harness.kazoo_client import kazoo_client
from harness.polling import wait_until
from raftkeeper.client.admin import AdminError
from raftkeeper.protocol import admin_routes as routes
from raftkeeper.protocol.admin_models import ensemble as models

pytestmark = pytest.mark.slow

VOTERS, OBSERVER = (1, 2, 3), 4


@pytest.fixture
def ensemble(tmp_path: Path) -> Iterator[AdminEnsemble]:
    authority = CertificateAuthority(tmp_path)
    certificate = authority.issue("node", tmp_path / "peer.pem")
    with AdminEnsemble(
        tmp_path, peer_tls_certificate=certificate, peer_tls_ca=authority.file
    ) as ensemble:
        yield ensemble


def move(ensemble: AdminEnsemble, ports: dict[int, int], host: str = HOST) -> None:
    """Restart members with new peer addresses, and wait until the ensemble has recorded them."""
    nodes = ensemble.nodes
    for number, port in ports.items():
        nodes[number].kill()
        nodes[number].settings |= {"peer_port": port, "peer_address": f"{host}:{port}"}
    listed = ",".join(f"{n}={host}:{nodes[n].settings['peer_port']}" for n in VOTERS)
    for number in ports:
        nodes[number].settings |= {"ensemble_members": listed, "ensemble_join": "false"}
        nodes[number].launch()

    def is_recorded() -> bool:
        rows = ensemble.client().members()["members"]
        recorded = {row["id"]: row["address"] for row in rows if row["active"]}
        return all(recorded.get(number) == f"{host}:{port}" for number, port in ports.items())

    wait_until(is_recorded, "the new addresses are recorded", retry_on=(AdminError,))
    wait_until(lambda: all(node.is_ready() for node in nodes.values()), "all members serve")


def test_sessions_survive_moves(ensemble: AdminEnsemble) -> None:
    request = models.AddMember(address=ensemble.start_waiting(OBSERVER))
    ensemble.client(*VOTERS).change(routes.ADD_MEMBER, request, None)
    wait_until(ensemble.nodes[OBSERVER].is_ready, "the observer serves")
    with kazoo_client(ensemble.hosts(*VOTERS), timeout=40) as client:
        client.create("/lock", ephemeral=True)
        move(ensemble, {ensemble.leader(): free_port()})
        ports = {number: free_port() for number in ensemble.nodes}
        move(ensemble, ports)
        del ports[OBSERVER]
        move(ensemble, ports, "localhost")  # the old names still work
        wait_until(lambda: client.connected, "the client reconnects")
        assert client.exists("/lock").ephemeralOwner == client.client_id[0]
        assert b";" not in client.get("/zookeeper/config")[0], "no client address is configured"


@pytest.mark.parametrize("announces_own_address", [True, False])
def test_copy_does_not_displace_its_original(
    ensemble: AdminEnsemble, tmp_path: Path, announces_own_address: bool
) -> None:
    original, port = ensemble.nodes[3], free_port()
    shared = {k: v for k, v in original.settings.items() if k.startswith(("peer_", "ensemble_"))}
    copy = Node(tmp_path / "copy", **shared | {"peer_port": port})
    if announces_own_address:
        copy.settings["peer_address"] = f"{HOST}:{port}"
    original.kill()
    shutil.copytree(original.directory / "data", copy.directory / "data", dirs_exist_ok=True)
    original.start()
    wait_until(lambda: not ensemble.status(3)["peer_errors"], "it is linked")
    try:
        copy.launch()
        wait_until(lambda: copy.events("peer.copy_detected"), "the copy finds its original")
        assert not copy.events("peer.connected")
        assert "has a copy of the data of member 3" in copy.readiness()[1]["reason"]
    finally:
        copy.kill()


def test_copy_in_the_place_of_a_peer_is_refused_with_a_remedy(ensemble: AdminEnsemble) -> None:
    leader = ensemble.nodes[ensemble.leader()]
    broken, healthy = (number for number in VOTERS if ensemble.nodes[number] is not leader)
    for number in (broken, healthy):
        ensemble.nodes[number].kill()
    data = {number: node.directory / "data" for number, node in ensemble.nodes.items()}
    shutil.rmtree(data[broken])
    shutil.copytree(data[healthy], data[broken])
    ensemble.nodes[broken].launch()

    def reasons() -> str:
        return " ".join(event["reason"] for event in leader.events("peer.address_mismatch"))

    wait_until(lambda: f"member {broken} is recorded at" in reasons(), "the copy is refused")
    ensemble.nodes[healthy].start()
    del ensemble.nodes[broken].settings["ensemble_member"]
    replace_member(ensemble, broken, broken, wipe(ensemble, broken))
    wait_until(lambda: all(node.is_ready() for node in ensemble.members), "all members serve")


def test_ensemble_forms_only_after_the_address_of_its_founder_is_corrected(tmp_path: Path) -> None:
    ensemble = AdminEnsemble(tmp_path)
    founder = ensemble.nodes[1]
    founder.settings["peer_address"] = f"{HOST}:1"
    try:
        ensemble.launch()
        wait_until(lambda: founder.events("peer.rejected_by_peer"), "the founder is refused")
        assert not any(node.events("ensemble.joined") for node in ensemble.members)
        move(ensemble, {1: ensemble.peer_ports[1]})
    finally:
        for node in ensemble.members:
            node.close()


def test_sole_voter_without_a_list_records_its_moves(tmp_path: Path) -> None:
    secret = tmp_path / "secret"
    secret.write_text("s" * 40)
    with AdminEnsemble(tmp_path, size=1) as ensemble:
        voter = ensemble.nodes[1]
        voter.settings["peer_secret_file"] = secret

        def move_voter() -> None:
            voter.kill()
            port = free_port()
            address = f"{HOST}:{port}"
            voter.settings |= {"ensemble_join": "true", "peer_port": port, "peer_address": address}
            voter.start()
            wait_until(
                lambda: ensemble.client(1).members()["members"][0]["address"] == address,
                "the new address is recorded",
                retry_on=(AdminError,),
            )

        for setting in ("ensemble_members", "ensemble_member", "ensemble_bootstrap"):
            voter.settings.pop(setting, None)
        move_voter()
        request = models.AddMember(address=ensemble.start_waiting(2))
        ensemble.client(1).change(routes.ADD_MEMBER, request, None)
        wait_until(ensemble.nodes[2].is_ready, "the observer serves")
        move_voter()
        ensemble.nodes[2].kill()
        ensemble.nodes[2].launch()
        wait_until(ensemble.nodes[2].is_ready, "the observer serves again")
