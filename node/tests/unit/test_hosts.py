"""Checks that the runbook and the example units work on hosts, without Kubernetes."""

import os
import re
import shlex
import shutil
import ssl
import subprocess
import tomllib
from configparser import ConfigParser
from pathlib import Path

import pytest
import yaml

from harness.guides import DOCUMENTS, code_blocks, run_script, shell_blocks
from harness.promtool import check_query, series_name
from raftkeeper.protocol.problems import Runbook
from raftkeeper.server.settings.sources import validate_settings

EXAMPLES = DOCUMENTS.parent / "examples"
RUNBOOK = DOCUMENTS / "runbook"
GUIDE = "getting-started/without-kubernetes.md"
KUBERNETES = re.compile(
    r"kubectl|\bpods?\b|\b(?-i:Secret)\b|resources\.limits|storage\.\w+\.size", re.IGNORECASE
)
HOST_COMMAND = re.compile(r"(?m)(^ *|`)(raftkeeper|systemctl|journalctl) \S")


def alert_rules() -> list[dict]:
    (group,) = yaml.safe_load((EXAMPLES / "prometheus/alerts.yml").read_text())["groups"]
    return group["rules"]


def page_for_hosts(name: str) -> Path:
    own = RUNBOOK / f"{name}-on-hosts.md"
    return own if own.exists() else RUNBOOK / f"{name}.md"


@pytest.mark.parametrize("name", [*Runbook, "permanent-quorum-loss"])
def test_reader_on_hosts_passes_through_no_kubernetes_steps(name: str) -> None:
    page = page_for_hosts(name)
    steps = page.read_text().partition("\n## On Kubernetes\n")[0]
    assert not KUBERNETES.search(steps)
    if page.stem != name:
        assert HOST_COMMAND.search(steps)
        assert f"({name}.md)" in steps.splitlines()[2]
        assert f"({page.name})" in (RUNBOOK / f"{name}.md").read_text().splitlines()[2]


@pytest.mark.parametrize("suffix", ["", "-on-hosts"])
@pytest.mark.parametrize(
    "name", ["quorum-lost", "permanent-quorum-loss", "files-missing", "member-down"]
)
def test_repair_begins_within_250_words(name: str, suffix: str) -> None:
    introduction = (RUNBOOK / f"{name}{suffix}.md").read_text().partition("\n1. ")[0]
    assert len(introduction.split()) < 250


def test_alerts_lead_to_the_steps_on_hosts() -> None:
    for rule in alert_rules():
        path = rule["annotations"]["runbook"]
        if rule["alert"] == "RaftKeeperProblem":
            (pattern,) = re.findall(r'if match "(.*)" \$labels.runbook }}-on-hosts{{ end }}', path)
            for name in Runbook:
                assert bool(re.match(pattern, name)) == (page_for_hosts(name).stem != name)
        else:
            page = DOCUMENTS.parent / path
            assert page.is_file()
            assert page == page_for_hosts(page.stem)


@pytest.mark.skipif(not shutil.which("promtool"), reason="promtool is not on PATH")
@pytest.mark.parametrize(
    ("targets", "voters_before", "voters", "fires"),
    [
        pytest.param(3, 3, 3, False, id="complete"),
        pytest.param(1, 1, 1, False, id="standalone"),
        pytest.param(5, 3, 3, False, id="with observers"),
        pytest.param(3, 5, 3, False, id="shrunk on purpose"),
        pytest.param(3, 1, 1, True, id="never promoted"),
        pytest.param(3, 3, 2, True, id="one of three not promoted again"),
        pytest.param(5, 5, 3, True, id="two of five not promoted again"),
    ],
)
def test_alert_fires_for_fewer_voters_than_expected(
    targets: int, voters_before: int, voters: int, fires: bool
) -> None:
    def scrape(size: int) -> dict[str, float]:
        values = {"up": 1, "raftkeeper_raft_has_leader": 1, "quorum_size": size}
        return {
            series_name(metric, {"job": "raftkeeper", "instance": str(target)}): value
            for target in range(targets)
            for metric, value in values.items()
        }

    name = "RaftKeeperVotersMissing"
    rules = [rule for rule in alert_rules() if rule["alert"] == name]
    moments = [scrape(voters_before)] * 5 + [scrape(voters)] * 35
    query = 'count by (alertname) (ALERTS{alertstate="firing"})'
    expected = [{"alertname": name}] if fires else []
    assert not check_query([{"name": "g", "rules": rules}], moments, 60, query, expected)


def test_guide_shows_the_example_configuration_which_confines_clients() -> None:
    values = tomllib.loads((EXAMPLES / "node.toml").read_text())
    (shown,) = code_blocks(GUIDE, "Configure the members", "toml")
    assert tomllib.loads(shown) == values
    config = validate_settings(values, {}, [])
    assert (config.client.plaintext, config.client.tls_client_auth) == (False, "need")
    assert config.auth.applications_file
    assert config.admin.tls_certificate == config.client.tls_certificate


@pytest.mark.skipif(not shutil.which("openssl"), reason="openssl is not on PATH")
def test_guide_makes_the_certificates_that_the_configuration_names(tmp_path: Path) -> None:
    run_script("".join(shell_blocks(GUIDE, "Make the certificates")), tmp_path, {})
    values = tomllib.loads((EXAMPLES / "node.toml").read_text())
    host = "keeper-1.example.net"
    for section in ("peer", "client"):
        certificate, key, authority = (
            Path(values[section][f"tls_{name}"]).name for name in ("certificate", "key", "ca")
        )
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(tmp_path / host / certificate, tmp_path / host / key)
        verify = f"openssl verify -x509_strict -verify_hostname {host} -CAfile {authority}"
        run_script(f"{verify} {host}/{certificate}", tmp_path, {})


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

    name, step_s = "RaftKeeperBackupsStopped", 240
    rules = [rule for rule in alert_rules() if rule["alert"] == name]
    moments = [
        {series: max(3600 * hour for hour in backup_hours if 3600 * hour <= now_s)}
        if backup_hours
        else {}
        for now_s in range(0, 28 * 3600, step_s)
    ]
    query = 'count by (alertname) (ALERTS{alertstate="firing"})'
    expected = [{"alertname": name}] if fires else []
    assert not check_query([{"name": "g", "rules": rules}], moments, step_s, query, expected)
