"""Tests for `kubectl raftkeeper recover`, against the operator's rules and its model of a cluster."""

from collections.abc import Callable
from dataclasses import replace
from datetime import timedelta

import pytest
from tests.manifests.clusters import make_cluster
from tests.model.run import Run
from tests.model.test_lost_files import with_losses
from tests.model.world import World, first_desired, want
from tests.plugin.test_commands import NOW, Resources, context_of

from raftkeeper_operator.api.backup import BackupSpec
from raftkeeper_operator.api.labels import RECOVER
from raftkeeper_operator.decide.facts import Facts
from raftkeeper_operator.decide.forced_recovery.recovery_requests import answer_to_request
from raftkeeper_operator.decide.rules import decide
from raftkeeper_operator.observe.observed_backups import ObservedBackup, ObservedBackups
from raftkeeper_operator.observe.spec import read_previous_status
from raftkeeper_operator.plugin.commands import TimedOut
from raftkeeper_operator.plugin.main import build_parser, run
from raftkeeper_operator.plugin.resources_api import Object, RequestFailed, Unavailable
from raftkeeper_operator.report.backup_status import last_backup
from raftkeeper_operator.report.verdict import merge_conditions

BACKUP_SPEC = BackupSpec.model_validate(
    {"cluster": "x", "destination": {"volume": {"claimName": "backups"}}}
)


class Cluster(Resources):
    """A modeled cluster of three members, whose operator reconciles once whenever the plugin reads it."""

    def __init__(self) -> None:
        super().__init__()
        self.world = World(first_desired(3, ()))
        self.model = Run(self.world, decide)
        self.model.work(30)
        self.answers: list[Object] = []
        self.prompts: list[str] = []
        self.output = ""
        self.more_status: Object = {}
        self.on_get: Callable[[], None] = lambda: None

    def get(self, plural: str, name: str) -> Object:
        self.on_get()
        world = self.world
        if answer := answer_to_request(Facts(world.observe())):
            row = {
                "token": world.recovery_request,
                "result": answer.result,
                "outcome": answer.message,
            }
            self.answers = [{"name": "recover", **row}]
        plan = self.model.step()
        if not self.model.acted:
            world.tick()
        return {
            "metadata": {"name": name, "uid": world.uid, "generation": world.generation},
            "spec": {"hibernate": world.desired.hibernate},
            "status": {
                "observedGeneration": world.generation,
                "clusterId": world.previous.cluster_id,
                "plan": {"reason": plan.reason, "message": plan.message},
                "recovery": world.offer.model_dump(),
                "requests": self.answers,
                **self.more_status,
            },
        }

    def annotate(self, plural: str, name: str, annotations: dict[str, str]) -> None:
        self.world.recovery_request = self.world.consent = annotations[RECOVER]
        self.world.recovery_requests.append(self.world.recovery_request)

    def recover(self, *flags: str, typed: tuple[str | Callable[[], str], ...] = ()) -> None:
        """Run the command, and answer its questions with `typed`."""
        answers = list(typed)

        def ask(prompt: str) -> str:
            self.prompts.append(prompt)
            answer = answers.pop(0)
            return answer() if callable(answer) else answer

        context, console = context_of(self, width=80)
        try:
            run(build_parser().parse_args(["recover", "x", *flags]), replace(context, ask=ask))
        finally:
            self.output = console.export_text()
        assert not answers


def without_majority() -> Cluster:
    cluster = Cluster()
    cluster.model.move("lose many", 0)
    cluster.model.work(8)
    return cluster


def isolated_with_older_copy() -> Cluster:
    """Return an isolated cluster in which x-1 is behind the others."""
    cluster = Cluster()
    cluster.model.isolate()
    cluster.model.work(16)
    cluster.world.kube.claims["data-x-1"].disk.last_index -= 5
    return cluster


def test_recovery_shows_the_copies_asks_and_waits_for_the_result() -> None:
    cluster = without_majority()
    cluster.recover(typed=("x",))
    assert cluster.world.offer.phase == "Completed"
    for text in (
        "x-2   Intact",
        "x-0   Empty",
        "Survivor: x-2",
        "are lost",
        "Kafka",
        "x is recovered",
    ):
        assert text in cluster.output


@pytest.mark.parametrize("answer", ["", "y", "yes"])
def test_nothing_is_requested_unless_the_name_is_typed(answer: str) -> None:
    cluster = without_majority()
    with pytest.raises(RequestFailed, match="canceled"):
        cluster.recover(typed=(answer,))
    assert not cluster.world.recovery_requests


def test_healthy_cluster_is_not_recovered() -> None:
    cluster = Cluster()
    with pytest.raises(RequestFailed, match="has a leader"):
        cluster.recover("--yes")
    assert not cluster.world.recovery_requests


def lose_files(cluster: Cluster, pod: str) -> None:
    """Let a pod report lost files from now on, and put the resulting conditions in the status."""
    world = cluster.world
    observe, uid = world.observe, world.kube.pods[pod].uid
    world.observe = lambda: with_losses(observe(), {uid})  # type: ignore[method-assign]
    cluster.model.step()
    cluster.more_status = {"conditions": merge_conditions([], cluster.model.conditions, 1, 0)}


@pytest.mark.parametrize("flags", [(), ("--survivor", "x-2"), ("--restored",)])
def test_no_recovery_is_offered_while_a_pod_has_lost_files(flags: tuple[str, ...]) -> None:
    cluster = without_majority()
    lose_files(cluster, "x-2")
    with pytest.raises(RequestFailed, match=r"x-2 has lost files.*files-missing\.md"):
        cluster.recover(*flags)
    assert (cluster.prompts, cluster.world.recovery_requests) == ([], [])
    assert "Intact" not in cluster.output


def test_command_ends_if_lost_files_hold_a_recovery_in_progress() -> None:
    cluster = without_majority()
    cluster.model.force()
    cluster.model.step()
    lose_files(cluster, "x-2")
    with pytest.raises(RequestFailed, match=r"on hold: x-2 has lost files.*files-missing\.md"):
        cluster.recover()


def test_older_survivor_takes_a_confirmation_that_yes_does_not_give() -> None:
    cluster = isolated_with_older_copy()
    with pytest.raises(RequestFailed, match="canceled"):
        cluster.recover("--yes", "--survivor", "x-1", typed=("x",))
    assert "Warning: it is behind x-0, x-2" in cluster.output
    cluster.recover("--yes", "--survivor", "x-1", typed=("x-1",))
    assert cluster.world.ensemble.members[0].pod == "x-1"


def test_copies_are_shown_again_if_they_change_before_the_answer() -> None:
    cluster = isolated_with_older_copy()

    def answer_late() -> str:
        cluster.world.kube.claims["data-x-1"].disk.last_index += 50
        return "x"

    cluster.recover(typed=(answer_late, "x"))
    assert cluster.output.index("Survivor: x-0") < cluster.output.index("Survivor: x-1")
    assert [old.cluster_id for old in cluster.world.replaced] == ["cluster-1"]


def test_command_waits_for_a_silent_pod_unless_a_survivor_is_named() -> None:
    cluster = Cluster()
    cluster.world.kube.slow_pods = {"x-1"}
    with pytest.raises(TimedOut, match=r"no recovery was requested.*waiting for x-1"):
        cluster.recover("--restored", "--yes", "--timeout", "40s")
    cluster.recover("--yes", "--survivor", "x-2", "--accept-older-copy")
    assert "x-1 may have a more recent log" in cluster.output
    assert cluster.world.offer.phase == "Completed"


def test_restore_of_a_hibernated_cluster_takes_two_runs() -> None:
    cluster = Cluster()
    want(cluster.world, hibernate=True)
    cluster.recover("--restored", typed=("x",))
    assert cluster.world.is_isolated is True
    assert "Restore the volumes now" in cluster.output
    want(cluster.world, hibernate=False)
    cluster.recover(typed=("x",))
    assert cluster.world.offer.phase == "Completed"


def test_restore_is_not_advised_while_the_hibernation_is_on_hold() -> None:
    cluster = Cluster()
    want(cluster.world, hibernate=True)
    cluster.more_status = {"phase": "Blocked", "plan": {"reason": "Held", "message": "set a field"}}
    with pytest.raises(RequestFailed, match="x is not hibernated: set a field"):
        cluster.recover("--restored", typed=("x",))
    assert not cluster.world.recovery_requests


def test_command_says_why_no_recovery_is_possible_while_it_waits_for_a_majority() -> None:
    cluster = Cluster()
    cluster.world.kube.slow_pods = {"x-1", "x-2"}
    for hibernate in (True, False):
        want(cluster.world, hibernate=hibernate)
        cluster.model.work(12)
    with pytest.raises(TimedOut, match=r"waiting for x-1.*quorum-lost\.md"):
        cluster.recover("--timeout", "5s")


def test_prompts_name_the_cluster_and_warn_that_it_is_serving() -> None:
    cluster = Cluster()
    members = [{"id": 1, "pod": "x-0", "role": "leader", "state": "Healthy", "clients": 42}]
    cluster.more_status = {"leader": {"id": 1, "pod": "x-0"}, "members": members}
    with pytest.raises(RequestFailed, match="canceled"):
        cluster.recover("--restored", typed=("",))
    assert "Cluster x (namespace default, context production)" in cluster.output
    assert "x is serving: x-0 is its leader, and it has 42 clients" in cluster.output


def back_up(cluster: Cluster, *, indexes: int = 0, terms: int = 0, **fields: str) -> int:
    """Record a backup that is this far ahead of x-2, and return its index."""
    world = cluster.world
    node = Facts(world.observe()).node_in("x-2")
    assert node is not None
    backup = ObservedBackup(
        *("nightly", "uid", 1, BACKUP_SPEC, "Succeeded", 2),
        cluster_id=fields.get("cluster_id", node.cluster_id),
        index=node.last_index + indexes,
        term=node.last_term + terms,
    )
    slower = replace(backup, name="slower", index=1, term=1, completed_ms=3)
    former = replace(backup, name="former", index=10**6, cluster_id="former", completed_ms=1)
    cluster.more_status = last_backup(ObservedBackups(0, backups=(backup, slower, former)), {})
    written = read_previous_status({"status": cluster.more_status}, make_cluster().names)
    world.previous = replace(world.previous, last_backup=written.last_backup)
    return backup.index


@pytest.mark.parametrize(("indexes", "terms"), [(1, 0), (-1, 1), (5, 1)])
def test_copy_that_is_behind_the_backup_is_kept_only_on_request(indexes: int, terms: int) -> None:
    cluster = without_majority()
    back_up(cluster, indexes=indexes, terms=terms)
    with pytest.raises(RequestFailed, match="no copy is known to be the most recent"):
        cluster.recover("--yes")
    assert "the backup nightly is more recent" in " ".join(cluster.output.split())
    with pytest.raises(RequestFailed, match="canceled"):
        cluster.recover("--yes", "--survivor", "x-2", typed=("",))
    assert not cluster.world.recovery_requests
    cluster.recover("--yes", "--survivor", "x-2", "--accept-older-copy")
    assert cluster.world.offer.phase == "Completed"


@pytest.mark.parametrize("indexes", [0, -1])
def test_backup_that_the_survivor_includes_is_only_shown(indexes: int) -> None:
    cluster = without_majority()
    index = back_up(cluster, indexes=indexes)
    cluster.recover("--yes")
    assert f"The last backup, nightly, has the entries up to index {index}" in cluster.output
    assert cluster.world.offer.phase == "Completed"


def test_backup_of_another_ensemble_is_not_compared() -> None:
    cluster = without_majority()
    back_up(cluster, indexes=100, cluster_id="earlier")
    cluster.recover("--yes")
    assert "nightly" not in cluster.output
    assert cluster.world.offer.phase == "Completed"


def test_newer_backup_does_not_hold_a_return_to_restored_volumes() -> None:
    cluster = isolated_with_older_copy()
    index = back_up(cluster, indexes=100)
    cluster.recover("--yes")
    assert f"has the entries up to index {index}" in cluster.output
    assert cluster.world.offer.phase == "Completed"


def test_outdated_status_is_not_believed() -> None:
    cluster = Cluster()
    cluster.more_status = {"readyReplicas": 3}
    with pytest.raises(TimedOut, match=r"waiting for the operator\. The status is out of date"):
        cluster.recover("--restored", "--yes", "--timeout", "20s")
    assert "restoring-volumes" not in cluster.output
    assert not cluster.world.recovery_requests


def fail_once_recovering(cluster: Cluster, error: BaseException) -> None:
    errors = [error]

    def on_get() -> None:
        if cluster.answers and cluster.world.offer.phase == "Recovering" and errors:
            raise errors.pop()

    cluster.on_get = on_get


def test_interrupted_command_says_that_the_recovery_continues_and_follows_it_again() -> None:
    cluster = without_majority()
    fail_once_recovering(cluster, KeyboardInterrupt())
    with pytest.raises(KeyboardInterrupt):
        cluster.recover("--yes")
    assert "The recovery continues" in cluster.output
    cluster.recover()
    assert "A recovery from x-2 was already requested" in cluster.output
    assert "x is recovered" in cluster.output
    assert len(cluster.world.recovery_requests) == 1


def test_command_outlasts_a_restart_of_the_api_server() -> None:
    cluster = without_majority()
    fail_once_recovering(cluster, Unavailable("cannot reach the API server"))
    cluster.recover("--yes")
    assert "x is recovered" in cluster.output


def test_completed_recovery_is_reported_only_while_it_is_recent() -> None:
    cluster = without_majority()
    cluster.recover("--yes")
    cluster.more_status = {"leader": {"id": 4, "pod": "x-2"}}
    cluster.answers[0]["at"] = (NOW - timedelta(minutes=5)).isoformat()
    cluster.recover()
    assert "x is recovered" in cluster.output
    cluster.answers[0]["at"] = (NOW - timedelta(days=1)).isoformat()
    with pytest.raises(RequestFailed, match="has a leader"):
        cluster.recover()


def test_recovery_from_deleted_nodes_ends_with_the_command_for_their_claims() -> None:
    cluster = Cluster()
    for pod in ("x-0", "x-1"):
        cluster.world.lose_node(pod)
    cluster.model.work(8)
    cluster.recover("--yes")
    assert "kubectl delete pvc data-x-0 data-x-1 --wait=false -n ns" in " ".join(
        cluster.output.split()
    )


def test_heartbeat_that_advances_outweighs_the_local_clock() -> None:
    cluster = without_majority()
    beats = ((NOW - timedelta(hours=1, minutes=-beat // 5)).isoformat() for beat in range(1_000))

    def on_get() -> None:
        cluster.more_status = {"readyReplicas": 0, "observedAt": next(beats)}

    cluster.on_get = on_get
    cluster.recover("--yes", "--timeout", "100s")
    assert "x is recovered" in cluster.output
