"""Tests for znode history and point-in-time restore with real nodes."""

import json
import os
import pty
import shlex
import subprocess
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path

import pytest

from harness.cluster import Node
from harness.cluster.admin import AdminEnsemble
from harness.cluster.node import TOKEN
from harness.cluster.ports import free_port
from harness.command import run_command
from harness.deleted_subtree import (
    owner_client,
    read_subtree,
    stage_deleted_subtree,
    without_pzxids,
)
from harness.polling import wait_until
from harness.raw_client import RawClient
from harness.segments import find_segments
from raftkeeper.client.admin import AdminError
from raftkeeper.client.errors import ConnectionLost
from raftkeeper.client.outcome import Outcome
from raftkeeper.headroom import memory_guard
from raftkeeper.history.changes import read_history
from raftkeeper.history.earlier import load_point
from raftkeeper.history.model import HistoryError, OutsideWindow, Point
from raftkeeper.history.restore import Restore
from raftkeeper.history.sources import EnsembleSource
from raftkeeper.protocol import admin_routes as routes
from raftkeeper.protocol import wire
from raftkeeper.protocol.admin_models.history import LogQuery
from raftkeeper.server.basics.node_error import InsufficientResources
from raftkeeper.server.memory.system import MemoryLimit
from raftkeeper.storage import StorageOptions
from raftkeeper.storage.commit_marker import read_commit_marker
from raftkeeper.storage.layout import segment_name
from raftkeeper.transfer.findings import SubtreeRestore
from raftkeeper.transfer.import_format import APPEND, DELETE, KEEP_COUNTER, Result
from raftkeeper.transfer.importer import Importer
from raftkeeper.transfer.subtree_merge import Mode

VALUE_BYTES = 1_000_000
SEGMENT_BYTES = 16 << 20


@pytest.fixture(scope="module")
def ensemble(tmp_path_factory: pytest.TempPathFactory) -> Iterator[AdminEnsemble]:
    # This limits an import to 1 MiB, so that an ordinary client can write a value that needs two requests.
    with AdminEnsemble(
        tmp_path_factory.mktemp("ensemble"), client_unsent_bytes_max=2 << 20
    ) as started:
        yield started


def run(*arguments: object, code: int = 0, stdin: bytes | int = b"") -> str:
    """Run a `raftkeeper` command. Return its output, or its error output if it is expected to fail."""
    done = run_command(*arguments, code=code, stdin=stdin)
    return done.stderr if code else done.stdout


def run_with_reply(reply: bytes, *arguments: object, code: int = 0) -> str:
    """Run a command on a terminal at which the user types `reply`."""
    keyboard, terminal = pty.openpty()
    try:
        os.write(keyboard, reply)
        return run(*arguments, code=code, stdin=terminal)
    finally:
        os.close(keyboard)
        os.close(terminal)


def endpoints(ensemble: AdminEnsemble) -> tuple[str, str]:
    return "--endpoints", ",".join(map(ensemble.endpoint, ensemble.nodes))


def restore(
    ensemble: AdminEnsemble,
    path: str,
    zxid: int,
    mode: Mode = "create",
    *,
    dry_run: bool = False,
    outcome: Outcome | None = None,
) -> SubtreeRestore:
    source = EnsembleSource(ensemble.client(timeout_s=60))
    with load_point(source, path, Point(zxid=zxid)) as earlier:
        planned = Restore(earlier, lambda purpose: source.client_target(purpose=purpose), mode)
        if not dry_run:
            planned.execute(outcome or Outcome())
    return planned.report


def test_recursive_delete_is_found_and_undone_with_the_printed_command(
    ensemble: AdminEnsemble,
) -> None:
    incident = stage_deleted_subtree(ensemble)
    found = json.loads(run("history", incident.path, "--json", *endpoints(ensemble)))
    (deletion,) = found["deletions"]
    assert (deletion["path"], deletion["znodes"]) == (incident.path, len(incident.contents))
    assert deletion["actor"] == {
        "session": incident.session_id,
        "address": "127.0.0.1",
        "identities": [f"digest:{incident.user}"],
    }
    _, *command = shlex.split(deletion["restore_command"])
    with owner_client(ensemble.address) as client:
        preview = json.loads(run(*command, "--dry-run", "--json"))
        assert (preview["applied"], preview["created"]["count"]) == (False, len(incident.contents))
        assert "canceled" in run_with_reply(b"n\n", *command, code=1)
        client.sync("/")
        assert client.exists(incident.path) is None

        assert "7 znodes created" in run_with_reply(b"y\n", *command)
        restored = read_subtree(client, incident.path)
    assert without_pzxids(restored) == without_pzxids(incident.contents)
    _, acl, stat = restored[f"{incident.path}/credentials"]
    assert stat.czxid > incident.backup_zxid
    assert (stat.version, stat.aversion, len(acl)) == (1, 1, 2)


def test_printed_command_works_for_a_name_with_invisible_characters(
    ensemble: AdminEnsemble,
) -> None:
    path = "/it's\N{NO-BREAK SPACE}a\\x41 $HOME\N{ZERO WIDTH NON-JOINER}é"
    with owner_client(ensemble.hosts(1)) as client:
        client.create(path)
        client.delete(path)
    lines = run("history", path, "--endpoints", ensemble.endpoint(1)).splitlines()
    (command,) = (one for one in lines if "raftkeeper restore" in one)
    words = subprocess.check_output(["bash", "-c", f"printf '%s\\n' {command}"], encoding="utf-8")
    assert "1 znode created" in run(*words.splitlines()[1:], "--yes")


def test_ambiguous_deletion_gets_a_command_for_each_start(ensemble: AdminEnsemble) -> None:
    for write in (
        lambda client: client.create("/billing/db", b"old", makepath=True),
        lambda client: client.delete("/billing/db"),
        lambda client: client.create("/billing/db", b"newest\x1b"),
        lambda client: client.delete("/billing", recursive=True),
    ):
        with owner_client(ensemble.hosts(1)) as client:
            write(client)
    lines = run("history", "/billing", "--endpoints", ensemble.endpoint(1)).splitlines()
    latest, earliest = (shlex.split(one)[1:] for one in lines if "raftkeeper restore" in one)
    assert "/billing (at least 2 znodes) was deleted" in " ".join(lines)
    found = json.loads(run("history", "/billing", "--json", "--endpoints", ensemble.endpoint(1)))
    (deletion,) = found["deletions"]
    assert (deletion["restore_command"], deletion["restore_zxid"]) == (None, None)
    commands = [shlex.split(one["restore_command"])[1:] for one in deletion["other_starts"]]
    assert commands == [latest, earliest]
    assert '/billing/db: "old"' in run(*earliest, "--dry-run")
    assert '/billing/db: "newest' in run_command(*latest, "--yes").stderr
    with owner_client(ensemble.address) as client:
        assert read_subtree(client, "/billing")["/billing/db"][0] == b"newest\x1b"


def test_restore_that_would_fill_the_container_changes_nothing(
    ensemble: AdminEnsemble, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    with owner_client(ensemble.hosts(1)) as client:
        for number in range(4):
            client.create(f"/large/{number}", bytes(900_000), makepath=True)
        zxid = client.last_zxid
        client.delete("/large", recursive=True)
        monkeypatch.setattr(
            memory_guard, "read_limit", lambda *_: MemoryLimit(100 << 20, "", tmp_path)
        )
        monkeypatch.setattr(memory_guard, "read_process_bytes", lambda: 10 << 20)
        monkeypatch.setattr(memory_guard, "_INITIAL_BYTES", 10 << 20)
        (tmp_path / "memory.stat").write_text(f"anon {83 << 20}\n")
        with pytest.raises(InsufficientResources):
            restore(ensemble, "/large", zxid)
        client.sync("/")
        assert client.exists("/large") is None
        (tmp_path / "memory.stat").write_text(f"anon {80 << 20}\n")
        assert restore(ensemble, "/large", zxid).created.count == 5


def test_restore_reports_recreated_znodes_and_is_bound_to_its_plan(ensemble: AdminEnsemble) -> None:
    with owner_client(ensemble.address) as client:
        client.create("/tenant/child", makepath=True)
        zxid = client.set("/tenant", b"settings").mzxid
        client.delete("/tenant", recursive=True)
        client.create("/tenant")
        command = ("restore", "/tenant", "--zxid", zxid, *endpoints(ensemble))
        digest = json.loads(run(*command, "--overwrite", "--dry-run", "--json"))["plan"]["digest"]
        assert "preview a restore" in run("events", "--json", *endpoints(ensemble))

        assert "1 recreated znode" in run(*command, "--yes", code=3)
        assert "restore znodes" in (events := run("events", "--json", *endpoints(ensemble)))
        assert "/tenant" not in events  # Read-only users see the events.
        assert "the plan is now" in run(*command, "--overwrite", "--plan", digest, code=1)
        assert read_subtree(client, "/tenant")["/tenant"][0] == b""


@pytest.mark.slow
def test_data_of_another_ensemble_is_restored_only_if_it_is_named(
    ensemble: AdminEnsemble, tmp_path: Path
) -> None:
    backups = tmp_path / "backups"
    with owner_client(ensemble.address) as client:
        client.create("/stage")
        zxid = client.set("/stage", b"staging").mzxid
    port, token_file = free_port(), tmp_path / "token"
    token_file.write_text(TOKEN)
    other = Node(tmp_path / "other", admin_port=port, admin_token_file=token_file)
    with other, owner_client(other.address) as client:
        client.create("/stage", b"production")
        run("backup", "create", backups, "--endpoints", f"127.0.0.1:{port}")
        backup = json.loads(run("backup", "create", backups, "--json", *endpoints(ensemble)))
        client.set("/stage", b"bad")
        command = ("restore", "/stage", "--into", other.address, "--replace", "--yes")
        from_history = ("--zxid", zxid, *endpoints(ensemble))
        assert f"--cluster-id {backup['cluster_id']}" in run(*command, *from_history, code=1)
        for source, expected in (
            (("--from-backup", backups), b"production"),
            (("--from-backup", backup["location"]), b"staging"),
            (("--from-backup", backups), b"production"),
            ((*from_history, "--cluster-id", backup["cluster_id"]), b"staging"),
        ):
            run(*command, *source)
            assert client.get("/stage")[0] == expected


def test_restore_keeps_newer_znodes_and_sequence_counters_by_default(
    ensemble: AdminEnsemble,
) -> None:
    with owner_client(ensemble.address) as client:
        client.create("/jobs/queue/job-", b"first", sequence=True, makepath=True)
        client.create("/jobs/done/job-", sequence=True, makepath=True)
        client.create("/jobs/worker", ephemeral=True)
        zxid = client.last_zxid
        client.create("/jobs/queue/job-", sequence=True)
        client.create("/jobs/done/job-", sequence=True)
        client.delete("/jobs", recursive=True)
        client.create("/jobs/queue", b"recreated", makepath=True)
        client.create("/jobs/newer")

        report = restore(ensemble, "/jobs", zxid)

        assert (report.kept.paths, report.recreated.paths) == (["/jobs/newer"], ["/jobs/queue"])
        assert (report.created.count, report.ephemerals_skipped.paths) == (3, ["/jobs/worker"])
        tree = read_subtree(client, "/jobs")
        assert (tree["/jobs/queue"][0], tree["/jobs/queue/job-0000000000"][0]) == (
            b"recreated",
            b"first",
        )
        for parent in ("queue", "done"):
            assert int(client.create(f"/jobs/{parent}/job-", sequence=True)[-10:]) >= 2
        assert restore(ensemble, "/jobs", zxid).created.count == 0


def test_restore_with_replace_reverts_the_subtree_but_keeps_ephemeral_znodes(
    ensemble: AdminEnsemble,
) -> None:
    with owner_client(ensemble.address) as client:
        client.create("/site/config", b"good", makepath=True)
        client.create("/site/leader", b"persistent")
        zxid, before = client.last_zxid, client.get("/site/config")
        client.set("/site/config", b"bad")
        client.delete("/site/leader")
        client.create("/site/leader", ephemeral=True)
        client.create("/site/junk/deep", makepath=True)
        client.create("/site/locks/held", ephemeral=True, makepath=True)
        client.create("/site-sibling")

        preview = restore(ensemble, "/site", zxid, "replace", dry_run=True)
        assert read_subtree(client, "/site")["/site/config"][0] == b"bad"
        report = restore(ensemble, "/site", zxid, "replace")

        assert (report.overwritten, report.deleted) == (preview.overwritten, preview.deleted)
        assert report.deleted.paths == ["/site/junk/deep", "/site/junk"]
        tree = read_subtree(client, "/site")
        assert set(tree) == {
            "/site",
            "/site/config",
            "/site/leader",
            "/site/locks",
            "/site/locks/held",
        }
        data, stat = client.get("/site/config")
        assert (data, stat.czxid, stat.version) == (b"good", before[1].czxid, 2)
        assert tree["/site/leader"][2].ephemeralOwner
        assert client.exists("/site-sibling")


def interrupt_import(
    monkeypatch: pytest.MonkeyPatch, flag: int, action: Callable[[], object]
) -> None:
    """Run `action` once, just before a restore sends an import request that starts with a `flag` record."""
    send = Importer._send

    async def send_after_action(importer: Importer, batches: Sequence[bytes]) -> list[Result]:
        if batches and batches[0] and batches[0][0] & flag:
            monkeypatch.undo()
            action()
        return await send(importer, batches)

    monkeypatch.setattr(Importer, "_send", send_after_action)


def test_restore_with_replace_does_not_delete_concurrently_modified_znodes(
    ensemble: AdminEnsemble, monkeypatch: pytest.MonkeyPatch
) -> None:
    with owner_client(ensemble.address) as client:
        client.create("/busy")
        zxid = client.last_zxid
        for name in ("updated", "lock", "consumed", "idle"):
            client.create(f"/busy/{name}")

        def change_znodes() -> None:
            client.set("/busy/updated", b"new")
            client.delete("/busy/lock")
            client.create("/busy/lock", ephemeral=True)
            client.delete("/busy/consumed")

        interrupt_import(monkeypatch, DELETE, change_znodes)
        with pytest.raises(HistoryError, match="changed it after the plan") as failure:
            restore(ensemble, "/busy", zxid, "replace")
        assert "consumed" not in str(failure.value)
        assert set(read_subtree(client, "/busy")) == {"/busy", "/busy/updated", "/busy/lock"}


def test_rerunning_an_interrupted_restore_completes_a_partial_value(
    ensemble: AdminEnsemble, monkeypatch: pytest.MonkeyPatch
) -> None:
    value = os.urandom((1 << 20) - 64)
    with owner_client(ensemble.address) as client:
        client.create("/largest")
        zxid = client.set("/largest", value).mzxid
        client.delete("/largest")

        def lose_connection() -> None:
            raise ConnectionLost

        interrupt_import(monkeypatch, APPEND, lose_connection)
        with pytest.raises(HistoryError):
            restore(ensemble, "/largest", zxid)
        restore(ensemble, "/largest", zxid)
        is_complete = read_subtree(client, "/largest")["/largest"][0] == value
        assert is_complete


def test_value_that_is_half_restored_is_not_reported_as_nothing(
    ensemble: AdminEnsemble, monkeypatch: pytest.MonkeyPatch
) -> None:
    with owner_client(ensemble.address) as client:
        client.create("/halved")
        zxid = client.set("/halved", bytes((1 << 20) - 64)).mzxid
        client.delete("/halved")
        interrupt_import(monkeypatch, APPEND, lambda: client.set("/halved", b"theirs"))
        with pytest.raises(HistoryError, match="a client changed it"):
            restore(ensemble, "/halved", zxid, outcome=(outcome := Outcome()))
    assert outcome.changed is None


@pytest.mark.parametrize("role", ["parent", "ancestor"])
def test_restoring_a_sequence_counter_does_not_truncate_the_znode_data(
    ensemble: AdminEnsemble, monkeypatch: pytest.MonkeyPatch, role: str
) -> None:
    parent, value = f"/large-{role}", os.urandom((1 << 20) - 64)
    with owner_client(ensemble.address) as client:
        child = client.create(f"{parent}/job-", sequence=True, makepath=True)
        zxid = client.last_zxid
        client.create(f"{parent}/job-", sequence=True)
        client.delete(parent, recursive=True)
        client.create(parent)
        client.set(parent, value)

        interrupt_import(monkeypatch, APPEND, lambda: pytest.fail("the live value was truncated"))
        restore(ensemble, parent if role == "parent" else child, zxid)

        is_intact = read_subtree(client, parent)[parent][0] == value
        assert is_intact
        assert int(client.create(f"{parent}/job-", sequence=True)[-10:]) >= 2


def test_restore_can_be_rerun_if_a_parent_is_deleted_midway(
    ensemble: AdminEnsemble, monkeypatch: pytest.MonkeyPatch
) -> None:
    with owner_client(ensemble.address) as client:
        client.create("/removed/child", b"value", makepath=True)
        zxid = client.last_zxid
        client.delete("/removed/child")

        interrupt_import(monkeypatch, KEEP_COUNTER, lambda: client.delete("/removed"))
        with pytest.raises(HistoryError, match="/removed/child") as failure:
            restore(ensemble, "/removed", zxid)
        assert "run the same command again" in failure.value.hint
        restore(ensemble, "/removed", zxid)
        assert read_subtree(client, "/removed")["/removed/child"][0] == b"value"


def test_missing_ancestors_are_restored_without_their_other_children(
    ensemble: AdminEnsemble,
) -> None:
    with owner_client(ensemble.address) as client:
        client.create("/a/b/wanted", makepath=True)
        client.create("/a/b/other")
        zxid = client.last_zxid
        client.delete("/a", recursive=True)
        restore(ensemble, "/a/b/wanted", zxid)
        assert set(read_subtree(client, "/a")) == {"/a", "/a/b", "/a/b/wanted"}
        with pytest.raises(HistoryError, match="/a/never did not exist at zxid"):
            restore(ensemble, "/a/never", zxid)


def test_restore_to_a_time_outside_the_retained_history_changes_nothing(
    ensemble: AdminEnsemble,
) -> None:
    source = EnsembleSource(ensemble.client())
    with owner_client(ensemble.address) as client:
        client.create("/untouched")
        arguments = (
            "restore",
            "/",
            "--time",
            "2020-01-01T00:00:00Z",
            "--replace",
            *endpoints(ensemble),
        )
        assert "outside the retained history" in run(*arguments, "--yes", code=1)
        assert max(one.window.last_zxid or 0 for one in source.members()) == client.last_zxid


def test_windows_of_all_members_fit_in_80_columns(
    ensemble: AdminEnsemble, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("COLUMNS", "80")
    shown = run("history", *endpoints(ensemble))
    assert max(map(len, shown.splitlines())) <= 80
    assert all(ensemble.endpoint(member) in shown for member in ensemble.nodes)


def test_log_download_beyond_the_applied_index_is_rejected(ensemble: AdminEnsemble) -> None:
    query = LogQuery(first=1, last=ensemble.status(1)["applied_index"] + 1000)
    with pytest.raises(AdminError, match="the applied index"):
        ensemble.client().fetch(ensemble.endpoint(1), routes.DOWNLOAD_LOG, query)


@pytest.mark.slow
def test_whole_tree_is_restored_into_a_data_directory_and_a_backup(
    ensemble: AdminEnsemble, tmp_path: Path
) -> None:
    incident = stage_deleted_subtree(ensemble, "/warehouse")
    text = run("history", incident.path, *endpoints(ensemble))
    assert f"by session {incident.session_id}" in " ".join(text.split())
    point = ("--zxid", text.split("--deletion ")[1].split("-")[0], *endpoints(ensemble))
    direct, from_backup = Node(tmp_path / "direct"), Node(tmp_path / "from-backup")
    run("restore", "/", *point, "--to-data-dir", direct.data_directory, "--dry-run")
    assert not direct.data_directory.exists()
    run("restore", "/", *point, "--to-data-dir", direct.data_directory)
    assert "already belongs" in run(
        "restore", "/", *point, "--to-data-dir", direct.data_directory, code=1
    )
    to_backup = ("restore", "/", *point, "--to-backup", tmp_path / "backups")
    assert "--cluster-id has no effect" in run(*to_backup, "--cluster-id", "ab", code=2)
    run(*to_backup)
    directories = (tmp_path / "backups", "--to-data-dir", from_backup.data_directory)
    shown = json.loads(run("restore", "/", "--from-backup", *directories, "--dry-run", "--json"))
    done = json.loads(run("restore", "/", "--from-backup", *directories, "--json"))
    assert all(shown[key] == done[key] for key in ("location", "from_cluster_id", "znodes"))
    for node in (direct, from_backup):
        with node, owner_client(node.address) as client:
            assert read_subtree(client, incident.path) == incident.contents


@pytest.mark.slow
def test_history_of_a_stopped_member_excludes_uncommitted_writes(
    tmp_path: Path,
) -> None:
    with AdminEnsemble(tmp_path) as ensemble:
        number = ensemble.leader()
        leader = ensemble.nodes[number]
        with RawClient(leader.port, 60) as client:
            zxid = client.handshake(timeout_ms=40_000).create("/committed").zxid
            for other in set(ensemble.members) - {leader}:
                other.freeze()
            client.send(wire.CREATE, wire.create_body("/uncommitted", b""))
            segment = find_segments(leader.data_directory)[0]
            wait_until(lambda: b"/uncommitted" in segment.read_bytes(), "the leader logs the write")
            assert read_history(EnsembleSource(ensemble.client(number)), "/").total_changes == 1
            status = ensemble.status(number)
            cluster_id = bytes.fromhex(status["identity"]["cluster_id"])
            wait_until(
                lambda: (
                    (marker := read_commit_marker(leader.data_directory, cluster_id))
                    and marker.index == status["applied_index"]
                ),
                "the leader records its commit index",
            )
            ensemble.kill()
    offline = ("--from-data-dir", leader.data_directory)
    found = json.loads(run("history", "/", "--json", *offline))
    assert [change["path"] for change in found["changes"]] == ["/committed"]
    arguments = ("restore", "/", "--to-backup", tmp_path / "backups", *offline)
    assert "outside the retained history" in run(*arguments, "--zxid", zxid + 1, code=1)
    run(*arguments, "--zxid", zxid)


@pytest.mark.slow
def test_history_is_retained_after_log_compaction_until_disk_space_is_low(tmp_path: Path) -> None:
    with AdminEnsemble(
        tmp_path, storage_segment_bytes=SEGMENT_BYTES, snapshot_retain=1, history_free_percent_min=0
    ) as ensemble:
        admin = ensemble.client(timeout_s=60)
        source = EnsembleSource(admin)
        ensemble.nodes[3].kill()
        wait_until(lambda: all(ensemble.nodes[number].is_ready() for number in (1, 2)))
        with owner_client(ensemble.hosts(1, 2)) as client:
            client.retry(client.ensure_path, "/early")
            early = client.retry(client.set, "/early", b"original").mzxid
            # Compaction keeps the last `tail_bytes` of the log for lagging followers. Write more than that, so that
            # the first segment can be compacted.
            for _ in range((StorageOptions().tail_bytes + SEGMENT_BYTES) // VALUE_BYTES + 4):
                client.retry(client.set, "/early", bytes(VALUE_BYTES))

            def is_compacted(number: int) -> bool:
                client.retry(client.set, "/early", b"overwritten")
                admin.take_snapshot(ensemble.endpoint(number))
                return ensemble.nodes[number].metric("raftkeeper_raft_log_first_index") > 10

            wait_until(lambda: is_compacted(1) and is_compacted(2), "Raft compacts its log")
            wait_until(
                lambda: ensemble.nodes[1].metric("raftkeeper_history_bytes"),
                "the history is measured",
            )

            # Member 3 catches up from a snapshot, so its history does not include the original value of /early.
            ensemble.nodes[3].start()
            behind = EnsembleSource(ensemble.client(3))
            with pytest.raises(OutsideWindow), load_point(behind, "/early", Point(zxid=early)):
                pass
            restore(ensemble, "/early", early, "replace")
            assert read_subtree(client, "/early")["/early"][0] == b"original"

        node = ensemble.nodes[1]
        node.settings["history_free_percent_min"] = 100
        node.restart()
        first_segment = node.data_directory / "log" / segment_name(1)
        wait_until(lambda: not first_segment.exists(), "the history is released")
        assert len(list((node.data_directory / "snapshots").glob("*.snap"))) == 1
        assert node.metric("raftkeeper_history_early_releases_total") == 1
        assert source.members()[0].window.member_id == 2


def test_get_and_history_show_earlier_values(ensemble: AdminEnsemble) -> None:
    node = ensemble.nodes[1]
    admin = ("--endpoints", ensemble.endpoint(ensemble.leader()), "--token-file", node.token_file)
    long = "".join(f"line {number}\n" for number in range(2_000))
    values = [b"a=1\nb=2", b"a=1\nb=\x1b3", b"\xff\0", long.encode(), long.encode() + b"end"]
    with RawClient(node.port) as client:
        client.handshake().create("/valued", values[0])
        for value in values[1:]:  # pipelined, so that they share a log entry
            client.send(wire.SET_DATA, wire.set_body("/valued", value))
        zxids = [client.read_response().zxid for _ in values[1:]]
        gone = client.call(wire.DELETE, wire.delete_body("/valued")).zxid

    def get(*arguments: object, code: int = 0) -> str:
        return run("get", *arguments, *admin, code=code)

    assert json.loads(get("/valued", "--zxid", zxids[0] - 1, "--json"))["data"] == "a=1\nb=2"
    assert json.loads(get("/valued", "--zxid", zxids[1], "--json"))["data_base64"] == "/wA="
    assert get("/", "--zxid", zxids[3], "--server", "127.0.0.1:1/valued") == f"{long}end"
    assert "did not exist" in get("/valued", "--zxid", gone, code=1)
    too_early = get("/valued", "--time", "2001-01-01T00:00:00Z", code=1)
    assert "outside the retained history" in too_early
    assert "--from-backup" not in too_early, "`get` has no such option"
    assert "either --zxid or --time" in get("/valued", "--zxid", 1, "--time", "1s", code=2)

    changes = json.loads(run("history", "/valued", "--diff", "--json", *admin))["changes"]
    assert [change["diff"] for change in changes[:2]] == [
        ["+a=1", "+b=2"],
        [" a=1", "-b=2", "+b=\x1b3"],
    ]
    assert changes[2]["diff"][0].startswith("Binary data")
    assert changes[4]["diff"][-2:] == ["-", "+end"]
    assert changes[5]["diff"][-1] == "… only the first 1,000 lines of the difference are shown"
    text = run("history", "/valued", "--diff", *admin)
    assert f"/valued at zxid {zxids[0]:#x}:\n a=1\n-b=2\n+b=\\x1b3\n" in text
    assert "a=1" not in run("history", "/valued", *admin)
