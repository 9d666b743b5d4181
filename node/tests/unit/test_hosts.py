"""Checks that the runbook and the example units work on hosts, without Kubernetes."""

import os
import re
import shlex
import shutil
import subprocess
import tomllib
from configparser import ConfigParser
from pathlib import Path

import pytest
import yaml

from harness.guides import DOCUMENTS, code_blocks
from harness.promtool import check_query
from raftkeeper.protocol.problems import Runbook
from raftkeeper.server.settings.sources import validate_settings

EXAMPLES = DOCUMENTS.parent / "examples"
KUBERNETES = re.compile(
    r"kubectl|\bpods?\b|\bSecret\b|resources\.limits|storage\.\w+\.size", re.IGNORECASE
)
HOST_COMMAND = re.compile(r"(?m)(^ *|`)(raftkeeper|systemctl|journalctl) \S")


@pytest.mark.parametrize("name", Runbook)
def test_page_that_status_links_has_steps_without_kubernetes(name: Runbook) -> None:
    page = (DOCUMENTS / "runbook" / f"{name}.md").read_text()
    if not (KUBERNETES.search(page) or "Kubernetes" in page):
        return  # The whole page applies everywhere.
    steps = page.partition("\n## Without Kubernetes\n")[2].partition("\n## ")[0]
    assert HOST_COMMAND.search(steps), "expected commands under '## Without Kubernetes'"
    assert not KUBERNETES.search(steps)


def test_production_settings_fit_the_example_configuration() -> None:
    values = tomllib.loads((EXAMPLES / "node.toml").read_text())
    (addition,) = code_blocks("operating/checklist.md", "On hosts", "toml")
    for section, settings in tomllib.loads(addition).items():
        values.setdefault(section, {}).update(settings)
    config = validate_settings(values, {}, [])
    assert (config.client.plaintext, config.auth.required_schemes) == (False, ("sasl",))


def test_systemd_never_gives_up_on_the_example_unit() -> None:
    unit = ConfigParser()
    unit.read(EXAMPLES / "raftkeeper.service")
    assert (unit["Service"]["Restart"], unit["Unit"]["StartLimitIntervalSec"]) == ("always", "0")


def backup_commands() -> list[list[str]]:
    """Return the commands of the example backup service, unescaped as systemd does."""
    text = (EXAMPLES / "raftkeeper-backup.service").read_text().replace("\\\n", " ")
    lines = re.findall(r"(?m)^ExecStart=\+?(.*)", text)
    return [
        shlex.split(line.replace("$$", "$").replace("%%", "%").replace("\\\\", "\\"))
        for line in lines
    ]


@pytest.mark.skipif(not shutil.which("promtool"), reason="promtool is not on PATH")
@pytest.mark.parametrize(
    ("backup_hours", "fires"), [((0, 24), False), ((0,), True), ((), True)], ids=str
)
def test_alert_fires_unless_the_backup_service_reports_every_day(
    tmp_path: Path, backup_hours: tuple[int, ...], fires: bool
) -> None:
    create, report, _ = backup_commands()
    assert create[1:3] == ["backup", "create"], "the report must follow a successful backup"
    subprocess.run(report, env={**os.environ, "METRICS_DIR": str(tmp_path / "new")}, check=True)
    (file,) = (tmp_path / "new").glob("*.prom")
    series, value = file.read_text().split()
    assert abs(int(value) - file.stat().st_mtime) < 600

    (group,) = yaml.safe_load((EXAMPLES / "prometheus/alerts.yml").read_text())["groups"]
    name, step_s = "RaftKeeperBackupsStopped", 240
    rules = [rule for rule in group["rules"] if rule["alert"] == name]
    moments = [
        {series: max(3600 * hour for hour in backup_hours if 3600 * hour <= now_s)}
        if backup_hours
        else {}
        for now_s in range(0, 28 * 3600, step_s)
    ]
    query = 'count by (alertname) (ALERTS{alertstate="firing"})'
    expected = [{"alertname": name}] if fires else []
    assert not check_query([{"name": "g", "rules": rules}], moments, step_s, query, expected)
