"""Tests of ensembles whose members run different releases.

Only one feature level exists so far. To simulate the next release, a `sitecustomize` module raises the supported
level before the node starts. To simulate the current release, a member gets its own such module.
"""

import os
import shutil
from pathlib import Path
from typing import Any
from unittest import mock

import pytest

from harness.cluster import Node, four_letter
from harness.cluster.admin import AdminEnsemble
from harness.command import run_command
from harness.kazoo_client import kazoo_client
from harness.polling import wait_until
from raftkeeper.backup.inspection import Inspector
from raftkeeper.client.admin import AdminError
from raftkeeper.protocol import admin_routes as routes
from raftkeeper.protocol.admin_models import ensemble as models
from raftkeeper.raft import EntryKind, Membership
from raftkeeper.server.basics.feature_level import FEATURE_LEVEL as CURRENT_LEVEL

pytestmark = pytest.mark.slow

NEXT_LEVEL = CURRENT_LEVEL + 1
BUILD = """\
from raftkeeper.server.basics import feature_level
feature_level.FEATURE_LEVEL = {level}
feature_level.LOWEST_LEVEL = {level} - 1
"""
"""The `sitecustomize` module that simulates another release."""
ODD = 3
"""The ID of the member that runs a different release from the other members."""


def python_path_for_level(directory: Path, level: int) -> str:
    build = directory / f"release-{level}"
    build.mkdir(exist_ok=True)
    (build / "sitecustomize.py").write_text(BUILD.format(level=level))
    return os.pathsep.join(filter(None, [str(build), os.environ.get("PYTHONPATH")]))


def install(node: Node, level: int) -> None:
    node.environment["PYTHONPATH"] = python_path_for_level(node.directory, level)


@pytest.fixture(autouse=True)
def next_release(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PYTHONPATH", python_path_for_level(tmp_path, NEXT_LEVEL))


class MixedEnsemble(AdminEnsemble):
    """An ensemble whose members may run different releases."""

    def level_in_use(self, number: int) -> int:
        level: int = self.status(number)["ensemble_feature_level"]
        return level

    def rejections(self, number: int) -> list[dict[str, Any]]:
        """Return the member's log records of peer rejections caused by feature levels."""
        events = ("peer.rejected", "peer.rejected_by_peer")
        lines = [line for event in events for line in self.nodes[number].events(event)]
        return [line for line in lines if "feature level" in line["reason"]]

    def memberships(self, number: int) -> list[tuple[int, Membership]]:
        """Return the configuration entries in a stopped member's log, with their indexes."""
        copy = self.directory / f"inspected-{number}"
        shutil.copytree(self.nodes[number].directory / "data", copy)
        inspector = Inspector(copy)
        with mock.patch("raftkeeper.backup.inspection.FEATURE_LEVEL", NEXT_LEVEL):
            found = inspector.run()
        described = [
            (index, Membership.decode(payload))
            for index, _, kind, payload in inspector.entries(found, 1, found.last_index)
            if kind == EntryKind.CONFIG
        ]
        shutil.rmtree(copy)
        return described


def test_feature_level_rises_only_when_the_upgrade_is_finalized(tmp_path: Path) -> None:
    ensemble = MixedEnsemble(tmp_path)
    old = ensemble.nodes[ODD]
    install(old, CURRENT_LEVEL)
    with ensemble:
        for leader in (1, ODD):
            ensemble.make_leader(leader)
            _call(ensemble, leader, "create", f"/led-by-{leader}", b"")
        for number in ensemble.nodes:
            status = ensemble.status(number)
            assert status["ensemble_feature_level"] == CURRENT_LEVEL
            assert status["feature_level"] == NEXT_LEVEL - (number == ODD)
        metrics = four_letter(ensemble.nodes[1].port, "mntr").splitlines()
        assert f"zk_ensemble_feature_level\t{CURRENT_LEVEL}" in metrics
        assert f"zk_feature_level\t{NEXT_LEVEL}" in metrics
        with pytest.raises(AdminError, match=f"member {ODD} supports only level {CURRENT_LEVEL}"):
            _finalize(ensemble)
        old.terminate()
        assert {known.level for _, known in ensemble.memberships(ODD)} == {CURRENT_LEVEL}
        _call(ensemble, 1, "create", "/written-while-it-is-away", b"")

        with pytest.raises(AdminError, match=f"member {ODD} is unreachable"):
            _finalize(ensemble)

        for level in (NEXT_LEVEL, CURRENT_LEVEL):  # an upgrade and its rollback
            install(old, level)
            old.start()
            ensemble.make_leader(ODD)
            _call(ensemble, ODD, "create", f"/release-{level}", b"")
            old.terminate()
        install(old, NEXT_LEVEL)
        old.start()
        assert _finalize(ensemble)["changed"]
        assert not _finalize(ensemble)["changed"]
        _wait_for_level(ensemble, NEXT_LEVEL)
        for node in ensemble.nodes.values():
            node.terminate()
        for number in ensemble.nodes:
            known = [membership for _, membership in ensemble.memberships(number)]
            levels = [membership.level for membership in known]
            assert levels == sorted(levels)
            assert levels.count(NEXT_LEVEL) == 1
        ensemble.launch()
        _wait_for_level(ensemble, NEXT_LEVEL)


def test_member_below_the_active_feature_level_is_rejected(tmp_path: Path) -> None:
    with MixedEnsemble(tmp_path) as ensemble:
        assert [ensemble.level_in_use(number) for number in (1, 2, 3)] == [NEXT_LEVEL] * 3
        in_use = f"feature level {NEXT_LEVEL} is in use in this ensemble"
        member = ensemble.nodes[ODD]
        member.terminate()
        install(member, CURRENT_LEVEL)
        assert member.launch().wait() != 0
        assert member.events("node.failed")[-1]["reason"].startswith(
            f"the ensemble uses feature level {NEXT_LEVEL}"
        )

        address = ensemble.start_waiting(4)
        ensemble.nodes[4].kill()
        install(ensemble.nodes[4], CURRENT_LEVEL)
        ensemble.nodes[4].launch()
        wait_until(lambda: ensemble.is_waiting(4), "the node waits", retry_on=(AdminError,))
        with pytest.raises(AdminError) as caught:
            ensemble.client(1, 2).change(routes.ADD_MEMBER, models.AddMember(address=address), None)
        assert caught.value.code == "FEATURE_LEVEL_TOO_LOW"
        assert f"level {NEXT_LEVEL} is in use" in str(caught.value)

        late = ensemble.nodes[4]
        incarnation = ensemble.status(4)["identity"]["incarnation"]
        late.kill()
        request = models.AddMember(address=address, incarnation=incarnation)
        ensemble.client(1, 2).change(routes.ADD_MEMBER, request, None)
        late.launch()
        both_sides = (4, ensemble.leader())
        wait_until(
            lambda: all(map(ensemble.rejections, both_sides)), "both sides log the rejection"
        )
        assert all(
            ensemble.rejections(number)[0]["reason"].startswith(in_use) for number in both_sides
        )
        assert ensemble.is_waiting(4)
        late.terminate()
        install(late, NEXT_LEVEL)
        late.start()
        assert ensemble.level_in_use(4) == NEXT_LEVEL


def test_single_node_cannot_return_after_the_upgrade_is_finalized(tmp_path: Path) -> None:
    ensemble = MixedEnsemble(tmp_path, size=1)
    node = ensemble.nodes[1]
    install(node, CURRENT_LEVEL)
    with ensemble:
        node.terminate()
        install(node, NEXT_LEVEL)
        node.start()
        assert "upgrade finalize" in run_command("status", "--server", ensemble.hosts(1)).stdout
        assert _finalize(ensemble)["changed"]
        assert "upgrade finalize" not in run_command("status", "--server", ensemble.hosts(1)).stdout
        node.terminate()
        install(node, CURRENT_LEVEL)
        assert node.launch().wait() != 0
        assert f"uses feature level {NEXT_LEVEL}" in node.events("node.failed")[-1]["reason"]


def test_member_two_feature_levels_ahead_is_rejected(tmp_path: Path) -> None:
    level = NEXT_LEVEL + 2
    ensemble = MixedEnsemble(tmp_path)
    ensemble.nodes[ODD].environment["PYTHONPATH"] = python_path_for_level(tmp_path, level)
    try:
        ensemble.launch()
        for number in (1, 2):
            wait_until(
                lambda n=number: ensemble.nodes[n].readiness()[0] == 200,
                "the other members are ready",
            )  # type: ignore[misc]
        wait_until(lambda: _mutual_rejections(ensemble), "each side logs the rejection")
        here = f"the local feature level is {NEXT_LEVEL} and the peer's is {level}"
        there = f"the local feature level is {level} and the peer's is {NEXT_LEVEL}"
        for line in _mutual_rejections(ensemble):
            assert line["level"] == "warning"
            assert line["cause"] == "protocol"
            assert line["reason"].startswith((here, there))
            assert line["reason"].endswith("upgrade members one release at a time")
        _call(ensemble, 1, "create", "/goes-on", b"")
        assert ensemble.nodes[ODD].readiness()[0] != 200
        assert ensemble.status(ODD)["leader_id"] == 0
    finally:
        for node in ensemble.nodes.values():
            node.kill()


def _mutual_rejections(ensemble: MixedEnsemble) -> list[dict[str, Any]]:
    """Return all members' logged peer rejections, or an empty list until every member has logged one."""
    both = []
    for number in ensemble.nodes:
        lines = ensemble.rejections(number)
        if not lines:
            return []
        both += lines
    return both


def _finalize(ensemble: MixedEnsemble) -> models.ChangeResult:
    return ensemble.client().change(routes.FINALIZE_UPGRADE, models.FinalizeUpgrade(), None)


def _call(ensemble: MixedEnsemble, number: int, method: str, *arguments: object) -> Any:
    with kazoo_client(ensemble.hosts(number), timeout=10) as client:
        return getattr(client, method)(*arguments)


def _wait_for_level(ensemble: MixedEnsemble, level: int) -> None:
    for number, node in ensemble.nodes.items():
        wait_until(lambda n=node: n.readiness()[0] == 200, "the member is ready")  # type: ignore[misc]
        wait_until(
            lambda n=number: ensemble.level_in_use(n) == level, "the member reports the level"
        )  # type: ignore[misc]
