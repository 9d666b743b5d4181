"""Tests of the problems that a member finds, their thresholds and their runbook pages."""

import shutil
from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast

import pytest
from tests.unit.admin.fake_ensemble import FakeEnsemble
from tests.unit.admin.fake_node import build_view

from raftkeeper.admin import monitoring, problems
from raftkeeper.console.pages.runbook import PAGES
from raftkeeper.protocol.member_reports import STALLED_DISK
from raftkeeper.protocol.problems import Runbook
from raftkeeper.protocol.serving_state import ServingState
from raftkeeper.server.basics import limits
from raftkeeper.server.clients.connection_limit import ConnectionLimit
from raftkeeper.server.lifecycle.view import NodeView
from raftkeeper.server.memory import budget
from raftkeeper.server.ports.tls import LoadedTls
from raftkeeper.server.state.disk_budget import DiskSpace, measure_volumes

ROOT = Path(__file__).parents[4]
DAY_S = 86_400


def found(view: NodeView) -> list[str]:
    return [problem.runbook for problem in problems.find_problems(view)]


def test_every_problem_links_to_a_page_that_the_console_has() -> None:
    for page in Runbook:
        assert PAGES[page].read_bytes() == (ROOT / f"docs/runbook/{page}.md").read_bytes()


def test_no_state_of_one_member_claims_that_the_quorum_is_lost() -> None:
    assert Runbook.QUORUM_LOST not in {state.runbook for state in ServingState}


def test_alert_on_stopped_writes_has_the_members_threshold() -> None:
    alerts = (ROOT / "operator/src/raftkeeper_operator/manifests/alerts.py").read_text()
    assert f"timestamp_seconds{{SERIES}} > 0) >= {limits.WRITE_OUTAGE_US // 1_000_000}" in alerts


@pytest.mark.parametrize(("free", "expected"), [(15, []), (14, ["volume-nearly-full"])])
def test_nearly_full_disk_is_reported_once(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path, free: int, expected: list[str]
) -> None:
    view = build_view()
    assert view.parts is not None
    for name in ("log", "snapshots"):
        (tmp_path / name).mkdir()
    monkeypatch.setattr(shutil, "disk_usage", lambda _path: (100, 100 - free, free))
    view.parts.retention.volumes = measure_volumes(tmp_path)
    assert found(view) == expected


@pytest.mark.parametrize(("leader_id", "expected"), [(2, ["no-leader"]), (1, []), (0, [])])
def test_follower_reports_its_missing_link_to_another_voter(
    leader_id: int, expected: list[str]
) -> None:
    view = build_view()
    parts: Any = view.parts
    parts.core.leader_id = leader_id
    parts.driver.peering.voter_links.missing = lambda: frozenset({3})
    assert found(view) == expected


class Files:
    """The files of one TLS setting. Each certificate is its start and end, in days from now."""

    error = ""

    def __init__(self, chain: list[tuple[int, int]], trusted: list[tuple[int, int]]) -> None:
        self.value = LoadedTls.__new__(LoadedTls)
        object.__setattr__(self.value, "chain", chain)
        object.__setattr__(self.value, "trusted", trusted)
        object.__setattr__(self.value, "issuers", [])


@pytest.mark.parametrize(
    ("chain", "trusted", "expected"),
    [
        ([(-80, 8)], [], []),
        ([(-80, 6)], [], ["renewal-due"]),
        ([(-1, 1)], [], []),
        ([(0, 1)], [], []),
        ([(1, 90)], [], ["restart-would-fail"]),
        ([(-80, 90), (-80, -1)], [], ["certificate-expired"]),
        ([], [(-80, -1), (-1, 90)], []),
        ([], [(-80, -1), (-1, 6)], ["renewal-due"]),
    ],
)
def test_certificate_expiry(
    monkeypatch: pytest.MonkeyPatch,
    chain: list[tuple[int, int]],
    trusted: list[tuple[int, int]],
    expected: list[str],
) -> None:
    view, files = build_view(), Files(chain, trusted)
    now_s = view.clock.wall_ms() // 1000
    monkeypatch.setattr(
        problems, "certificate_dates", lambda days: [now_s + day * DAY_S for day in days]
    )
    monkeypatch.setattr(problems, "watched", {"client.tls": files})
    assert found(view) == expected


def test_expiry_of_the_ca_that_signed_the_members_certificate_is_not_hidden_by_a_newer_ca(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    view = build_view()
    files = Files([(-1, 90)], [(-80, 6), (-1, 900)])
    object.__setattr__(files.value, "issuers", [(-80, 6)])
    now_s = view.clock.wall_ms() // 1000
    monkeypatch.setattr(
        problems, "certificate_dates", lambda days: [now_s + day * DAY_S for day in days]
    )
    monkeypatch.setattr(problems, "watched", {"peer.tls": files})
    assert found(view) == ["renewal-due"]


def test_envi_has_the_problems_without_their_paths_or_errors(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    view = build_view()
    assert view.parts is not None
    view.config_reload_failed = lambda: True
    monkeypatch.setattr(problems, "watched", {"token": SimpleNamespace(error="secret", value=None)})
    monkeypatch.setattr(view.parts.engine, "fullest_counter", lambda: ("/secret", 75, 100))
    view.memory.budget = budget.MemoryBudget.divide(1 << 30)
    monkeypatch.setattr(view.parts.engine, "longest_child_list", lambda: ("/secret", 51_000_000))
    assert found(view) == ["reload-failed"] * 2 + [
        "child-list-near-limit",
        "sequence-counter-near-limit",
    ]
    line = monitoring.environment(view)["raftkeeper.problems"]
    assert "76%" in line
    assert "secret" not in line


def test_small_share_of_a_large_disk_is_not_a_problem() -> None:
    view = build_view()
    assert view.parts is not None
    view.parts.retention.volumes = [
        DiskSpace(7 << 30, 0, has_log=True, has_snapshots=False, used_bytes=93 << 30),
        DiskSpace(50 << 30, 0, has_log=False, has_snapshots=True, used_bytes=950 << 30),
    ]
    (problem,) = problems.find_problems(view)
    assert problem.message.endswith("(7%) free on its log disk")


@pytest.mark.parametrize("is_loading", [False, True])
def test_problems_are_found_without_accessing_a_volume(
    monkeypatch: pytest.MonkeyPatch, is_loading: bool
) -> None:
    view = build_view()
    if is_loading:
        view.parts = None
    with monkeypatch.context() as patch:
        for call in ("os.stat", "os.statvfs", "os.scandir"):
            patch.setattr(call, lambda *_, **__: pytest.fail("a hung volume would block the loop"))
        assert found(view) == []


@pytest.mark.parametrize(
    ("memory_mib", "list_mib", "expected"),
    [
        (1024, 47, ""),
        (1024, 48, "75% of the 64.0 MiB that client.unsent_bytes_max allows"),
        (256, 48, "150% of the 32.0 MiB that client.memory_bytes_max allows"),
    ],
)
def test_child_list_is_compared_with_the_nodes_own_limit(
    memory_mib: int, list_mib: int, expected: str
) -> None:
    view = build_view()
    view.memory.budget = budget.MemoryBudget.divide(memory_mib << 20)
    cast("Any", view.parts).engine.longest_child_list = lambda: ("/wide", list_mib << 20)
    messages = [one.message for one in problems.find_problems(view)]
    assert [expected in message for message in messages] == [True] * bool(expected)


@pytest.mark.parametrize(("connected", "expected"), [(89, []), (90, ["connection-limit"])])
def test_member_near_its_connection_limit_is_reported(connected: int, expected: list[str]) -> None:
    view = build_view()
    view.connection_limit = ConnectionLimit(total=100)
    cast("Any", view.parts).clients.connected = connected
    assert found(view) == expected


@pytest.mark.parametrize(
    ("condition", "phrase"), [("hung_write", "a stalled disk"), ("is_disk_late", "several seconds")]
)
def test_member_reports_its_own_disk(condition: str, phrase: str) -> None:
    view = build_view()
    setattr(cast("Any", view.parts).driver.storage_health, condition, True)
    (problem,) = problems.find_problems(view)
    assert problem.runbook == "storage-stall"
    assert phrase in problem.message


def test_leader_reports_the_followers_that_are_behind_but_not_those_that_are_silent() -> None:
    view = build_view()
    ensemble = FakeEnsemble(
        lagging={3}, ineligible={2: "it is catching up: replaying the log (4%)"}
    )
    cast("Any", view.parts).driver.members = ensemble.members
    assert [one.message for one in problems.find_problems(view)] == [
        "member 2 is catching up: replaying the log (4%)",
        "member 3 is not in sync with the leader",
    ]
    ensemble.ineligible[3] = STALLED_DISK
    assert found(view) == ["member-lagging", "storage-stall"]
    ensemble.silent = {2, 3}
    assert found(view) == []


def test_failing_credentials_snapshots_and_cleanups_are_problems_once_they_last() -> None:
    view: Any = build_view()
    view.parts.driver.peering.restart_check.unproven_since_us = {2: view.clock.now_us()}
    view.parts.retention.failing_since_us = view.clock.now_us()
    view.parts.snapshotter.consecutive_failures = 1
    assert found(view) == []
    view.clock.us += problems.LASTING_S * 1_000_000
    view.parts.snapshotter.consecutive_failures = 2
    assert found(view) == ["restart-would-fail", "snapshots-failing", "snapshots-failing"]


def test_missing_files_hide_the_snapshot_failures_that_they_cause() -> None:
    view: Any = build_view()
    view.parts.snapshotter.consecutive_failures = 2
    view.parts.retention.missing_files.problem = "has lost files"
    assert found(view) == ["files-missing"]


def test_leader_reports_the_member_that_writes_wait_for() -> None:
    view = build_view()
    driver = cast("Any", view.parts).driver
    driver.members = FakeEnsemble(lagging={3}).members
    driver.awaited_members.reported = {3: "writes wait"}
    (problem,) = problems.find_problems(view)
    assert (problem.runbook, problem.message, problem.member_id) == (
        "member-lagging",
        "writes wait",
        3,
    )
