"""Puts a real member into each state, and checks every surface against what a client experiences.

See docs/design/sessions.md#the-serving-state.
"""

import json
import subprocess
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from functools import partial
from pathlib import Path
from typing import Any

import pytest
from tests.integration.small_disk import fill, node_on_small_disk

from harness.cluster import Node
from harness.cluster.admin import AdminEnsemble, EnsembleClient
from harness.cluster.node import SECRET, TOKEN
from harness.polling import wait_until
from harness.raw_client import RawClient
from harness.sync_delay import SyncDelay
from raftkeeper.client.admin import Access, AdminClient, AdminError
from raftkeeper.client.health import Health, assess_reports
from raftkeeper.client.probes import probe_ensemble
from raftkeeper.diagnostics.service import Diagnostics
from raftkeeper.protocol import admin_routes as routes
from raftkeeper.protocol import wire
from raftkeeper.protocol.admin_models import ensemble as models
from raftkeeper.protocol.admin_models.history import LogQuery
from raftkeeper.protocol.serving_state import ServingState
from raftkeeper.server.clients.startup_responder import NOT_SERVING
from raftkeeper.storage import DataDirectory, DataFault, StorageOptions

ROOT = Path(__file__).parents[3]
FOREVER_MS = 600_000
AS_IN_THE_IMAGES: dict[str, Any] = {"four_letter_ruok_while_starting": "true"}

Stage = Callable[[Path], AbstractContextManager[Node]]
"""Starts the processes for one state in a directory, and yields the member that will enter the state."""


@contextmanager
def healthy(directory: Path) -> Iterator[Node]:
    with AdminEnsemble(directory) as ensemble:
        yield ensemble.nodes[2]


@contextmanager
def awaiting_a_migration(directory: Path) -> Iterator[Node]:
    with AdminEnsemble(directory, ensemble_hold="true", client_read_only_mode="true") as ensemble:
        yield ensemble.nodes[2]


@contextmanager
def loading_forever(directory: Path) -> Iterator[Node]:
    with Node(directory, admin=True, **AS_IN_THE_IMAGES) as node:
        node.kill()
        delay = SyncDelay(directory / "sync_delay")
        # Locking the directory takes an fsync, and so does each of several steps of the recovery.
        delay.set(2_000)
        node.environment |= delay.environment
        node.launch()
        wait_until(lambda: node.readiness()[0], "the HTTP port is open")
        delay.set(FOREVER_MS)
        yield node


@contextmanager
def first_of_three(directory: Path) -> Iterator[Node]:
    node = AdminEnsemble(directory, **AS_IN_THE_IMAGES).nodes[1]
    try:
        yield node.launch()
    finally:
        node.close()


@contextmanager
def last_of_three(directory: Path, **settings: object) -> Iterator[Node]:
    with AdminEnsemble(directory, **settings) as ensemble:
        ensemble.nodes[1].kill()
        ensemble.nodes[3].kill()
        yield ensemble.nodes[2]


@contextmanager
def following_a_leader_without_a_quorum(directory: Path) -> Iterator[Node]:
    ensemble = AdminEnsemble(directory, size=4)
    # This leader keeps sending heartbeats for 15 s before it steps down.
    ensemble.nodes[4].settings |= {"ensemble_tick_ms": 150, "ensemble_election_ticks": 100}
    with ensemble:
        ensemble.make_leader(4)
        ensemble.nodes[1].freeze()
        ensemble.nodes[3].freeze()
        yield ensemble.nodes[2]


@contextmanager
def restarted_without_a_link_to_a_follower(directory: Path) -> Iterator[Node]:
    """Restart member 2 with a peer secret that only member 1 has."""
    ensemble, other_secret = AdminEnsemble(directory), "s" * 40
    first, second = (ensemble.nodes[one].settings["peer_secret_file"] for one in (1, 2))
    Path(first).write_text(f"{SECRET}\n{other_secret}\n")
    ensemble.nodes[1].settings["ensemble_priority"] = 2
    with ensemble:
        ensemble.make_leader(1)
        ensemble.nodes[2].kill()
        Path(second).write_text(other_secret)
        yield ensemble.nodes[2].launch()


@contextmanager
def drained(directory: Path) -> Iterator[Node]:
    with AdminEnsemble(directory) as ensemble:
        ensemble.client().ask(ensemble.endpoint(2), "POST", "/v1/drain")
        yield ensemble.nodes[2]


@contextmanager
def removed(directory: Path) -> Iterator[Node]:
    with AdminEnsemble(directory) as ensemble:
        ensemble.client().change(routes.REMOVE_MEMBER, models.ChangeMember(id=2), None)
        yield ensemble.nodes[2]


@contextmanager
def on_a_full_disk(directory: Path) -> Iterator[Node]:
    with node_on_small_disk(directory, admin=True) as (node, ballast):
        with RawClient(node.port, 60) as client:
            client.handshake(timeout_ms=30_000).create("/a")
            fill(ballast)
            wait_until(lambda: client.set("/a", bytes(500_000)).error)
        yield node


@contextmanager
def with_hung_disks(directory: Path, hung: tuple[int, ...], **settings: object) -> Iterator[Node]:
    delay, ensemble = SyncDelay(directory / "sync_delay"), AdminEnsemble(directory, **settings)
    for number in hung:
        ensemble.nodes[number].environment |= delay.environment

    def hang_between_entries() -> bool:
        # A member that is still syncing an entry that the others have committed becomes `buffering`. The leader
        # appends entries of its own at any time, so this can be ruled out only after the disks hang.
        delay.set(FOREVER_MS)
        statuses = [ensemble.status(number) for number in ensemble.nodes]
        if len({one[index] for one in statuses for index in ("applied_index", "last_index")}) == 1:
            return True
        delay.set(0)
        return False

    with ensemble, RawClient(ensemble.nodes[1].port, 60) as client:
        client.handshake(timeout_ms=40_000)
        wait_until(hang_between_entries, "every member has applied the whole log", interval_s=0.2)
        client.send(wire.CREATE, wire.create_body("/a", b"", wire.PERSISTENT))
        yield ensemble.nodes[2]


@contextmanager
def with_a_full_stall_buffer(directory: Path) -> Iterator[Node]:
    with with_hung_disks(directory, hung=(2,), memory_limit_bytes=256 << 20) as node:
        with RawClient(node.port, 60) as client:
            client.handshake(timeout_ms=40_000)
            # The buffer takes 6 MiB. The member disconnects the client whose write exceeds that.
            with pytest.raises((EOFError, ConnectionError)):
                wait_until(lambda: client.set("/", bytes(1_000_000)).error)
        yield node


@contextmanager
def diverged_without_a_source_for_repair(directory: Path) -> Iterator[Node]:
    with last_of_three(directory, **AS_IN_THE_IMAGES) as node:
        node.kill()
        data = DataDirectory.open(node.data_directory, StorageOptions(record_bytes_max=4 << 20))
        data.mark_diverged(DataFault("the state of this member differs", (1, 3)))
        data.close()
        yield node.launch()


@contextmanager
def outgrown_observer(directory: Path) -> Iterator[Node]:
    with AdminEnsemble(directory, size=1, ensemble_bootstrap_managed="true") as ensemble:
        # These buffers leave only the minimum capacity of 16 MiB.
        ensemble.options |= {"memory_limit_bytes": 256 << 20, "client_memory_bytes_max": 256 << 20}
        address = ensemble.start_waiting(2)
        ensemble.client(1).change(routes.ADD_MEMBER, models.AddMember(address=address), None)
        ensemble.nodes[2].wait_until_ready()
        with RawClient(ensemble.nodes[1].port, 60).handshake(timeout_ms=40_000) as client:
            for number in range(18):
                client.create(f"/{number}", bytes(1_000_000))
        yield ensemble.nodes[2]


STAGES: list[tuple[str, Stage, str, str]] = [
    # The state, how to reach it, part of its reason, and `isro`, which says what a new client gets.
    ("serving", healthy, "", "rw"),
    ("linking", restarted_without_a_link_to_a_follower, "link to member 3", "rw"),
    ("read_only", partial(last_of_three, client_read_only_mode="true"), "no leader", "ro"),
    ("held", awaiting_a_migration, "migration", "null"),
    ("starting", loading_forever, "reading the data", "null"),
    ("waiting_to_join", first_of_three, "waiting for an ensemble", "null"),
    (
        "electing",  # A lease lasts for a third of the shortest session timeout.
        partial(
            last_of_three, session_min_timeout_ms=FOREVER_MS, session_max_timeout_ms=FOREVER_MS
        ),
        "no leader",
        "null",
    ),
    ("no_quorum", last_of_three, "no leader", "null"),
    ("no_lease", following_a_leader_without_a_quorum, "lease", "null"),
    ("draining", drained, "draining", "null"),
    ("disk_full", on_a_full_disk, "cannot create sessions", "null"),
    ("buffering", partial(with_hung_disks, hung=(2,)), "check its disk", "rw"),
    ("disk_stalled", with_a_full_stall_buffer, "check its disk", "null"),
    ("log_stalled", partial(with_hung_disks, hung=(1, 2, 3)), "the log is stalled", "null"),
    ("diverged", diverged_without_a_source_for_repair, "differs", "null"),
    ("out_of_memory", outgrown_observer, "can hold a state of 16.0 MiB", "null"),
    ("removed", removed, "was removed", "null"),
]


@pytest.mark.slow
@pytest.mark.parametrize(("state", "stage", "reason", "isro"), STAGES, ids=[s[0] for s in STAGES])
def test_every_surface_agrees_with_the_clients(
    tmp_path: Path, state: str, stage: Stage, reason: str, isro: str
) -> None:
    serves, has_mode = isro == "rw", isro != "null"
    is_ready = state in {"serving", "held"}
    expected = {
        "client": serves,
        "read-only client": has_mode,
        "isro": isro,
        **dict.fromkeys(("srvr", "stat", "mntr", "zkServer.sh status"), has_mode),
        **dict.fromkeys(("/commands/srvr", "/commands/stat", "/commands/mntr"), has_mode),
        "/commands/isro": (isro == "ro") if has_mode else None,
        "ruok": "imok",
        "/commands/ruok": None,
        "/health/live": True,
        "/health/ready": (200 if is_ready else 503, state, True),
        "/metrics": (float(serves), [state]),
        "/v1/status": (is_ready, state, True),
        "/v1/summary": (serves, state, True),
        "raftkeeper status": (serves, state if serves else None),
    }
    with stage(tmp_path) as node:
        wait_for_state(node, state)
        # On a busy machine, an election can interrupt any state. Look again instead of failing.
        for _ in range(3):
            if (seen := observe(node, reason, patient=has_mode)) == expected:
                break
        assert seen == expected


@pytest.mark.slow
def test_leader_stays_while_its_followers_have_no_link(tmp_path: Path) -> None:
    with restarted_without_a_link_to_a_follower(tmp_path) as node:
        wait_for_state(node, "linking")
        endpoint = f"{node.host}:{node.admin_port}"
        admin = EnsembleClient(Access((endpoint,), TOKEN, None, 60.0))

        def may_stop() -> list[int]:
            return [row["id"] for row in admin.members()["members"] if row["stop"]["safe"]]

        wait_until(lambda: may_stop() == [2, 3], "only followers may stop", retry_on=(AdminError,))
        assert [row["unlinked"] for row in admin.members()["members"]] == [[], [3], [2]]
        with pytest.raises(AdminError, match="member 2 has no link to member 3"):
            admin.transfer(2)


@pytest.mark.slow
def test_buffered_entries_are_not_downloaded_from_the_disk(tmp_path: Path) -> None:
    with with_hung_disks(tmp_path, hung=(2,)) as node:
        wait_for_state(node, "buffering")
        endpoint = f"{node.host}:{node.admin_port}"
        admin = EnsembleClient(Access((endpoint,), TOKEN, None, 60.0))
        query = LogQuery(first=1, last=node.readiness()[1]["applied_index"])
        with pytest.raises(AdminError, match="has stored entries only up to"):
            admin.fetch(endpoint, routes.DOWNLOAD_LOG, query)


def wait_for_state(node: Node, state: str) -> None:
    """Wait until the node is in `state`. A timeout reports the actual state and its reason."""

    def is_in_state() -> bool:
        _, ready = node.readiness()
        assert ready.get("state") == state, ready
        return True

    wait_until(is_in_state, f"the state is {state}", retry_on=(AssertionError,))


def observe(node: Node, reason: str, *, patient: bool) -> dict[str, object]:
    """Return what each surface says about the node, including whether it gives `reason`."""
    endpoint = f"{node.host}:{node.admin_port}"
    admin = AdminClient(Access((endpoint,), TOKEN, None, 60.0))
    status, summary = (admin.ask(endpoint, "GET", f"/v1/{one}") for one in ("status", "summary"))
    code, ready = node.readiness()
    commands = {
        word: json.loads(node.http_get(f"/commands/{word}"))
        for word in ("srvr", "stat", "mntr", "isro", "ruok")
    }
    states = [
        line.split('"')[1]
        for line in node.http_get("/metrics").splitlines()
        if line.startswith("raftkeeper_member_state{") and line.endswith(" 1.0")
    ]
    reports = [one for one in probe_ensemble([node.address], 60) if one.address == node.address]
    return {
        "isro": node.four_letter("isro", 60),
        **{word: node.four_letter(word, 60) != NOT_SERVING for word in ("srvr", "stat", "mntr")},
        "zkServer.sh status": run_zk_server_status(node) == 0,
        **{f"/commands/{word}": not commands[word]["error"] for word in ("srvr", "stat", "mntr")},
        "/commands/isro": commands["isro"].get("read_only"),
        "ruok": node.four_letter("ruok", 60),
        "/commands/ruok": commands["ruok"]["error"],
        "/health/live": json.loads(node.http_get("/health/live"))["live"],
        "/health/ready": (code, ready["state"], reason in ready["reason"]),
        "/metrics": (node.metric("raftkeeper_serving"), states),
        "/v1/status": (status["ready"], status["state"], reason in status["reason"]),
        "/v1/summary": (summary["serving"], summary["state"], reason in summary["reason"]),
        "raftkeeper status": (
            assess_reports(reports[:1]).health is not Health.UNAVAILABLE,
            next((one.state for one in reports[:1] if one.state and one.state.is_serving), None),
        ),
        "client": opens_session(node, read_only=False, patient=patient),
        "read-only client": opens_session(node, read_only=True, patient=patient),
    }


def opens_session(node: Node, *, read_only: bool, patient: bool) -> bool:
    """Return whether a new client can read. A member may also leave a handshake unanswered."""
    with RawClient(node.port, 60 if patient else 0.5) as client:
        try:
            client.sock.sendall(wire.connect_frame(10_000, read_only=read_only))
            client.read_frame()
            return not client.exists("/").error
        except EOFError, OSError:
            return False


def run_zk_server_status(node: Node) -> int:
    config = node.directory / "zoo.cfg"
    config.write_text(f"clientPort={node.port}\nclientPortAddress={node.host}\n")
    command = ["bash", str(ROOT / "images/common/bin/zkServer.sh"), "status", str(config)]
    return subprocess.run(command, capture_output=True, check=False, timeout=60).returncode


@pytest.mark.slow
def test_tools_diagnose_a_member_without_a_quorum(tmp_path: Path) -> None:
    with last_of_three(tmp_path) as node:
        wait_for_state(node, "no_quorum")
        _, report, _ = reports = probe_ensemble([node.address], 60)
        assert assess_reports(reports).reason == "no quorum: reached 1 of 3 voters, 2 needed"
        assert report.role == "no_quorum"
        assert "a majority of the voters" in report.error
        assert "last_log_idx" in node.four_letter("lgif")
        assert node.metric("raftkeeper_raft_has_leader") == 0
        access = Access((f"{node.host}:{node.admin_port}",), TOKEN, None, 60.0)
        overview = Diagnostics(access, refresh_s=0.0).overview()
        assert overview.health is Health.UNAVAILABLE
        assert overview.members[1].problems == ("has no leader",)


def test_node_that_waits_to_join_is_not_taken_for_a_lost_quorum(tmp_path: Path) -> None:
    with first_of_three(tmp_path) as node:
        wait_for_state(node, "waiting_to_join")
        client = EnsembleClient(Access((f"{node.host}:{node.admin_port}",), TOKEN, None, 0.5))

        def find_leader() -> AdminError | None:
            with pytest.raises(AdminError) as raised:
                client.find_leader()
            return None if raised.value.code == "UNREACHABLE" else raised.value

        error = wait_until(find_leader)
        assert "is not a member yet" in str(error)
        assert "--endpoints" in error.hint


def test_every_state_is_documented() -> None:
    page = (ROOT / "docs/operating/monitoring.md").read_text()
    assert [state for state in ServingState if f"\n| `{state}` |" not in page] == []
