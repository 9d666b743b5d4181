"""Tests for creating and restoring backups with real nodes."""

import errno
import itertools
import json
import os
import shutil
import socket
import threading
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from kazoo.client import KazooClient
from tests.integration.migration_process import AUTH, populate, read_tree
from tests.unit.backup.s3_server import BUCKET, run_s3_server
from tests.unit.headroom.test_resource_checks import exhaust

from harness.cluster import Node
from harness.cluster.admin import AdminEnsemble
from harness.cluster.node import TOKEN
from harness.cluster.ports import free_port
from harness.command import run_command
from harness.kazoo_client import kazoo_client
from harness.polling import wait_until
from harness.raw_client import RawClient
from raftkeeper.backup.creating import create_backup, reuse_backup
from raftkeeper.backup.repository import BackupError, open_repository
from raftkeeper.client.admin import Access, AdminClient, AdminError
from raftkeeper.diagnostics.leader import LeaderClient
from raftkeeper.protocol import admin_routes as routes
from raftkeeper.protocol import wire
from raftkeeper.protocol.admin_models import ensemble as models
from raftkeeper.protocol.wire import EPHEMERAL
from raftkeeper.server.basics.feature_level import FEATURE_LEVEL
from raftkeeper.server.basics.node_error import InsufficientResources


def run(*arguments: object, code: int = 0, **variables: str) -> tuple[Any, str]:
    """Run a `raftkeeper` command, and return its JSON output and its stderr."""
    done = run_command(*arguments, "--json", code=code, variables=variables)
    return json.loads(done.stdout or "{}"), done.stderr


@pytest.fixture
def client_of() -> Iterator[Any]:
    with ExitStack() as clients:
        yield lambda hosts: clients.enter_context(kazoo_client(hosts, timeout=10))


@contextmanager
def pairs_written(client: KazooClient) -> Iterator[None]:
    """Create pairs of znodes continuously while the `with` block runs. Each pair is created by one multi."""
    stop = threading.Event()

    def load() -> None:
        number = 0
        while not stop.is_set():
            number += 1
            both = client.transaction()
            both.create(f"/pairs/a-{number:06d}")
            both.create(f"/pairs/b-{number:06d}")
            both.commit()

    writer = threading.Thread(target=load)
    writer.start()
    try:
        yield
    finally:
        stop.set()
        writer.join()


def test_backup_taken_under_write_load_can_be_restored(tmp_path: Path, client_of: Any) -> None:
    backups, target = tmp_path / "backups", tmp_path / "restored"
    with AdminEnsemble(tmp_path) as ensemble:
        client = client_of(ensemble.hosts())
        client.create("/pairs")
        for number in range(200):
            client.create(f"/before-{number:03d}", os.urandom(100))
        with pairs_written(client):
            endpoints = ",".join(map(ensemble.endpoint, ensemble.nodes))
            backup, _ = run("backup", "create", backups.as_uri(), "--endpoints", endpoints)
        assert backup["member_id"] != ensemble.leader()
        assert backup["sha256"]
        assert backup["znodes"] > 200
        assert backup["location"] == f"{backups.as_uri()}/{backup['name']}.snap"
        repeat = ("backup", "create", backup["location"], "--if-absent", "--endpoints")
        assert run(*repeat, endpoints)[0] == backup | {"existed": True}
        _, error = run(*repeat, endpoints, "--work-dir", tmp_path / "missing", code=1)
        assert "use --work-dir to choose another directory" in error

    peer_port = free_port()
    restored, _ = run(
        *("restore", "/", "--from-backup", backup["location"], "--to-data-dir", target / "data"),
        *("--address", f"127.0.0.1:{peer_port}"),
    )
    assert restored["restored"]
    assert restored["znodes"] == backup["znodes"]
    assert restored["cluster_id"] != backup["cluster_id"]
    admin_port, old = free_port(), ensemble.nodes[1].settings
    common = {name: old[name] for name in ("admin_token_file", "peer_secret_file")}
    first = Node(target, ensemble_join="true", peer_port=peer_port, admin_port=admin_port, **common)
    second_port = free_port()
    (tmp_path / "second").mkdir()
    second = Node(tmp_path / "second", ensemble_join="true", peer_port=second_port, **common)
    with first:
        assert first.events("ensemble.feature_level")[0]["in_use"] == FEATURE_LEVEL
        client = client_of(f"127.0.0.1:{first.port}")
        names = client.get_children("/")
        assert sum(name.startswith("before-") for name in names) == 200
        pairs = client.get_children("/pairs")
        assert {n[2:] for n in pairs if n[0] == "a"} == {n[2:] for n in pairs if n[0] == "b"}
        client.create("/after", b"new")
        assert "already exists" in str(run(*repeat, f"127.0.0.1:{admin_port}", code=1))
        admin = LeaderClient(Access((f"127.0.0.1:{admin_port}",), TOKEN))
        second.launch()
        try:
            wait_until(lambda: bool(second.events("node.waiting")), "the second node is waiting")
            address = f"127.0.0.1:{second_port}"
            added = admin.change(routes.ADD_MEMBER, models.AddMember(address=address), None)
            assert added["member_id"] == 4, "member IDs of the old ensemble are not reused"
            wait_until(lambda: second.readiness()[0] == 200, "the second node is ready")
            reader = client_of(f"127.0.0.1:{second.port}")
            reader.sync("/after")
            assert reader.get("/after")[0] == b"new"
            assert sorted(reader.get_children("/pairs")) == sorted(pairs)
        finally:
            second.kill()
        first.kill()
        first.start()
        again = client_of(f"127.0.0.1:{first.port}")
        assert again.get("/after")[0] == b"new"


@pytest.fixture
def single(tmp_path: Path) -> Iterator[tuple[Node, str]]:
    """Yield a standalone node with some data, and its admin endpoint."""
    (tmp_path / "token").write_text(f"{TOKEN}\n")
    (tmp_path / "node").mkdir()
    port = free_port()
    settings = {"admin_port": port, "admin_token_file": tmp_path / "token"}
    with Node(tmp_path / "node", **settings) as node:
        with kazoo_client(node.address) as client:
            client.create("/kept", b"value")
        yield node, f"127.0.0.1:{port}"


@pytest.mark.slow
def test_sessions_from_before_a_restore_are_expired(
    single: tuple[Node, str], tmp_path: Path
) -> None:
    """Restore the same backup twice. Session IDs must not be reused.

    Clients that saw zxids newer than the backup must not be locked out.
    """
    node, endpoint = single
    backup, _ = run("backup", "create", tmp_path / "backups", "--endpoints", endpoint)
    before = [_hold_a_lock(node)]
    node.kill()
    for name in ("first", "second"):
        time.sleep(1)  # a restore takes its epoch from the clock, in whole seconds
        (tmp_path / name).mkdir()
        run(
            "restore",
            "/",
            "--from-backup",
            backup["location"],
            "--to-data-dir",
            tmp_path / name / "data",
        )
        with Node(tmp_path / name) as restored:
            now = _hold_a_lock(restored)
            for session, password, zxid in before:
                assert now[0] > session
                assert now[2] > zxid
                with RawClient(restored.port) as client:
                    client.handshake(session=session, password=password, last_zxid=zxid)
                    assert (client.timeout_ms, client.session) == (0, 0), (
                        "the session must be expired"
                    )
                with RawClient(restored.port) as client:
                    client.handshake(last_zxid=zxid)
                    assert client.exists("/kept").error == 0
            before.append(now)


@pytest.mark.slow
def test_subtree_backup_is_restored_into_a_running_ensemble(
    single: tuple[Node, str], tmp_path: Path, client_of: Any
) -> None:
    node, endpoint = single
    address = f"127.0.0.1:{node.port}"
    client = client_of(address)
    client.add_auth(*AUTH)
    populate(client)
    client.create("/app-two", b"not below /app")
    before = read_tree(client)
    here = ("--endpoints", endpoint)
    backup, _ = run("backup", "create", tmp_path / "parts", *here, "--path", "/app")
    into = ("--from-backup", backup["location"], "--into", address, "--yes")
    assert backup["path"] == "/app"
    _, stderr = run("restore", "/kept", *into, code=1)
    assert "contains only the subtree /app" in stderr
    client.delete("/app/member")
    client.delete("/app", recursive=True)
    restored, _ = run("restore", "/app", *into, RAFTKEEPER_AUTH=":".join(AUTH))
    assert (restored["created"]["count"], restored["ephemerals_skipped"]["count"]) == (6, 1)
    assert without_stats(below_app(read_tree(client))) == without_stats(below_app(before))
    assert client.create("/app/queue/item-", sequence=True) == "/app/queue/item-0000001203"
    client.create("/app/new")
    restored, _ = run("restore", "/app", *into, "--replace", RAFTKEEPER_AUTH=":".join(AUTH))
    assert without_stats(read_tree(client)) == without_stats(before)
    assert client.create("/app/queue/item-", sequence=True) == "/app/queue/item-0000001204"
    _, stderr = run(
        "restore",
        "/",
        "--from-backup",
        tmp_path / "parts",
        "--to-data-dir",
        tmp_path / "whole",
        code=1,
    )
    assert "no full backup found" in stderr, "a subtree backup is not a full backup"
    run(
        "restore",
        "/",
        "--from-backup",
        backup["location"],
        "--to-data-dir",
        tmp_path / "alone" / "data",
    )
    with Node(tmp_path / "alone") as alone:
        reader = client_of(f"127.0.0.1:{alone.port}")
        reader.add_auth(*AUTH)
        assert below_app(read_tree(reader)) == below_app(before)
        assert sorted(reader.get_children("/")) == ["app", "zookeeper"]


def _hold_a_lock(node: Node) -> tuple[int, bytes, int]:
    """Take a lock and disconnect, then return the session ID, password and last zxid."""
    with RawClient(node.port) as client:
        client.handshake()
        created = client.create("/lock", flags=EPHEMERAL)
        assert created.error == 0, "the lock must be free"
        return client.session, client.password, created.zxid


@pytest.mark.slow
def test_s3_backups_can_be_created_listed_restored_pruned_and_deleted(
    single: tuple[Node, str], tmp_path: Path
) -> None:
    _, endpoint = single
    location = f"s3://{BUCKET}/main"
    with run_s3_server(tmp_path / "s3") as store:
        names = ["b-1", "b-2", "b-3"]
        for name in names:
            run(
                *("backup", "create", location, "--endpoints", endpoint, "--name", name),
                **store.environment,
            )
        listed, _ = run("backup", "list", location, **store.environment)
        assert [backup["name"] for backup in listed] == names
        restored, _ = run(
            *("restore", "/", "--from-backup", location),
            *("--to-data-dir", tmp_path / "new"),
            **store.environment,
        )
        assert restored["name"] == "b-3"
        pruned, _ = run("backup", "prune", location, "--keep", 1, **store.environment)
        assert pruned["deleted"] == ["b-1", "b-2"]
        assert store.keys() == ["main/b-3.snap", "main/b-3.snap.json"]
        run("backup", "delete", f"{location}/b-3.snap", **store.environment)
        assert store.keys() == []


@pytest.mark.slow
def test_bootstrap_restore_runs_once_and_only_on_the_first_member(
    single: tuple[Node, str], tmp_path: Path
) -> None:
    """A repeated restore must do nothing, because every pod's init container runs it on every start."""
    _, endpoint = single
    backups, data = tmp_path / "backups", tmp_path / "data"
    run("backup", "create", backups, "--endpoints", endpoint)
    bootstrap = {
        "RAFTKEEPER__ENSEMBLE__MEMBERS": "1=pod-0:2888",
        "RAFTKEEPER__ENSEMBLE__BOOTSTRAP": "true",
        "RAFTKEEPER__PEER__ADDRESS": "pod-0:2888",
        # The init container has the node's environment, but not its Secrets.
        "RAFTKEEPER_ADMIN_TOKEN_FILE": "/not/mounted",
        "RAFTKEEPER_ADMIN_CA": "/not/mounted",
        "RAFTKEEPER_NODE_CONFIG": "/not/mounted",
    }
    command = ("restore", "/", "--from-backup", backups, "--to-data-dir", data, "--bootstrap-only")
    other, _ = run(*command, **{**bootstrap, "RAFTKEEPER__PEER__ADDRESS": "pod-1:2888"})
    assert (other["restored"], data.exists()) == (False, False)
    closed = {"RAFTKEEPER__ENSEMBLE__MEMBERS": "", "RAFTKEEPER__ENSEMBLE__BOOTSTRAP": "false"}
    later, _ = run(*command, **{**bootstrap, **closed})
    assert not later["restored"]
    first, _ = run(*command, **bootstrap)
    assert first["restored"]
    again, _ = run(*command, **bootstrap)
    assert again["restored"] is False
    assert "already contains data" in again["reason"]
    shutil.rmtree(data)
    data.mkdir()
    _, stderr = run(
        "restore", "/", "--from-backup", backups / "none.snap", "--to-data-dir", data, code=1
    )
    assert "No such file" in stderr
    assert list(data.iterdir()) == []


def test_only_an_intact_backup_of_the_same_subtree_and_ensemble_is_reused(
    single: tuple[Node, str], tmp_path: Path
) -> None:
    _, endpoint = single
    client = AdminClient(Access((endpoint,), TOKEN))
    repository, _ = open_repository(str(tmp_path / "backups"))
    record = create_backup(client, repository, name="b", path="/kept")
    assert reuse_backup(client, repository, "b", path="/kept", work_dir=None) == record
    assert reuse_backup(client, repository, "b", path="/", work_dir=None) is None
    (tmp_path / "backups" / "b.snap").write_bytes(b"corrupt")
    with pytest.raises(BackupError, match="corrupt backup"):
        reuse_backup(client, repository, "b", path="/kept", work_dir=None)
    foreign = replace(record, cluster_id="ef" * 16)
    (tmp_path / "backups" / "b.snap.json").write_bytes(foreign.encode())
    assert reuse_backup(client, repository, "b", path="/kept", work_dir=None) is None


@pytest.mark.slow
def test_restore_rejects_a_corrupt_backup(single: tuple[Node, str], tmp_path: Path) -> None:
    _, endpoint = single
    backups = tmp_path / "backups"
    backup, _ = run("backup", "create", backups, "--endpoints", endpoint)
    file = backups / f"{backup['name']}.snap"
    whole = bytearray(file.read_bytes())
    whole[-30] ^= 1
    file.write_bytes(whole)
    target = tmp_path / "target"
    _, stderr = run("restore", "/", "--from-backup", file, "--to-data-dir", target, code=1)
    assert "does not match its metadata file" in stderr
    (backups / f"{backup['name']}.snap.json").unlink()
    _, stderr = run("restore", "/", "--from-backup", file, "--to-data-dir", target, code=1)
    assert "corrupt backup" in stderr
    assert list(target.iterdir()) == []


@pytest.mark.slow
def test_backup_of_an_unreachable_node_reports_the_error(tmp_path: Path) -> None:
    backups, result = tmp_path / "backups", tmp_path / "result"
    _, stderr = run(
        *("backup", "create", backups, "--endpoints", f"127.0.0.1:{free_port()}"),
        *("--timeout", 0.5, "--result-file", result),
        code=1,
    )
    assert "Connection refused" in stderr
    assert "Connection refused" in json.loads(result.read_text())["error"]
    assert not backups.exists()


def below_app(tree: dict[str, Any]) -> dict[str, Any]:
    return {path: znode for path, znode in tree.items() if path.split("/")[1] == "app"}


def without_stats(tree: dict[str, Any]) -> dict[str, Any]:
    return {path: znode[:2] for path, znode in tree.items()}


@pytest.mark.slow
def test_backup_does_not_retry_if_its_own_disk_fills(
    single: tuple[Node, str], tmp_path: Path
) -> None:
    def fail_during_the_download(stage: str, _done: int, _total: int) -> None:
        if stage == "Downloading the snapshot":
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    client = AdminClient(Access((single[1],), TOKEN, timeout_s=60))
    repository, _ = open_repository(str(tmp_path / "backups"))
    with pytest.raises(BackupError, match=r"No space left.*--work-dir"):
        create_backup(client, repository, progress=fail_during_the_download)


def test_backup_does_not_retry_if_the_download_stalls(
    single: tuple[Node, str], tmp_path: Path
) -> None:
    def time_out_during_the_download(stage: str, _done: int, _total: int) -> None:
        if stage == "Downloading the snapshot":
            raise TimeoutError

    client = AdminClient(Access((single[1],), TOKEN, timeout_s=60))
    repository, _ = open_repository(str(tmp_path / "backups"))
    with pytest.raises(BackupError, match="No other member was asked"):
        create_backup(client, repository, progress=time_out_during_the_download)


def test_backup_that_would_not_fit_starts_no_snapshot(
    single: tuple[Node, str], tmp_path: Path
) -> None:
    node, endpoint = single
    client = AdminClient(Access((endpoint,), TOKEN, timeout_s=60))
    client.take_snapshot(endpoint)
    with RawClient(node.port) as writer:
        writer.handshake()
    repository, _ = open_repository(str(tmp_path / "backups"))
    for resource in ("memory", "disk space"):
        with pytest.MonkeyPatch.context() as monkeypatch:
            exhaust(resource, monkeypatch)
            with pytest.raises(InsufficientResources, match=f"not enough {resource}"):
                create_backup(client, repository)
    assert client.ask(endpoint, "GET", "/v1/status")["snapshot"]["taken"] == 1


def test_unattended_backup_exits_if_its_file_system_hangs(tmp_path: Path) -> None:
    os.mkfifo(tmp_path / "b.snap.json")
    result = tmp_path / "result"
    run(
        *("backup", "create", tmp_path / "b.snap", "--if-absent"),
        *("--stall-timeout", "100ms", "--result-file", result),
        code=1,
    )
    assert "no progress for 100 ms" in json.loads(result.read_text())["error"]


def test_backup_does_not_retry_with_a_rejected_token(tmp_path: Path) -> None:
    reader_token = "r" * 32
    (tmp_path / "reader").write_text(reader_token)
    repository, _ = open_repository(str(tmp_path / "backups"))
    with Node(tmp_path / "node", admin=True, admin_reader_token_file=tmp_path / "reader") as node:
        for token, code in (("wrong", "UNAUTHENTICATED"), (reader_token, "FORBIDDEN")):
            client = AdminClient(Access((f"127.0.0.1:{node.admin_port}",), token, timeout_s=600))
            with pytest.raises(AdminError) as raised:
                create_backup(client, repository)
            assert raised.value.code == code


def test_backup_says_once_why_it_retries(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    class StopRetrying(Exception):
        pass

    def stop_at_the_third_attempt(*_: object) -> None:
        if next(attempts) == 3:
            raise StopRetrying

    monkeypatch.setattr("raftkeeper.backup.sources.RETRY_S", 0)
    attempts = itertools.count(1)
    warnings: list[str] = []
    endpoint = f"127.0.0.1:{free_port()}"
    client = AdminClient(Access((endpoint,), TOKEN, timeout_s=600))
    repository, _ = open_repository(str(tmp_path))
    with pytest.raises(StopRetrying):
        create_backup(client, repository, progress=stop_at_the_third_attempt, warn=warnings.append)
    (warning,) = warnings
    assert endpoint in warning
    assert "retrying for up to 600 s" in warning


@pytest.mark.timeout(200)
def test_backup_does_not_spend_its_timeout_on_a_hung_member(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("raftkeeper.diagnostics.fanout.PROBE_TIMEOUT_S", 0.1)
    repository, _ = open_repository(str(tmp_path / "backups"))
    with Node(tmp_path, admin=True) as node, socket.create_server(("127.0.0.1", 0)) as hung:
        endpoints = f"127.0.0.1:{hung.getsockname()[1]}", f"{node.host}:{node.admin_port}"
        create_backup(AdminClient(Access(endpoints, TOKEN, timeout_s=300)), repository)
    assert len(repository.names()) == 1


@pytest.mark.slow
def test_largest_znode_is_restored_and_migrated_or_fails_the_dry_run(tmp_path: Path) -> None:
    def admin(node: Node) -> tuple[object, ...]:
        return "--endpoints", f"{node.host}:{node.admin_port}", "--token-file", node.token_file

    source, target = (Node(tmp_path / name, admin=True) for name in "ab")
    small = Node(tmp_path / "c", admin=True, client_unsent_bytes_max=4 << 20)
    restore = ("restore", "/big", "--from-backup", tmp_path / "b.snap")
    migrate = ("migrate", f"{source.host}:{source.port}")
    with source, target, small:
        with RawClient(source.port, 60).handshake(40_000) as client:
            client.get("/keeper/feature_flags")  # identifies a ClickHouse client
            limit = int.from_bytes(client.call(wire.IMPORT_STATUS, b"").body[1:5])
            size = limit - 8 - len(wire.set_body("/big", b""))
            client.create("/big")
            assert client.set("/big", bytes(size)).error == wire.OK
        run("backup", "create", tmp_path / "b.snap", *admin(source))
        for command in ((*restore, *admin(small)), (*migrate, f"{small.host}:{small.port}")):
            assert "/big needs a request of" in run(*command, "--dry-run", code=1)[1]
        assert "was replaced" in run(*restore, *admin(target), "--sha256=ab", code=1)[1]
        for command in (
            (*migrate, f"{target.host}:{target.port}", "--cutover"),
            (*restore, *admin(target), "--yes"),
        ):
            run(*command)
            with RawClient(target.port, 60).handshake(40_000) as client:
                assert wire.parse_stat(client.exists("/big").body).data_length == size
                assert client.call(wire.DELETE, wire.delete_request("/big")[4:]).error == wire.OK
