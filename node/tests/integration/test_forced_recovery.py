"""Tests of forced recovery after two of three members are permanently lost.

The surviving member becomes a new ensemble, through either the recovery command or the recovery
setting. Its data must be intact, zxids must keep increasing, and lost members that return with
their old disks must never vote.
"""

import shutil
import threading
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, Self

import pytest
from kazoo.client import KazooClient, KazooState
from kazoo.exceptions import KazooException
from kazoo.retry import KazooRetry
from tests.integration.test_backup import run

from harness.cluster.admin import AdminEnsemble
from harness.faults.kill.torn_write import sector_bytes
from harness.polling import TIMEOUT_S, wait_until
from raftkeeper.protocol import admin_routes as routes
from raftkeeper.protocol.admin_models import ensemble as models

pytestmark = pytest.mark.slow

WRITES = 300
"""The number of writes before the members are lost, enough to fill several log blocks."""


class Load:
    """A client that writes in the background and records the zxid of each acknowledged write."""

    def __init__(self, hosts: str) -> None:
        retry_forever = KazooRetry(max_tries=-1, delay=0.02, backoff=1, max_delay=0.1)
        self.client = KazooClient(hosts, timeout=30, connection_retry=retry_forever)
        self.states: list[str] = []
        self.acknowledged: dict[str, int] = {}
        self._stop = threading.Event()
        self._thread = threading.Thread(target=self._write)

    def __enter__(self) -> Self:
        self.client.start(TIMEOUT_S)
        self.client.add_listener(self.states.append)
        self.client.create("/load")
        self.client.create("/mine", ephemeral=True)
        self._thread.start()
        return self

    def __exit__(self, *_error: object) -> None:
        self._stop.set()
        self._thread.join()
        self.client.stop()
        self.client.close()

    def wait_for(self, count: int) -> None:
        wait_until(lambda: len(self.acknowledged) >= count, f"{count} writes are acknowledged")

    def _write(self) -> None:
        number = 0
        while not self._stop.is_set():
            number += 1
            path = f"/load/{number:06d}"
            try:
                _, stat = self.client.create(path, path.encode(), include_data=True)
            except KazooException:
                self._stop.wait(0.02)
                continue
            self.acknowledged[path] = stat.czxid


@pytest.fixture
def ensemble(tmp_path: Path) -> Iterator[AdminEnsemble]:
    """Yield an ensemble whose members have no configured ID and are identified by their address."""
    ensemble = AdminEnsemble(tmp_path)
    for number, node in ensemble.nodes.items():
        del node.settings["ensemble_member"]
        node.settings["peer_address"] = address(ensemble, number)
    with ensemble as running:
        yield running


def address(ensemble: AdminEnsemble, number: int) -> str:
    return f"127.0.0.1:{ensemble.peer_ports[number]}"


def data(ensemble: AdminEnsemble, number: int) -> Path:
    return ensemble.nodes[number].directory / "data"


def command(ensemble: AdminEnsemble, number: int, *more: object) -> list[object]:
    where = ["--data-dir", data(ensemble, number), "--address", address(ensemble, number)]
    return ["data", "recover", *where, *(more or ["--epoch", 1, "--acknowledge-data-loss"])]


def remove_disks(ensemble: AdminEnsemble, *numbers: int) -> dict[int, Path]:
    """Kill the members and move their data directories aside. Return the new path of each member's directory."""
    for number in numbers:
        ensemble.nodes[number].kill()
    kept = {}
    for number in numbers:
        kept[number] = ensemble.nodes[number].directory / "old-data"
        data(ensemble, number).rename(kept[number])
    return kept


def add_and_promote(ensemble: AdminEnsemble, number: int, *voters: int) -> int:
    """Add a waiting node as a learner, promote it to voter, and return its member ID."""
    wait_until(lambda: ensemble.is_waiting(number), "the node is waiting")
    incarnation = ensemble.status(number)["identity"]["incarnation"]
    admin = ensemble.client(*voters)
    request = models.AddMember(address=address(ensemble, number), incarnation=incarnation)
    new = int(admin.change(routes.ADD_MEMBER, request, None)["member_id"])
    wait_until(lambda: ensemble.caught_up(new), "the learner has caught up")
    assert admin.change(routes.PROMOTE_MEMBER, models.ChangeMember(id=new), None)["changed"]
    wait_until(lambda: ensemble.nodes[number].readiness()[0] == 200, "the new member is ready")
    return new


def identity(ensemble: AdminEnsemble, number: int) -> dict[str, Any]:
    found: dict[str, Any] = ensemble.status(number)["identity"]
    return found


def check_load(load: Load, client: KazooClient, known_zxid: int) -> int:
    """Assert that all acknowledged writes up to `known_zxid` are present, and return how many there are."""
    expected = [path for path, zxid in load.acknowledged.items() if zxid <= known_zxid]
    present = set(client.get_children("/load"))
    assert {path.rpartition("/")[2] for path in expected} <= present
    for path in expected[:: max(1, len(expected) // 50)]:
        assert client.get(path)[0] == path.encode()
    return len(expected)


def test_forced_recovery_rebuilds_the_ensemble_from_a_single_survivor(
    ensemble: AdminEnsemble,
) -> None:
    survivor, *others = (2, 1, 3)
    with Load(ensemble.hosts()) as load:
        load.wait_for(WRITES)
        session = load.client.client_id[0]
        old_cluster = identity(ensemble, survivor)["cluster_id"]
        kept = remove_disks(ensemble, *others)
        ensemble.nodes[survivor].kill()
        seen_by_clients = max(load.acknowledged.values())
        before = len(load.acknowledged)

        output, _ = run(*command(ensemble, survivor))
        assert output["recovered"]
        assert output["from_cluster_id"] == old_cluster != output["cluster_id"]
        assert (output["from_member_id"], output["member_id"]) == (survivor, 4)
        assert Path(output["old_data"]) == data(ensemble, survivor) / "discarded-1"
        assert int(output["zxid_after"], 16) > seen_by_clients
        again, _ = run(*command(ensemble, survivor))
        assert not again["recovered"]
        assert "already been applied" in again["reason"]

        directive = f"1@{address(ensemble, survivor)}"
        for node in ensemble.nodes.values():
            node.settings["ensemble_recovery"] = directive
        ensemble.nodes[survivor].start()
        load.wait_for(before + 50)
        assert KazooState.LOST in load.states, "sessions from before the recovery must expire"
        assert load.client.client_id[0] > session
        mine = load.client.exists("/mine")
        assert mine is None or mine.ephemeralOwner == session, (
            "only the old session may own the znode"
        )
        known = int(output["zxid"], 16)
        assert check_load(load, load.client, known) >= WRITES // 2
        later = [zxid for zxid in load.acknowledged.values() if zxid > seen_by_clients]
        assert len(later) >= 50
        assert min(later) > int(output["zxid_after"], 16)

        for number in others:
            ensemble.nodes[number].launch()
            add_and_promote(ensemble, number, survivor)
        assert {n: identity(ensemble, n)["member_id"] for n in (1, 2, 3)} == {2: 4, 1: 5, 3: 6}
        assert {identity(ensemble, n)["recovery_epoch"] for n in (1, 2, 3)} == {1}

        back = others[0]
        node = ensemble.nodes[back]
        node.kill()
        shutil.rmtree(data(ensemble, back))
        kept[back].rename(data(ensemble, back))
        node.launch()
        wait_until(lambda: ensemble.is_waiting(back), "the node with the old disk is waiting")
        assert node.events("data.set_aside")
        assert (data(ensemble, back) / "discarded-1/identity").exists()
        assert identity(ensemble, back)["recovery_epoch"] == 1
        load.wait_for(len(load.acknowledged) + 20)

        node = ensemble.nodes[survivor]
        assert node.terminate() == 0
        node.start()
        assert identity(ensemble, survivor)["cluster_id"] == output["cluster_id"]
        check_load(load, load.client, known)


def test_recovery_setting_keeps_one_member_and_resets_the_others(
    ensemble: AdminEnsemble,
) -> None:
    """Restart all nodes with their old disks and `ensemble.recovery` set, as the operator does."""
    with Load(ensemble.hosts()) as load:
        load.wait_for(WRITES)
        old_cluster = identity(ensemble, 3)["cluster_id"]
        for node in ensemble.nodes.values():
            node.kill()
        for node in ensemble.nodes.values():
            node.settings["ensemble_recovery"] = f"1@{address(ensemble, 3)}"
            node.launch()
        wait_until(lambda: ensemble.nodes[3].readiness()[0] == 200, "the survivor is ready")
        (recovered,) = ensemble.nodes[3].events("ensemble.recovered")
        # Forced recovery expires the client's session. Wait until the client has opened a new one, which shows as
        # one more acknowledged write.
        load.wait_for(len(load.acknowledged) + 1)
        assert check_load(load, load.client, int(recovered["zxid"], 16)) >= WRITES // 2
        for number in (1, 2):
            wait_until(lambda number=number: ensemble.is_waiting(number), "the node is waiting")  # type: ignore[misc]
            assert identity(ensemble, number)["cluster_id"] == ""
        assert identity(ensemble, 3)["cluster_id"] != old_cluster
        for number in (1, 2):
            add_and_promote(ensemble, number, 3)
        incarnations = {n: identity(ensemble, n)["incarnation"] for n in (1, 2, 3)}
        for number in (1, 2, 3):
            assert ensemble.nodes[number].terminate() == 0
            ensemble.nodes[number].start()
        assert {n: identity(ensemble, n)["incarnation"] for n in (1, 2, 3)} == incarnations, (
            "restarting with the same setting must not repeat the recovery"
        )


def test_old_member_is_rejected_by_the_recovered_ensemble(
    ensemble: AdminEnsemble,
) -> None:
    for node in ensemble.nodes.values():
        node.kill()
    output, _ = run(*command(ensemble, 1))
    ensemble.nodes[1].start()
    ensemble.nodes[2].launch()
    wait_until(
        lambda: any(
            "cluster" in str(line.get("reason", "")) and output["cluster_id"] in str(line)
            for line in ensemble.nodes[2].log_records()
        ),
        "the old member is rejected",
    )
    assert ensemble.nodes[2].readiness()[0] != 200
    assert ensemble.status(2)["leader_id"] == 0
    assert ensemble.status(1)["role"] == "leader"
    assert {member["id"] for member in ensemble.status(1)["config"]} == {4}


def _unacknowledged(ensemble: AdminEnsemble) -> list[object]:
    return command(ensemble, 1, "--epoch", 1)


def _missing_directory(ensemble: AdminEnsemble) -> list[object]:
    return [*command(ensemble, 1), "--data-dir", ensemble.directory / "nowhere"]


def _no_epoch(ensemble: AdminEnsemble) -> list[object]:
    return command(ensemble, 1, "--epoch", 0, "--acknowledge-data-loss")


def _corrupt(ensemble: AdminEnsemble) -> list[object]:
    ensemble.nodes[1].kill()
    segment = min((data(ensemble, 1) / "log").iterdir())
    content = bytearray(segment.read_bytes())
    content[sector_bytes(segment) + 88] ^= 0xFF
    segment.write_bytes(content)
    return command(ensemble, 1)


@pytest.mark.parametrize(
    ("make_command", "code", "message"),
    [
        (_unacknowledged, 2, "--acknowledge-data-loss"),
        (command, 1, "the data directory is locked by another process"),
        (_missing_directory, 1, "is not a data directory"),
        (_no_epoch, 2, "the epoch must be between 1"),
        (_corrupt, 1, "the most up-to-date of the other members"),
    ],
    ids=["unacknowledged", "in use", "no data", "no epoch", "corrupt"],
)
def test_rejected_recovery_command_does_not_move_the_data_aside(
    ensemble: AdminEnsemble, make_command: Callable[..., list[object]], code: int, message: str
) -> None:
    arguments = make_command(ensemble, 1) if make_command is command else make_command(ensemble)
    _, output = run(*arguments, code=code)
    assert message in output
    assert not (data(ensemble, 1) / "discarded-1").exists()
    assert not (ensemble.directory / "nowhere").exists()
