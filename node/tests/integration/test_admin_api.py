"""Tests for the admin API of a real ensemble: membership changes, leadership transfers and idempotent retries."""

import hashlib
import json
import os
import subprocess
import sys
import uuid
from collections.abc import Iterator
from pathlib import Path

import pytest
from kazoo.client import KazooClient
from tests.integration.inspect_command import run_inspect

from harness.cluster import four_letter
from harness.cluster.admin import AdminEnsemble
from harness.cluster.node import TOKEN
from harness.cluster.ports import free_port
from harness.kazoo_client import kazoo_client
from harness.polling import TIMEOUT_S, wait_until
from raftkeeper.client.admin import AdminError
from raftkeeper.protocol import admin_routes as routes
from raftkeeper.protocol.admin_models import ensemble as models
from raftkeeper.server.basics.feature_level import FEATURE_LEVEL

pytestmark = pytest.mark.slow


@pytest.fixture
def ensemble(tmp_path: Path) -> Iterator[AdminEnsemble]:
    with AdminEnsemble(tmp_path) as running:
        yield running


@pytest.fixture
def client(ensemble: AdminEnsemble) -> Iterator[KazooClient]:
    with kazoo_client(ensemble.hosts(), timeout=10) as client:
        yield client


def test_member_list_includes_replication_progress(
    ensemble: AdminEnsemble, client: KazooClient
) -> None:
    client.create("/a", b"x")
    admin = ensemble.client()
    leader = ensemble.leader()
    wait_until(
        lambda: all(row["caught_up"] for row in admin.members()["members"]),
        "all members have caught up",
    )
    members = admin.members()
    assert members["leader_id"] == leader
    rows = {row["id"]: row for row in members["members"]}
    assert sorted(rows) == [1, 2, 3]
    for number, row in rows.items():
        assert row["role"] == ("leader" if number == leader else "voter")
        assert row["match_index"] >= 2
        if number != leader:
            assert row["last_contact_ms"] < 1000
            assert row["address"] == f"127.0.0.1:{ensemble.peer_ports[number]}"
    follower = next(number for number in rows if number != leader)
    with pytest.raises(AdminError) as caught:
        admin.ask(ensemble.endpoint(follower), "GET", "/v1/members?linearizable=1")
    assert (caught.value.code, caught.value.details["leader_id"]) == ("NOT_LEADER", leader)
    levels = ensemble.status(leader)
    assert levels["ensemble_feature_level"] == levels["feature_level"] == FEATURE_LEVEL


def test_learner_is_added_and_replaces_a_dead_voter(
    ensemble: AdminEnsemble, client: KazooClient
) -> None:
    client.create("/kept", b"before")
    admin = ensemble.client()
    address = ensemble.start_waiting(4)
    added = admin.change(routes.ADD_MEMBER, models.AddMember(address=address), None)
    assert (added["member_id"], added["changed"]) == (4, True)
    again = admin.change(routes.ADD_MEMBER, models.AddMember(address=address), None)
    assert again == {**added, "changed": False}
    wait_until(lambda: ensemble.caught_up(4), "the learner has caught up")
    wait_until(lambda: ensemble.mode(4) == "observer", "the new member is serving as a learner")

    dead = next(n for n in (1, 2, 3) if n != ensemble.leader())
    ensemble.nodes[dead].kill()
    wait_until(
        lambda: any(r["id"] == dead and not r["active"] for r in admin.members()["members"]),
        "the leader marks the dead member inactive",
    )
    replaced = admin.change(routes.REPLACE_MEMBER, models.ReplaceMember(old=dead, new=4), None)
    assert replaced["changed"]
    roles = {row["id"]: row["role"] for row in admin.members()["members"]}
    assert sorted(roles) == sorted({1, 2, 3, 4} - {dead})
    assert roles[4] == "voter"
    client.set("/kept", b"after")

    other = next(n for n in roles if roles[n] == "voter" and n != 4)
    assert admin.change(routes.REMOVE_MEMBER, models.ChangeMember(id=other), None)["changed"]
    assert not admin.change(routes.REMOVE_MEMBER, models.ChangeMember(id=other), None)["changed"]
    fourth = KazooClient(ensemble.hosts(4), timeout=10)
    fourth.start(TIMEOUT_S)
    fourth.sync("/kept")
    assert fourth.get("/kept")[0] == b"after"
    fourth.stop()
    fourth.close()
    assert admin.members()["next_id"] == 5


def test_membership_change_is_idempotent_across_leader_changes(ensemble: AdminEnsemble) -> None:
    admin = ensemble.client()
    leader = ensemble.leader()
    index = admin.members()["config_index"]
    address = ensemble.start_waiting(4)
    headers = {"If-Config-Index": str(index), "Op-Id": str(uuid.uuid4())}
    body = {"address": address}
    first = admin.ask(ensemble.endpoint(leader), "POST", "/v1/members", body, headers)
    same = admin.ask(ensemble.endpoint(leader), "POST", "/v1/members", body, headers)
    assert same == first
    moved = admin.transfer(0)
    assert moved["leader_id"] != leader
    new_leader = moved["leader_id"]
    wait_until(lambda: admin.find_leader().id == new_leader, "the new leader is found")
    other = admin.change(routes.ADD_MEMBER, models.AddMember(address=address), index)
    assert other == {**first, "changed": False}
    assert len(admin.members()["members"]) == 4


def test_leader_can_remove_itself(ensemble: AdminEnsemble, client: KazooClient) -> None:
    leader = ensemble.leader()
    response = ensemble.client().change(routes.REMOVE_MEMBER, models.ChangeMember(id=leader), None)
    assert response["changed"]
    rest = [number for number in (1, 2, 3) if number != leader]
    members = ensemble.client(*rest).members()
    assert members["leader_id"] in rest
    assert [row["id"] for row in members["members"]] == rest
    new = KazooClient(ensemble.hosts(*rest), timeout=10)
    new.start(TIMEOUT_S)
    new.create("/after-removal")
    new.stop()
    new.close()


def test_removed_members_report_removal_and_stop_serving(
    ensemble: AdminEnsemble, client: KazooClient
) -> None:
    admin = ensemble.client()
    leader = ensemble.leader()
    away, present = (number for number in (1, 2, 3) if number != leader)
    address = ensemble.start_waiting(4)
    admin.change(routes.ADD_MEMBER, models.AddMember(address=address), None)
    wait_until(lambda: ensemble.caught_up(4), "the learner has caught up")
    ensemble.nodes[away].kill()
    admin.change(routes.REPLACE_MEMBER, models.ReplaceMember(old=away, new=4), None)
    at_removed = KazooClient(ensemble.hosts(present), timeout=10)
    at_removed.start(TIMEOUT_S)
    admin.change(routes.REMOVE_MEMBER, models.ChangeMember(id=present), None)
    ensemble.nodes[away].launch()
    for removed in (present, away):
        node = ensemble.nodes[removed]
        wait_until(lambda node=node: node.events("ensemble.removed"), "the member logs its removal")  # type: ignore[misc]
        code, body = node.readiness()
        assert code == 503
        assert "was removed from the ensemble" in str(body)
    wait_until(lambda: not at_removed.connected, "its client is disconnected")
    at_removed.stop()
    at_removed.close()
    assert node.process.poll() is None
    client.create("/goes-on")


def test_member_removal_with_a_mismatched_config_index_is_rejected(ensemble: AdminEnsemble) -> None:
    admin = ensemble.client()
    before = admin.members()
    with pytest.raises(AdminError) as caught:
        admin.change(routes.REMOVE_MEMBER, models.ChangeMember(id=3), before["config_index"] + 1)
    assert caught.value.code == "CONFIG_INDEX_STALE"
    assert admin.members()["config_index"] == before["config_index"]


def test_leadership_can_be_transferred_by_api_or_four_letter_command(
    ensemble: AdminEnsemble, client: KazooClient
) -> None:
    admin = ensemble.client()
    target = next(number for number in (1, 2, 3) if number != ensemble.leader())
    # The transfer is rejected until the followers have connected to each other.
    moved = wait_until(lambda: admin.transfer(target), retry_on=(AdminError,))
    assert moved == {"operation": "transfer", "leader_id": target, "changed": True}
    client.create("/after-transfer")
    wait_until(lambda: ensemble.leader() == target, "the target is the leader")
    requester = next(number for number in (1, 2, 3) if number != target)

    def requested() -> bool:
        four_letter(ensemble.nodes[requester].port, "rqld")
        return ensemble.leader() == requester

    wait_until(requested, "rqld makes the member the leader")
    assert four_letter(ensemble.nodes[requester].port, "ydld") == "Sent yield leadership request.\n"

    def yielded() -> bool:
        # A leadership transfer is aborted if it takes longer than the election timeout. That can happen on a busy
        # machine, so keep retrying.
        four_letter(ensemble.nodes[requester].port, "ydld")
        return ensemble.leader() != requester

    wait_until(yielded, "ydld moves leadership away")


def test_drained_member_has_no_clients_and_no_leadership(
    ensemble: AdminEnsemble, client: KazooClient
) -> None:
    admin = ensemble.client()
    leader = ensemble.leader()
    own = KazooClient(ensemble.hosts(leader), timeout=10)
    own.start(TIMEOUT_S)
    own.create("/mine", ephemeral=True)
    response = admin.call(ensemble.endpoint(leader), routes.DRAIN, models.Drain())
    assert (response["leadership"], response["clients_left"]) == ("", 0)
    assert response["leader_id"] != leader
    assert ensemble.status(leader)["clients"] == 0
    wait_until(lambda: client.exists("/mine") is not None, "the session is still alive")
    admin.call(ensemble.endpoint(leader), routes.UNDRAIN, models.Operation())
    wait_until(lambda: own.connected and own.exists("/mine") is not None, "the client reconnects")
    own.stop()
    own.close()


def test_load_shedding_moves_a_client_without_ending_its_session(
    ensemble: AdminEnsemble,
) -> None:
    ensemble.leader()
    moved = KazooClient(
        f"{ensemble.hosts(1)},{ensemble.hosts(2)}", timeout=30, randomize_hosts=False
    )
    moved.start(TIMEOUT_S)
    try:
        moved.create("/mine", ephemeral=True)
        first, other = (1, 2) if ensemble.status(1)["clients"] else (2, 1)
        session = moved.client_id
        result = ensemble.client().call(ensemble.endpoint(first), routes.SHED, models.Shed(count=5))
        assert result["shed"] == 1
        wait_until(
            lambda: ensemble.status(other)["clients"] == 1 and moved.connected, "the client moves"
        )
        assert moved.client_id == session
        assert moved.exists("/mine") is not None
        retry = {"count": 5, "round": 1}
        ensemble.client().ask(ensemble.endpoint(first), "POST", "/v1/shed", retry)
        (done,) = ensemble.status(first)["shed_rounds"]
        assert (done["number"], done["shed"]) == (1, 1)
    finally:
        moved.stop()
        moved.close()


def test_leadership_transfer_skips_a_drained_member(
    ensemble: AdminEnsemble,
) -> None:
    admin = ensemble.client()
    preferred = ensemble.leader()
    admin.change(routes.UPDATE_MEMBER, models.UpdateMember(id=preferred, priority=9), None)
    admin.call(ensemble.endpoint(preferred), routes.DRAIN, models.Drain())

    def leader_reports(ineligible: str) -> bool:
        rows = admin.members()["members"]
        found = {row["id"]: row["ineligible"] for row in rows}
        return found[preferred] == ineligible and all(row["caught_up"] for row in rows)

    wait_until(lambda: leader_reports("it is being drained"), "the new leader learns of the drain")
    second = ensemble.leader()
    third = ({1, 2, 3} - {preferred, second}).pop()
    assert admin.transfer(0)["leader_id"] == third
    admin.call(ensemble.endpoint(preferred), routes.UNDRAIN, models.Operation())
    wait_until(lambda: leader_reports(""), "the member is eligible again")
    body = {"to": 0, "from": third}
    admin.ask(ensemble.endpoint(third), "POST", "/v1/leader/transfer", body)
    wait_until(lambda: ensemble.leader() == preferred, "the member is the leader again")


def test_zone_and_priority_default_to_node_settings(tmp_path: Path) -> None:
    ensemble = AdminEnsemble(tmp_path)
    for number, node in ensemble.nodes.items():
        node.settings |= {"ensemble_zone": f"zone{number}", "ensemble_priority": number}
    with ensemble:
        admin = ensemble.client()
        ensemble.options |= {"ensemble_zone": "zone4", "ensemble_priority": 4}
        admin.change(routes.ADD_MEMBER, models.AddMember(address=ensemble.start_waiting(4)), None)
        rows = ensemble.client().members()["members"]
        known = {row["id"]: (row["zone"], row["priority"]) for row in rows}
        assert known == {number: (f"zone{number}", number) for number in (1, 2, 3, 4)}
        admin.change(routes.UPDATE_MEMBER, models.UpdateMember(id=2, priority=9), None)
        ensemble.nodes[2].terminate()
        ensemble.nodes[2].launch()
        wait_until(
            lambda: bool(ensemble.nodes[2].events("ensemble.member_config_mismatch")),
            "the member logs the mismatch",
        )
        assert [row["priority"] for row in ensemble.status(2)["config"]] == [1, 9, 3, 4]


def test_updated_client_address_survives_a_restart(tmp_path: Path) -> None:
    ensemble = AdminEnsemble(tmp_path)
    with ensemble:
        admin = ensemble.client()

        def advertised() -> list[str]:
            return [row["client_address"] for row in admin.members()["members"]]

        assert advertised() == ["", "", ""]
        admin.change(
            routes.UPDATE_MEMBER,
            models.UpdateMember(id=2, client_address="zk.example.com:32181"),
            None,
        )
        ensemble.nodes[2].terminate()
        ensemble.nodes[2].launch()
        admin.change(routes.UPDATE_MEMBER, models.UpdateMember(id=2, priority=9), None)
        assert advertised() == ["", "zk.example.com:32181", ""]
        with pytest.raises(AdminError, match="not a valid client address"):
            admin.change(
                routes.UPDATE_MEMBER, models.UpdateMember(id=2, client_address="no port"), None
            )
        admin.change(routes.UPDATE_MEMBER, models.UpdateMember(id=2, client_address=""), None)
        assert advertised() == ["", "", ""]


def test_status_is_served_without_a_quorum(ensemble: AdminEnsemble) -> None:
    survivor = ensemble.leader()
    for number, node in ensemble.nodes.items():
        if number != survivor:
            node.kill()
    wait_until(lambda: ensemble.status(survivor)["leader_id"] == 0, "the leader steps down")
    code, body = ensemble.nodes[survivor].readiness()
    assert (code, body["leader_id"]) == (503, 0)
    assert len(ensemble.status(survivor)["config"]) == 3
    with pytest.raises(AdminError) as caught:
        ensemble.client(survivor, timeout_s=0.5).change(
            routes.REMOVE_MEMBER, models.ChangeMember(id=1), None
        )
    assert caught.value.code == "NO_LEADER"


def test_follower_snapshot_can_be_downloaded_and_inspected(
    ensemble: AdminEnsemble, client: KazooClient, tmp_path: Path
) -> None:
    client.create("/saved", b"value")
    follower = next(number for number in (1, 2, 3) if number != ensemble.leader())
    target = tmp_path / "backup.snap"
    admin = ensemble.client(follower)

    def applied() -> bool:
        zxid = client.exists("/saved").czxid
        return int(ensemble.status(follower)["zxid"], 16) >= zxid

    wait_until(applied, "the follower has applied the write")
    taken = admin.take_snapshot(ensemble.endpoint(follower))
    sha256 = admin.download(ensemble.endpoint(follower), taken["id"], target)
    assert hashlib.sha256(target.read_bytes()).hexdigest() == sha256
    assert ensemble.nodes[follower].terminate() == 0
    directory = ensemble.nodes[follower].directory / "data"
    tree = inspect(directory, "--snapshot", "newest", "--data")
    assert "/saved  5 bytes, version 0  b'value'" in tree.stdout
    log = inspect(directory, "--log")
    assert "create /saved, 5 bytes" in log.stdout
    report = json.loads(inspect(directory, "--json").stdout)
    assert report["identity"]["member_id"] == follower
    assert sorted(report["config"]["voters"]) == [1, 2, 3]
    assert not report["errors"]


def test_member_list_command_lists_all_members(ensemble: AdminEnsemble) -> None:
    endpoints = ",".join(ensemble.endpoint(number) for number in (1, 2, 3))
    command = [sys.executable, "-m", "raftkeeper", "member", "list", "--endpoints", endpoints]
    result = subprocess.run(
        command,
        capture_output=True,
        text=True,
        check=True,
        timeout=20,
        env={**os.environ, "COLUMNS": "200", "RAFTKEEPER_ADMIN_TOKEN": TOKEN},
    )
    assert result.stdout.count("follower") == 2
    assert result.stdout.count(" leader ") == 2, "once in each table"


def inspect(directory: Path, *options: str) -> subprocess.CompletedProcess[str]:
    result = run_inspect(directory, *options)
    result.check_returncode()
    return result


def test_sole_voter_and_its_learner_reconnect_after_both_addresses_change(tmp_path: Path) -> None:
    """Update the learner's address and then the voter's, as the operator does after volumes are moved."""
    with AdminEnsemble(tmp_path, size=1, ensemble_bootstrap_managed="true") as ensemble:
        ensemble.client(1).change(
            routes.ADD_MEMBER, models.AddMember(address=ensemble.start_waiting(2)), None
        )
        wait_until(lambda: ensemble.caught_up(2), "the learner catches up")
        ensemble.stop()
        addresses = {}
        for number, node in ensemble.nodes.items():
            port = free_port()
            addresses[number] = f"127.0.0.1:{port}"
            node.settings |= {"peer_port": port, "peer_address": addresses[number]}
        ensemble.nodes[1].settings["ensemble_members"] = f"1={addresses[1]}"
        ensemble.launch()
        admin = ensemble.client(1)
        for number in (2, 1):
            admin.change(
                routes.UPDATE_MEMBER,
                models.UpdateMember(id=number, address=addresses[number]),
                None,
            )
        wait_until(
            lambda: (
                {row["id"]: row["address"] for row in ensemble.status(2).get("config", [])}
                == addresses
            ),
            "the learner receives the new membership",
            retry_on=(AdminError,),
        )
        wait_until(ensemble.nodes[2].is_ready, "the learner serves clients")
