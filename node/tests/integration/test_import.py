"""Tests for the imports that the operator runs, which must take effect at most once no matter how often it is run."""

import asyncio
import json
import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
from kazoo.client import KazooClient
from kazoo.exceptions import NoAuthError
from kazoo.security import make_digest_acl
from tests.integration.migration_process import AUTH, DEADLINE_S, read_tree
from tests.integration.test_migrate import client_of
from tests.unit.migration.conversion.test_members import write_zookeeper
from tests.unit.migration.conversion.zookeeper_files import log
from typer.testing import CliRunner

from harness.cluster import Node
from harness.cluster.certificates import CertificateAuthority
from harness.polling import describe, wait_until
from raftkeeper.cli.app import app
from raftkeeper.client.admin import Access, AdminClient, AdminError, read_token
from raftkeeper.client.session import RequestSender, Server
from raftkeeper.migration.supervision.ownership import Ownership, Superseded
from raftkeeper.protocol import wire
from raftkeeper.protocol.import_record import ImportRecord
from raftkeeper.protocol.system_paths import IMPORT_RECORD
from raftkeeper.transfer import import_format
from raftkeeper.transfer.importer import Importer, connected_as_superuser


class Target:
    """A node to import into, and the processes that run against it."""

    def __init__(self, node: Node, client: KazooClient, directory: Path) -> None:
        self.node = node
        self.client = client
        self.cutover_file = directory / "cutover"
        self.result_file = directory / "result"
        self.processes: list[subprocess.Popen[bytes]] = []

    def start(self, *arguments: object) -> subprocess.Popen[bytes]:
        command = [
            *(sys.executable, "-m", "raftkeeper", *arguments),
            *(f"127.0.0.1:{self.node.port}", "--admin-port", self.node.admin_port),
            *("--token-file", self.node.token_file, "--result-file", self.result_file),
        ]
        self.processes.append(subprocess.Popen(list(map(str, command))))
        return self.processes[-1]

    def follow(self, source: str) -> subprocess.Popen[bytes]:
        options = ("--auth", ":".join(AUTH), "--cutover-file", self.cutover_file)
        options += ("--accept", "clients")  # the test's own
        return self.start("migrate", source, "--resume", "--znode-copy", *options)

    def result(self, process: subprocess.Popen[bytes], code: int) -> dict[str, Any]:
        assert process.wait(DEADLINE_S) == code
        result: dict[str, Any] = json.loads(self.result_file.read_text())
        return result

    def record(self) -> dict[str, Any]:
        admin = AdminClient(Access((), read_token(self.node.token_file, "")))
        return admin.ask(f"127.0.0.1:{self.node.admin_port}", "GET", "/v1/status")["import"] or {}

    def wait(self, predicate: Callable[[dict[str, Any]], object]) -> None:
        wait_until(lambda: predicate(self.record()), describe(predicate), timeout_s=DEADLINE_S)


@pytest.fixture
def target(tmp_path: Path) -> Iterator[Target]:
    with Node(admin=True) as node, client_of(f"127.0.0.1:{node.port}") as client:
        found = Target(node, client, tmp_path)
        yield found
        for process in found.processes:
            process.kill()
            process.wait(DEADLINE_S)


@pytest.fixture
def source() -> Iterator[tuple[str, KazooClient]]:
    with Node() as node, client_of(f"127.0.0.1:{node.port}") as client:
        client.create("/app/config", b"settings", makepath=True)
        client.create("/app/secret", b"s", acl=[make_digest_acl("owner", "secret", all=True)])
        yield f"127.0.0.1:{node.port}", client


def test_killed_import_resumes_and_completes_once(
    source: tuple[str, KazooClient], target: Target
) -> None:
    address, old = source
    first = target.follow(address)
    target.wait(lambda record: record.get("phase") == "following")
    first.kill()
    old.delete("/app/config")
    old.create("/app/later", b"later")
    target.cutover_file.write_text("true")
    assert "verified" in target.result(target.follow(address), 0)["message"]
    assert read_tree(target.client) == read_tree(old)
    assert target.record()["phase"] == "complete"

    target.client.set("/app/later", b"written after the cutover")
    assert "already completed" in target.result(target.follow("127.0.0.1:1"), 0)["message"]
    assert target.client.get("/app/later")[0] == b"written after the cutover"


def test_import_does_not_overwrite_a_non_empty_target(
    source: tuple[str, KazooClient], target: Target
) -> None:
    target.client.create("/mine")
    assert "already has znodes" in target.result(target.follow(source[0]), 1)["error"]
    assert target.client.exists("/mine")
    assert not target.record()


def test_import_stays_incomplete_after_a_failed_verification(
    source: tuple[str, KazooClient], target: Target
) -> None:
    address, old = source
    old.create("/app/hidden", acl=[make_digest_acl("somebody", "else", all=True)])
    process = target.follow(address)
    target.wait(lambda record: "the cutover will fail" in record.get("message", ""))
    target.cutover_file.write_text("true")
    result = target.result(process, 1)
    assert result == {
        "error": "the copy is incomplete: /app/hidden could not be read",
        "cutover_failed": True,
    }
    assert target.record()["phase"] != "complete"


def test_importing_a_data_directory_requires_the_expected_log_position(
    target: Target, tmp_path: Path
) -> None:
    data = tmp_path / "zookeeper"
    server = write_zookeeper(data, writes=3, epoch=1)
    files = {path: path.read_bytes() for path in data.iterdir()}
    command = [sys.executable, "-m", "raftkeeper", "import", "position", str(data), "--json"]
    printed = subprocess.run(command, capture_output=True, check=True, timeout=DEADLINE_S).stdout
    position = ",".join(map(str, json.loads(printed)["position"]))

    stale = target.start("import", "directory", data, "--expect-position", "0,1")
    assert "its server has run since" in target.result(stale, 1)["error"]
    assert not target.record()

    target.result(target.start("import", "directory", data, "--expect-position", position), 0)
    assert target.record()["phase"] == "complete"
    for path in ("/0", "/1", "/2"):
        assert target.client.exists(path).czxid == server.tree[path].czxid
    assert {path: path.read_bytes() for path in data.iterdir()} == files


def test_importing_a_data_directory_keeps_quotas(target: Target, tmp_path: Path) -> None:
    server = write_zookeeper(data := tmp_path / "zookeeper", writes=1, epoch=1)
    quota = "/zookeeper/quota/0"
    for path, value in ((quota, b""), (f"{quota}/zookeeper_limits", b"count=5,bytes=-1")):
        server.begin()
        server.record(*server.create(path, value))
    (data / "log.100000001").write_bytes(log(server.transactions))
    assert target.result(target.start("import", "directory", data), 0)["needed"] == 3
    assert target.client.get(f"{quota}/zookeeper_limits")[0] == b"count=5,bytes=-1"


def test_rehearsal_reads_a_running_member_and_checks_the_target(
    target: Target, tmp_path: Path
) -> None:
    write_zookeeper(data := tmp_path / "zookeeper", writes=3, epoch=1)
    rehearsal = ("import", "directory", data, "--dry-run")
    with next(data.glob("log.*")).open("ab"):
        assert "can be imported" in target.result(target.start(*rehearsal), 0)["message"]
    assert not target.record()
    target.client.create("/mine")
    assert "already has znodes" in target.result(target.start(*rehearsal), 1)["error"]


def test_rehearsal_lists_the_paths_that_the_target_rejects(target: Target, tmp_path: Path) -> None:
    write_zookeeper(data := tmp_path / "zookeeper", writes=1, epoch=1, prefix="/\x7f")
    result = target.result(target.start("import", "directory", data, "--dry-run"), 1)
    assert r"/\x7f0: it has the character U+007F" in result["error"]


@pytest.mark.parametrize(("name", "code"), [("keeper.svc", 0), ("other", 1)])
def test_target_may_require_sasl_and_have_a_certificate_for_another_name(
    tmp_path: Path, name: str, code: int
) -> None:
    write_zookeeper(data := tmp_path / "zookeeper", writes=3, epoch=1)
    (users := tmp_path / "users").write_text("ann:secret\n")
    authority = CertificateAuthority(tmp_path / "ca")
    settings = {"auth_sasl_users_file": users, "auth_required_schemes": "sasl"}
    node = Node(admin=True, tls=authority, **settings)
    authority.issue("node", node.certificate, ["keeper.svc"])
    with node:
        words = [
            *(
                "import",
                "directory",
                data,
                f"127.0.0.1:{node.tls_port}",
                "--target-ca",
                authority.file,
            ),
            *("--target-name", "keeper", "--target-name", name),
            *("--admin-port", node.admin_port, "--token-file", node.token_file),
        ]
        result = CliRunner().invoke(app, list(map(str, words)))
    assert result.exit_code == code, result.output
    assert ("cannot verify the certificate" if code else "verified") in result.output


@pytest.mark.parametrize("source_epoch", [0, 0x7000_0000], ids=["same epoch", "later epoch"])
def test_superseded_importer_cannot_write(target: Target, source_epoch: int) -> None:
    target.client.create("/kept")
    server = Server(f"127.0.0.1:{target.node.port}")

    async def accept(_: RequestSender, _advice: str) -> None:
        pass

    async def scenario() -> None:
        old, new = Ownership(server, "/"), Ownership(server, "/")
        assert await old.acquire(accept)
        async with connected_as_superuser(server, DEADLINE_S) as session:
            zombie = await Importer.begin(session, 0, old.check)
            assert await new.acquire(accept)
            async with connected_as_superuser(server, DEADLINE_S) as other:
                await Importer.begin(other, 0, new.check)
            deletion = import_format.encode_deletion("/kept")._replace(zxid=source_epoch << 32)
            with pytest.raises(Superseded):
                await zombie.write([(import_format.encode_options(import_format.DELETE), deletion)])
            (reply,) = await session.send_batch([wire.read_request(wire.EXISTS, "/kept")])
            assert reply.error == wire.OK
        with pytest.raises(Superseded):
            await old.complete(0, "")

    asyncio.run(scenario())


def test_requesting_a_superuser_token_requires_the_admin_token(target: Target) -> None:
    endpoint = f"127.0.0.1:{target.node.admin_port}"
    with pytest.raises(AdminError, match="authentication required"):
        AdminClient(Access(())).ask(endpoint, "POST", "/v1/superuser-token", {})


def test_ordinary_client_cannot_forge_or_delete_the_import_record(target: Target) -> None:
    with pytest.raises(NoAuthError):
        target.client.create(IMPORT_RECORD, ImportRecord("forger", "/", "complete").encode())

    async def accept_as_empty(_: RequestSender, _advice: str) -> None:
        pass

    owner = Ownership(Server(f"127.0.0.1:{target.node.port}"), "/")
    assert asyncio.run(owner.acquire(accept_as_empty))
    with pytest.raises(NoAuthError):
        target.client.delete(IMPORT_RECORD)
    with pytest.raises(NoAuthError):
        target.client.set(IMPORT_RECORD, b"")
    assert target.record()["phase"] == "copying"
