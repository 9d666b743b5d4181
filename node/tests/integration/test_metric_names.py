"""Tests that our own metrics follow Prometheus's conventions, and that every use of one names a real metric."""

import re
import shutil
import subprocess
from pathlib import Path

import pytest

from harness.cluster import Ensemble
from harness.polling import wait_until
from raftkeeper.admin.metric_catalog import DECLARATIONS

ROOT = Path(__file__).parents[3]


@pytest.fixture(scope="module")
def exposition() -> str:
    """Return the metrics of a leader, which exports all of them."""
    with Ensemble() as ensemble:
        leader = ensemble.nodes[ensemble.leader()]
        # A member exports its write outages only from the first tick in which it can write.
        wait_until(lambda: "raftkeeper_write_outage_end" in leader.http_get("/metrics"))
        return leader.http_get("/metrics")


@pytest.mark.skipif(not shutil.which("promtool"), reason="promtool is not on PATH")
def test_promtool_objects_only_to_zookeepers_names(exposition: str) -> None:
    checked = subprocess.run(
        ["promtool", "check", "metrics"],
        input=exposition,
        capture_output=True,
        text=True,
        check=False,
    )
    assert checked.returncode == 3, checked.stderr  # lint problems, as opposed to a parse error
    assert [line for line in checked.stderr.splitlines() if line.startswith("raftkeeper_")] == []


def test_leader_exports_exactly_the_declared_metrics(exposition: str) -> None:
    exported = re.findall(r"^# TYPE (\w+) (\w+)$", exposition, re.MULTILINE)
    assert sorted(exported) == sorted((declared.name, declared.kind) for declared in DECLARATIONS)


def test_exactly_the_counters_end_in_total(exposition: str) -> None:
    types = dict(re.findall(r"^# TYPE (raftkeeper_\w+) (\w+)$", exposition, re.MULTILINE))
    counters = {name for name, kind in types.items() if kind == "counter"}
    assert counters == {name for name in types if name.endswith("_total")} != set()


def test_documentation_dashboard_and_alerts_name_exported_metrics(exposition: str) -> None:
    backup_unit = (ROOT / "examples/raftkeeper-backup.service").read_text()
    exported = set(re.findall(r"raftkeeper_\w+", exposition + backup_unit))
    files = [
        *ROOT.glob("docs/operating/*.md"),
        *ROOT.glob("docs/runbook/*.md"),
        ROOT / "charts/raftkeeper-operator/files/dashboard.json",
        ROOT / "operator/src/raftkeeper_operator/manifests/alerts.py",
    ]
    pattern = re.compile(r"\braftkeeper_(?!operator|cluster\b)\w+")
    used = {name for file in files for name in pattern.findall(file.read_text())}
    assert used - exported == set()
