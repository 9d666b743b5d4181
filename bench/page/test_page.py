"""Tests that the published figures are those of the recorded runs."""

import json
import shutil
from pathlib import Path

import pytest
import results

from . import charts, svg, tables, text


def test_page_and_readme_show_the_newest_runs() -> None:
    assert text.README_TABLE.search(text.README.read_text("utf-8"))
    for path, expected in text.render(text.load_runs()).items():
        assert path.read_text("utf-8") == expected, "run `make bench NAME=page`"


def test_saved_chart_is_one_line_without_trailing_whitespace(tmp_path: Path) -> None:
    svg.save(charts.draw(text.load_runs()["zones"]["data"]), tmp_path / "chart.svg")
    (line,) = (tmp_path / "chart.svg").read_text("utf-8").splitlines()
    assert line.endswith("</svg>")


@pytest.mark.parametrize("name", text.NAMES)
def test_runs_of_different_commits_are_not_published_together(tmp_path: Path, name: str) -> None:
    runs = _copy_with_newer_run(tmp_path, name, node="commit 0123abcd")
    with pytest.raises(
        ValueError, match=f"expected 'commit 0123abcd', as in the later run of {name}"
    ):
        text.load_runs(runs)


@pytest.mark.parametrize("fact", ["processor", "memory", "disk", "system", "Java", "ZooKeeper"])
def test_runs_on_different_hardware_or_software_are_not_published_together(
    tmp_path: Path, fact: str
) -> None:
    runs = _copy_with_newer_run(tmp_path, "sweep", **{fact: "another"})
    with pytest.raises(ValueError, match="expected 'another', as in the later run of sweep"):
        text.load_runs(runs)


def test_repeated_run_on_the_same_commit_and_machine_replaces_the_earlier_one(
    tmp_path: Path,
) -> None:
    runs = _copy_with_newer_run(tmp_path, "sweep", **{"other load": "another"})
    assert text.load_runs(runs)["sweep"]["machine"]["other load"] == "another"


def test_readme_shows_the_peak_of_a_system_that_slows_down_with_more_clients() -> None:
    runs = text.load_runs()
    runs["sweep"]["data"]["create, closed loop, 100 clients"]["ZooKeeper"]["per_second"] = 987_000
    assert "| 987,000 |" in text.render(runs)[text.README]


def test_figures_of_a_failed_step_are_not_published() -> None:
    step = {"name": "roll", "znodes": 1000, "figures": {"wall_s": 12.0}, "failures": []}
    assert "| Rolling restart | 12 s |" in tables.tree_ensemble([step])
    failed = {**step, "failures": ["a session expired"]}
    assert "| Rolling restart | failed |" in tables.tree_ensemble([failed])


def test_run_with_uncommitted_changes_is_not_published(tmp_path: Path) -> None:
    runs = _copy_with_newer_run(tmp_path, "availability", "0123abcd-dirty")
    with pytest.raises(ValueError, match="availability had uncommitted changes"):
        text.load_runs(runs)


def test_page_reports_a_session_that_one_replica_lost_in_the_stall() -> None:
    data = results.latest("availability")["data"]
    replica = data["rounds"]["RaftKeeper"]["disk"][0][0]
    replica.update(sessions_lost=1, longest_s=99.0, total_s=99.0)
    values = text.describe_availability(data)
    assert values["kept_or_lost"] == "lost"
    assert "| Stalled volume | 12 | 99.0 s† (" in values["availability"]
    assert "ClickHouse" in values["over_budget"]


@pytest.mark.parametrize("counter", ["never_reconnected", "sessions_lost"])
def test_run_in_which_a_client_did_not_return_is_not_published(counter: str) -> None:
    runs = text.load_runs()
    runs["clients"]["data"]["summary"][counter] = 1200
    with pytest.raises(ValueError, match="1,200 clients did not resume their sessions; expected 0"):
        text.render(runs)


def _copy_with_newer_run(directory: Path, name: str, commit: str = "", **facts: str) -> Path:
    runs = directory / "runs"
    shutil.copytree(results.RUNS, runs)
    run = results.latest(name)
    run.update(date="9999", commit=commit or run["commit"], machine=run["machine"] | facts)
    (runs / name / "9999.json").write_text(json.dumps(run))
    return runs
