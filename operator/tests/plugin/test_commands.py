"""`kubectl raftkeeper`: what it shows, what it requests, and how it reports errors."""

import io
from datetime import UTC, datetime
from typing import Any

import pytest
from rich.console import Console
from rich.table import Table

from raftkeeper_operator.plugin import commands
from raftkeeper_operator.plugin.commands import CommandContext, TimedOut
from raftkeeper_operator.plugin.main import build_parser, open_console, run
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
    """Resources in memory. `responses` are the statuses that the operator writes, one for each read."""

    namespace = "default"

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
        self.created: list[tuple[str, Object]] = []
        self.backup_status: Object = {}

    def get(self, plural: str, name: str) -> Object:
        if plural != CLUSTERS:
            return {"spec": {"destination": {"s3": {"bucket": "b"}}}, "status": self.backup_status}
        if name not in self.clusters:
            raise RequestFailed(f"{name} not found")
        if self.annotated and self.responses:
            self.clusters[name]["status"] = self.responses.pop(0)
        return self.clusters[name]

    def list_all(self, plural: str) -> list[Object]:
        assert plural == CLUSTERS
        return list(self.clusters.values())

    def annotate(self, plural: str, name: str, annotations: dict[str, str]) -> None:
        assert (plural, name) == (CLUSTERS, "zoo")
        self.annotated |= annotations

    def create(self, plural: str, body: Object) -> Object:
        self.created.append((plural, body))
        return body


class Clock:
    """A clock that moves only when somebody sleeps."""

    def __init__(self) -> None:
        self.seconds = 0.0

    def sleep(self, seconds: float) -> None:
        self.seconds += seconds


def context_of(api: Resources) -> tuple[CommandContext, Console]:
    console = Console(record=True, width=160, force_terminal=False, highlight=False)
    clock = Clock()
    context = CommandContext(
        api, console, lambda: clock.seconds, clock.sleep, lambda: NOW, lambda: "t1"
    )
    return context, console


def shown(api: Resources, *line: str) -> str:
    """The output of a command line."""
    context, console = context_of(api)
    with console.capture() as captured:
        run(build_parser().parse_args(line), context)
    return captured.get()


def test_status_shows_members_zones_conditions_and_plan() -> None:
    """One page shows everything that is needed during an incident."""
    text = shown(Resources(STATUS), "status", "zoo")
    for words in (
        "Upgrading",
        "3/3 ready",
        "0.1.0 → 0.2.0",
        "zoo.default.svc:2181",
        "quorum lost",
        "DisruptionBlocked",
        "for 3m",
        "waits for: zoo-0 must catch up",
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


def test_status_shows_who_is_left_of_a_lost_majority_and_the_last_recovery() -> None:
    """A person can choose the survivor without reading JSON."""
    evidence = [
        {"pod": "zoo-2", "memberId": 3, "term": 7, "lastIndex": 90, "reachable": True},
        {"pod": "zoo-0", "memberId": 1, "term": 0, "lastIndex": 0, "reachable": False},
    ]
    lost = {"recovery": {"proposedSurvivor": "zoo-2", "evidence": evidence}}
    rows = shown(Resources(STATUS | lost), "status", "zoo").splitlines()
    cells = {row.split()[0]: row.split()[1:] for row in rows if row.startswith(("zoo-2", "zoo-0"))}
    assert cells == {"zoo-2": ["3", "7", "90", "yes"], "zoo-0": ["1", "-", "-", "no"]}
    assert "knows most: zoo-2" in rows
    order = {"order": "2@zoo-2.zoo-members.ns.svc:2888", "observedEpoch": 1}
    assert "recovery 2 of zoo-2: under way" in shown(
        Resources(STATUS | {"recovery": order}), "status", "zoo"
    )
    order["observedEpoch"] = 2
    assert "recovery 2 of zoo-2: done" in shown(
        Resources(STATUS | {"recovery": order}), "status", "zoo"
    )


def test_what_is_wrong_comes_first() -> None:
    """Conditions with a bad value are at the top."""
    text = shown(Resources(STATUS), "status", "zoo")
    assert text.index("RollingOut") < text.index("QuorumAvailable")
    assert "docs/runbook" not in text, "normal states have no runbook page"


def test_problem_condition_links_to_its_runbook_page() -> None:
    stalled = {
        "type": "Upgraded",
        "status": "False",
        "reason": "UpgradeStalled",
        "lastTransitionTime": "2026-01-01T00:00:00Z",
    }
    text = shown(Resources(STATUS | {"conditions": [stalled]}), "status", "zoo")
    assert "docs/runbook/upgrade-stalled.md" in text


def test_status_of_a_cluster_that_nobody_saw() -> None:
    """Without an operator the status is empty, and the output says so."""
    assert "no operator has looked at it" in shown(Resources(None), "status", "zoo")


def test_status_is_shown_of_a_spec_that_cannot_be_used() -> None:
    """People look at the status because of such errors."""
    api = Resources(STATUS)
    api.clusters["zoo"]["spec"] = {"replicas": "many"}
    text = shown(api, "status", "zoo")
    assert "3/3 ready, many wanted" in text
    assert "RollingOut" in text


def test_status_of_a_newer_operator_is_refused_in_a_sentence() -> None:
    """The message names the unknown value, and there is no stack trace."""
    with pytest.raises(
        RequestFailed, match=r"status of zoo is not understood at phase: .* plugin older"
    ):
        shown(Resources(STATUS | {"phase": "Teleporting"}), "status", "zoo")


def test_status_of_all_is_a_table() -> None:
    """Without a name there is one line for each cluster."""
    rows = shown(Resources(STATUS), "status").splitlines()
    assert rows[1].split()[:4] == ["zoo", "3/3", "zoo-1", "0.1.0"]


def test_members_are_listed_by_id() -> None:
    """The order in the status does not matter."""
    rows = shown(Resources(STATUS), "members", "zoo").splitlines()
    assert [row.split()[0] for row in rows[1:]] == ["1", "2"]


def test_plan_is_shown_until_nothing_is_left() -> None:
    """With --watch each plan is printed once, until nothing is left to do."""
    busy = STATUS | {"plan": {"action": "EvictPod", "reason": "RestartingPod", "message": "zoo-1"}}
    idle = STATUS | {
        "plan": {"reason": "Reconciled", "message": "everything is as the spec has it"}
    }
    api = Resources(STATUS, [STATUS, busy, busy, idle])
    api.annotated["x"] = "y"
    text = shown(api, "plan", "zoo", "--watch")
    assert text.count("EvictPod") == 1
    assert text.rstrip().endswith("everything is as the spec has it")


def test_waiting_has_an_end() -> None:
    """The command stops after its timeout, and the message says that the change may still happen."""
    with pytest.raises(TimedOut, match="may still happen"):
        shown(Resources(STATUS), "plan", "zoo", "--watch", "--timeout", "5")


def test_transfer_asks_once_and_tells_the_outcome() -> None:
    """The annotation has a token, and the command waits for the answer to this token."""
    other = {"name": "transfer-leader", "token": "t0", "outcome": "an old answer"}
    mine = {"name": "transfer-leader", "token": "t1", "outcome": "zoo-0 leads"}
    api = Resources(STATUS, [STATUS | {"requests": [other]}, STATUS | {"requests": [mine]}])
    assert shown(api, "transfer", "zoo", "--to", "zoo-0").strip() == "zoo-0 leads"
    assert api.annotated == {"raftkeeper.io/transfer-leader": "t1/zoo-0"}


def test_transfer_to_a_stranger_is_refused() -> None:
    """A pod that is no member cannot lead, so no request is sent."""
    api = Resources(STATUS)
    with pytest.raises(
        RequestFailed, match=r"no member of zoo; its members: zoo-1 \(2\), zoo-0 \(1\)"
    ):
        shown(api, "transfer", "zoo", "--to", "zoo-7")
    assert api.annotated == {}


def test_restart_is_an_annotation() -> None:
    """A new token gives the pods a new revision."""
    api = Resources(STATUS)
    assert "one by one" in shown(api, "restart", "zoo")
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
def test_backup_is_a_resource(flags: list[str], destination: dict[str, Any]) -> None:
    """The command creates a RaftKeeperBackup whose name contains the cluster and the time."""
    api = Resources(STATUS)
    shown(api, "backup", "zoo", *flags, "--no-wait")
    ((plural, body),) = api.created
    assert plural == "raftkeeperbackups"
    assert body["metadata"]["name"] == "zoo-20260501-120000"
    assert body["spec"] == {"cluster": "zoo", "destination": destination}


def test_backup_waits_for_its_end() -> None:
    """The command prints what was stored, or fails with the operator's reason."""
    api = Resources(STATUS)
    api.backup_status = {"phase": "Succeeded", "znodes": 5, "bytes": 100, "location": "s3://b/x"}
    text = shown(api, "backup", "zoo", "--to-claim", "c")
    assert "5 znodes, 100 bytes at s3://b/x" in " ".join(text.split())
    api.backup_status = {"phase": "Failed", "message": "the bucket refused"}
    with pytest.raises(RequestFailed, match="the bucket refused"):
        shown(api, "backup", "zoo", "--to-claim", "c")


def test_backup_of_no_cluster_is_refused() -> None:
    """If the cluster does not exist, no backup is created."""
    api = Resources(STATUS)
    with pytest.raises(RequestFailed):
        shown(api, "backup", "zo", "--to-claim", "c")
    assert api.created == []


def test_tokens_differ() -> None:
    """So the operator can tell two requests of one person apart."""
    context = CommandContext(Resources(STATUS), Console())
    assert context.token() != context.token()
    assert commands.TRANSFER == "transfer-leader"


def test_namespace_may_stand_before_or_behind() -> None:
    """This is the same as with kubectl."""
    parser = build_parser()
    assert parser.parse_args(["-n", "a", "status"]).namespace == "a"
    assert parser.parse_args(["status", "zoo", "-n", "b"]).namespace == "b"
    assert parser.parse_args(["status"]).namespace is None


def test_in_a_pipe_a_line_is_as_long_as_its_text() -> None:
    """So `grep` finds whole messages."""
    text, file = "a message of many words " * 20, io.StringIO()
    table = Table("MESSAGE")
    table.add_row(text)
    open_console(file).print(table)
    assert text.strip() in file.getvalue()
