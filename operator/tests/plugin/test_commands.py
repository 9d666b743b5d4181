"""Tests for the `kubectl raftkeeper` commands."""

import io
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pytest
from rich.console import Console
from rich.table import Table
from tests.clock import Clock

from raftkeeper_operator.plugin import commands
from raftkeeper_operator.plugin.commands import CommandContext, TimedOut
from raftkeeper_operator.plugin.main import build_parser, main, open_console, run
from raftkeeper_operator.plugin.resources_api import CLUSTERS, Object, RequestFailed

NOW = datetime(2026, 5, 1, 12, 0, tzinfo=UTC)

STATUS: Object = {
    "observedGeneration": 3,
    "phase": "Upgrading",
    "ready": "3/3",
    "version": "0.1.0",
    "targetVersion": "0.2.0",
    "revision": "new",
    "zonesSummary": "a:1 b:2",
    "leader": {"id": 2, "pod": "zoo-1"},
    "members": [
        {"id": 2, "pod": "zoo-1", "role": "leader", "state": "Healthy", "revision": "old"},
        {"id": 1, "pod": "zoo-0", "role": "follower", "state": "Lagging", "lag": 7, "zone": "a"},
    ],
    "zones": [
        {"name": "a", "voters": 1, "canLose": True},
        {"name": "b", "voters": 2, "canLose": False},
    ],
    "conditions": [
        {
            "type": "Ready",
            "status": "True",
            "reason": "QuorumAvailable",
            "message": "a leader serves",
            "lastTransitionTime": "2026-05-01T11:00:00Z",
        },
        {
            "type": "Upgraded",
            "status": "False",
            "reason": "RollingOut",
            "message": "1 of 3 pods runs the new revision",
            "lastTransitionTime": "2026-05-01T11:59:00Z",
        },
    ],
    "plan": {
        "reason": "DisruptionBlocked",
        "message": "zoo-1 is next",
        "blockedBy": ["zoo-0 must catch up"],
        "since": "2026-05-01T11:57:00Z",
    },
    "retiredVolumes": [{"claim": "data-zoo-3", "memberId": 4}],
    "endpoints": {"client": "zoo.default.svc:2181"},
}


class Resources:
    """An in-memory fake of the custom resource API.

    Once the test annotates the cluster or changes its spec, each `get` returns the next status from `responses`.
    This simulates the operator's progress.
    """

    namespace = "default"
    context = "production"

    def __init__(self, status: Object | None = None, responses: list[Object] | None = None) -> None:
        self.clusters: dict[str, Object] = {
            "zoo": {
                "metadata": {"name": "zoo", "generation": 3},
                "spec": {"replicas": 3},
                "status": status,
            }
        }
        self.responses = responses or []
        self.annotated: dict[str, str] = {}
        self.changed: Object = {}
        self.created: list[tuple[str, Object]] = []
        self.backup_status: Object = {}
        self.pods: list[Object] = []

    def get(self, plural: str, name: str) -> Object:
        if plural != CLUSTERS:
            return {"spec": {"destination": {"s3": {"bucket": "b"}}}, "status": self.backup_status}
        if name not in self.clusters:
            raise RequestFailed(f"{name} not found")
        if (self.annotated or self.changed) and self.responses:
            self.clusters[name]["status"] = self.responses.pop(0)
        return self.clusters[name]

    def list_all(self, plural: str) -> list[Object]:
        assert plural == CLUSTERS
        return list(self.clusters.values())

    def list_member_pods(self, cluster: str) -> list[Object]:
        return self.pods

    def annotate(self, plural: str, name: str, annotations: dict[str, str]) -> None:
        assert (plural, name) == (CLUSTERS, "zoo")
        self.annotated |= annotations

    def change_spec(self, plural: str, name: str, spec: Object) -> Object:
        assert (plural, name) == (CLUSTERS, "zoo")
        self.changed = spec
        return {"metadata": {"generation": 4}}

    def create(self, plural: str, body: Object) -> Object:
        self.created.append((plural, body))
        return body


def context_of(api: Resources, width: int = 160) -> tuple[CommandContext, Console]:
    console = Console(record=True, width=width, force_terminal=False, highlight=False)
    clock = Clock()
    context = CommandContext(api, console, clock, clock.sleep, lambda: NOW, lambda: "t1")
    return context, console


def output_of(api: Resources, *line: str, width: int = 160) -> str:
    """Run a command and return its output."""
    context, console = context_of(api, width)
    with console.capture() as captured:
        run(build_parser().parse_args(line), context)
    return captured.get()


def test_status_shows_members_zones_conditions_and_plan() -> None:
    text = output_of(Resources(STATUS), "status", "zoo")
    for words in (
        "Upgrading",
        "3/3 ready",
        "0.1.0 → 0.2.0",
        "zoo.default.svc:2181",
        "quorum lost",
        "DisruptionBlocked",
        "for 3m",
        "blocked by: zoo-0 must catch up",
        "data-zoo-3",
    ):
        assert words in text, words
    rows = text.splitlines()
    assert next(row for row in rows if row.startswith("1 ")).split()[1:6] == [
        "zoo-0",
        "a",
        "follower",
        "Lagging",
        "7",
    ]


def test_status_shows_the_tls_connection_string_if_there_is_no_plaintext_port() -> None:
    tls = {"clientTls": "zoo.default.svc:2281"}
    for endpoints, port in ((tls, 2281), (tls | {"client": "zoo.default.svc:2181"}, 2181)):
        text = output_of(Resources(STATUS | {"endpoints": endpoints}), "status", "zoo")
        assert f"clients connect to zoo.default.svc:{port}" in text


def test_status_shows_recovery_progress() -> None:
    copies = [
        {"pod": "zoo-2", "state": "Intact", "term": 7, "lastIndex": 90, "canSurvive": True},
        {"pod": "zoo-0", "state": "Lost", "problem": "gone"},
    ]
    lost = {"recovery": {"proposedSurvivor": "zoo-2", "copies": copies}}
    rows = output_of(Resources(STATUS | lost), "status", "zoo").splitlines()
    cells = {row.split()[0]: row.split()[1:] for row in rows if row.startswith(("zoo-2", "zoo-0"))}
    assert cells == {"zoo-2": ["Intact", "7", "90"], "zoo-0": ["Lost", "-", "-", "gone"]}
    assert "proposed survivor: zoo-2" in rows
    assert any("Kafka" in row for row in rows)
    last = {"recovery": {"phase": "Completed", "epoch": 2, "survivor": "zoo-2"}}
    assert "recovery 2 from zoo-2: Completed" in output_of(
        Resources(STATUS | last), "status", "zoo"
    )


def test_status_lists_unhealthy_conditions_first() -> None:
    text = output_of(Resources(STATUS), "status", "zoo")
    assert text.index("RollingOut") < text.index("QuorumAvailable")
    assert "docs/runbook" not in text, "normal states have no runbook page"


def test_problem_condition_links_to_its_runbook_page() -> None:
    stalled = {
        "type": "Upgraded",
        "status": "False",
        "reason": "UpgradeStalled",
        "lastTransitionTime": "2026-01-01T00:00:00Z",
    }
    text = output_of(Resources(STATUS | {"conditions": [stalled]}), "status", "zoo")
    assert "docs/runbook/upgrade-stalled.md" in text


def test_status_does_not_split_reasons_or_runbook_paths_at_80_columns() -> None:
    unbalanced = {
        "type": "ZoneFaultTolerant",
        "status": "False",
        "reason": "ZonesUnbalanced",
        "message": "the quorum is lost if this zone fails: zone-1 (3 of 5 voters)",
        "lastTransitionTime": "2026-01-01T00:00:00Z",
    }
    valid = {"type": "CertificatesValid", "status": "True", "reason": "CertificatesCurrent"}
    api = Resources(STATUS | {"conditions": [unbalanced, unbalanced | valid]})
    text = output_of(api, "status", "zoo", width=80)
    assert "CertificatesCurrent" in text
    assert "docs/runbook/zones-unbalanced.md" in text


def test_status_says_when_the_cluster_has_not_been_reconciled_yet() -> None:
    assert "has not been reconciled yet" in output_of(Resources(None), "status", "zoo")


def test_status_works_with_an_invalid_spec() -> None:
    api = Resources(STATUS)
    api.clusters["zoo"]["spec"] = {"replicas": "many"}
    text = output_of(api, "status", "zoo")
    assert "3/3 ready, many desired" in text
    assert "RollingOut" in text


def test_unknown_phase_error_suggests_that_the_plugin_is_outdated() -> None:
    with pytest.raises(
        RequestFailed, match=r"cannot parse field phase in the status of zoo: .* plugin is older"
    ):
        output_of(Resources(STATUS | {"phase": "Teleporting"}), "status", "zoo")


def test_status_without_a_name_lists_all_clusters() -> None:
    rows = output_of(Resources(STATUS), "status").splitlines()
    assert rows[1].split()[:4] == ["zoo", "3/3", "zoo-1", "0.1.0"]


def test_members_command_sorts_members_by_id() -> None:
    rows = output_of(Resources(STATUS), "members", "zoo").splitlines()
    assert [row.split()[0] for row in rows[1:]] == ["1", "2"]


def test_plan_watch_prints_each_plan_once() -> None:
    busy = STATUS | {"plan": {"action": "EvictPod", "reason": "RestartingPod", "message": "zoo-1"}}
    idle = STATUS | {"plan": {"reason": "Reconciled", "message": "the cluster matches its spec"}}
    api = Resources(STATUS, [STATUS, busy, busy, idle])
    api.annotated["x"] = "y"
    text = output_of(api, "plan", "zoo", "--watch")
    assert text.count("EvictPod") == 1
    assert text.rstrip().endswith("the cluster matches its spec")


def test_plan_watch_times_out() -> None:
    with pytest.raises(TimedOut, match="may still complete"):
        output_of(Resources(STATUS), "plan", "zoo", "--watch", "--timeout", "5")


def test_transfer_command_ignores_the_result_of_an_earlier_request() -> None:
    other = {"name": "transfer-leader", "token": "t0", "outcome": "an old answer"}
    mine = {"name": "transfer-leader", "token": "t1", "outcome": "zoo-0 leads"}
    api = Resources(STATUS, [STATUS | {"requests": [other]}, STATUS | {"requests": [mine]}])
    assert output_of(api, "transfer", "zoo", "--to", "zoo-0").strip() == "zoo-0 leads"
    assert api.annotated == {"raftkeeper.io/transfer-leader": "t1/zoo-0"}


def test_leadership_transfer_to_a_non_member_is_rejected() -> None:
    api = Resources(STATUS)
    with pytest.raises(
        RequestFailed, match=r"not a member of zoo; members: zoo-1 \(2\), zoo-0 \(1\)"
    ):
        output_of(api, "transfer", "zoo", "--to", "zoo-7")
    assert api.annotated == {}


def test_restart_sets_the_restart_annotation() -> None:
    api = Resources(STATUS)
    assert "rolling restart" in output_of(api, "restart", "zoo")
    assert api.annotated == {"raftkeeper.io/restart": "t1"}


@pytest.mark.parametrize(
    ("flags", "destination"),
    [
        (["--to-claim", "c", "--path", "zoo"], {"volume": {"claimName": "c", "path": "zoo"}}),
        (
            ["--to-bucket", "b", "--region", "r", "--credentials-secret", "s"],
            {"s3": {"bucket": "b", "prefix": "", "region": "r", "credentialsSecret": "s"}},
        ),
        (["--from-schedule", "nightly"], {"s3": {"bucket": "b"}}),
    ],
)
def test_backup_creates_a_backup_resource(flags: list[str], destination: dict[str, Any]) -> None:
    api = Resources(STATUS)
    output_of(api, "backup", "zoo", *flags, "--no-wait")
    ((plural, body),) = api.created
    assert plural == "raftkeeperbackups"
    assert body["metadata"]["name"] == "zoo-20260501-120000"
    assert body["spec"] == {"cluster": "zoo", "destination": destination}


def test_backup_waits_and_reports_the_result() -> None:
    api = Resources(STATUS)
    api.backup_status = {"phase": "Succeeded", "znodes": 5, "bytes": 100, "location": "s3://b/x"}
    text = output_of(api, "backup", "zoo", "--to-claim", "c")
    assert "5 znodes, 100 bytes at s3://b/x" in " ".join(text.split())
    api.backup_status = {"phase": "Failed", "message": "access denied"}
    with pytest.raises(RequestFailed, match="access denied"):
        output_of(api, "backup", "zoo", "--to-claim", "c")


def test_backup_that_does_not_finish_is_reported_with_its_cause() -> None:
    api = Resources(STATUS)
    api.backup_status = {"phase": "Running", "message": "claim c not found"}
    with pytest.raises(TimedOut, match=r"did not finish.*claim c not found"):
        output_of(api, "backup", "zoo", "--to-claim", "c", "--timeout", "5s")


def test_backup_of_a_missing_cluster_is_rejected() -> None:
    api = Resources(STATUS)
    with pytest.raises(RequestFailed):
        output_of(api, "backup", "zo", "--to-claim", "c")
    assert api.created == []


def test_each_plugin_request_gets_a_unique_token() -> None:
    context = CommandContext(Resources(STATUS), Console())
    assert context.token() != context.token()
    assert commands.TRANSFER == "transfer-leader"


def test_namespace_flag_is_accepted_before_or_after_the_command() -> None:
    parser = build_parser()
    assert parser.parse_args(["-n", "a", "status"]).namespace == "a"
    assert parser.parse_args(["status", "zoo", "-n", "b"]).namespace == "b"
    assert parser.parse_args(["status"]).namespace is None


def test_piped_output_is_not_wrapped() -> None:
    text, file = "a message of many words " * 20, io.StringIO()
    table = Table("MESSAGE")
    table.add_row(text)
    open_console(file).print(table)
    assert text.strip() in file.getvalue()


def importing(phase: str, *then: str) -> Resources:
    """Return a fake API with a cluster whose import is in `phase`.

    `then` lists the phases that the import will report after the next spec change.
    """
    stale = {"observedGeneration": 3, "import": {"phase": "Failed", "message": "an old error"}}
    later = [{"observedGeneration": 4, "import": {"phase": p, "message": "why"}} for p in then]
    api = Resources({"observedGeneration": 3, "import": {"phase": phase}}, [stale, *later])
    api.clusters["zoo"]["spec"]["bootstrap"] = {"import": {"cutover": False}}
    return api


def test_cutover_ignores_stale_status_and_reports_the_final_result() -> None:
    api = importing("ReadyForCutover", "CuttingOver", "Completed")
    assert "import Completed: why" in output_of(api, "cutover", "zoo")
    assert api.changed == {"bootstrap": {"import": {"cutover": True}}}
    with pytest.raises(RequestFailed, match="why"):
        output_of(importing("ReadyForCutover", "Failed"), "cutover", "zoo")
    with pytest.raises(RequestFailed, match="why"):
        output_of(
            importing("ReadyForCutover", "AwaitingClients", "ClientsMissing"), "cutover", "zoo"
        )


def test_cutover_is_not_requested_during_the_initial_copy() -> None:
    api = importing("Copying")
    with pytest.raises(RequestFailed, match="is in phase Copying, expected ReadyForCutover"):
        output_of(api, "cutover", "zoo")
    assert not api.changed


def test_cutover_can_be_canceled_only_before_it_completes() -> None:
    api = importing("Failed", "Pending", "ReadyForCutover")
    assert "ReadyForCutover" in output_of(api, "cutover", "zoo", "--cancel")
    assert api.changed == {"bootstrap": {"import": {"cutover": False}}}
    with pytest.raises(RequestFailed, match="already completed"):
        output_of(importing("CuttingOver", "Completed"), "cutover", "zoo", "--cancel")


def test_timeout_is_a_duration_or_a_number_of_seconds(capsys: pytest.CaptureFixture[str]) -> None:
    parse = build_parser().parse_args
    for text, seconds in {"90": 90, "0.5": 0.5, "1d": 86_400}.items():
        assert parse(["plan", "zoo", "--timeout", text]).timeout == seconds
    with pytest.raises(SystemExit):
        parse(["plan", "zoo", "--timeout", "1w"])
    assert "invalid duration '1w'" in capsys.readouterr().err


@pytest.mark.parametrize("words", [["--survivor", ""], ["--survivor="], ["-n", ""]])
def test_empty_value_is_a_usage_error(
    words: list[str], capsys: pytest.CaptureFixture[str], tmp_path: Path
) -> None:
    with pytest.raises(SystemExit, match="2"):
        main(["recover", "zoo", f"--kubeconfig={tmp_path}/missing", *words])
    assert "is empty" in capsys.readouterr().err
