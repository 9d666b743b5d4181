"""Tests for `raftkeeper migrate` between RaftKeeper servers."""

import signal
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest
from kazoo.client import KazooClient
from kazoo.security import OPEN_ACL_UNSAFE, make_digest_acl, make_digest_acl_credential
from tests.integration.migration_process import (
    AUTH,
    DEADLINE_S,
    MigrationProcess,
    populate,
    read_tree,
)

from harness.cluster import Ensemble, Node
from harness.kazoo_client import kazoo_client
from harness.polling import wait_until
from harness.tcp_proxy import TcpProxy
from raftkeeper.client.errors import ClientError
from raftkeeper.client.session import Server
from raftkeeper.migration.znode_copy.phases import MigrationOptions, ZnodeCopy
from raftkeeper.server.clients.superuser_token import read_token


class Copy(MigrationProcess):
    """A znode copy that accepts the test's own clients on the source. test_copy_cutover.py covers that check."""

    def __init__(self, source: str, target: str, *options: str) -> None:
        super().__init__(source, target, "--accept=clients", *options)


@contextmanager
def running(directory: Path, nodes: int) -> Iterator[str]:
    """Run a standalone node or an ensemble, and yield its connection string."""
    directory.mkdir()
    if nodes == 1:
        with Node(directory) as node:
            yield f"127.0.0.1:{node.port}"
    else:
        with Ensemble(directory) as ensemble:
            yield ensemble.hosts()


@pytest.fixture(params=[(1, 3), (3, 1)], ids=["standalone-to-ensemble", "ensemble-to-standalone"])
def both(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[tuple[str, str]]:
    source_nodes, target_nodes = request.param
    with ExitStack() as stack:
        source = stack.enter_context(running(tmp_path / "source", source_nodes))
        yield source, stack.enter_context(running(tmp_path / "target", target_nodes))


@contextmanager
def client_of(address: str) -> Iterator[KazooClient]:
    with kazoo_client(address, auth_data=[AUTH]) as client:
        yield client


def test_source_changes_are_copied_until_the_cutover(both: tuple[str, str]) -> None:
    source, target = both
    with client_of(source) as old, client_of(target) as new:
        populate(old)
        old.create("/app/null", None)
        old.set_acls("/app/queue", [*OPEN_ACL_UNSAFE, make_digest_acl("a", "b", read=True)])
        with Copy(source, target) as migration:
            migration.follow()
            old.set("/app/config", b"other")
            old.create("/app/later/below", b"l", makepath=True)
            old.create("/app/queue/item-", sequence=True)
            old.delete("/app/secret", recursive=True)
            report = migration.cut_over()
            notice = migration.stderr().splitlines()[0]
        assert "is not Apache ZooKeeper. Sessions, ephemeral znodes, locks" in notice
        assert read_tree(new) == read_tree(old)
        assert new.create("/app/queue/item-", sequence=True) == "/app/queue/item-0000001204"
        assert new.last_zxid > old.last_zxid
    assert report["done"]
    assert report["ephemerals"] == {"count": 1, "first": {"/app/member": ""}}
    cutover = report["cutover"]
    assert cutover["source_digest"] == cutover["target_digest"]
    assert cutover["znodes"] == 10, "including /zookeeper"


@pytest.fixture
def standalone(tmp_path: Path) -> Iterator[tuple[Node, Node]]:
    (tmp_path / "a").mkdir()
    (tmp_path / "b").mkdir()
    with Node(tmp_path / "a") as source, Node(tmp_path / "b") as target:
        yield source, target


def address(node: Node) -> str:
    return f"127.0.0.1:{node.port}"


@pytest.mark.slow
def test_migration_resumes_after_an_interrupt(
    standalone: tuple[Node, Node],
) -> None:
    source, target = standalone
    with client_of(address(source)) as old:
        populate(old)
        with Copy(address(source), address(target)) as migration:
            migration.follow()
            source.terminate()
            source.start()
            old.create("/app/after-source", b"1")
            target.kill()
            target.start()
            old.create("/app/after-target", b"2")
            old.delete("/app/config")
            migration.process.send_signal(signal.SIGINT)
            assert migration.report(3)["cutover"] is False
        old.create("/app/between", b"3")
        with Copy(address(source), address(target)) as rejected:
            assert rejected.process.wait(60) == 1
            assert "the target already has znodes under /, such as app" in rejected.stderr()
        with Copy(address(source), address(target), "--resume", "--cutover") as last:
            assert last.report(0)["done"]
        with client_of(address(target)) as new:
            assert read_tree(new) == read_tree(old)
            assert "/app/between" in read_tree(new)


@pytest.mark.slow
def test_writes_to_the_target_by_other_clients_are_reported(standalone: tuple[Node, Node]) -> None:
    source, target = standalone
    with client_of(address(source)) as old, client_of(address(target)) as new:
        populate(old)
        with Copy(address(source), address(target)) as migration:
            migration.follow()
            new.set("/app/config", b"theirs")
            new.delete("/app/secret/below")
            new.create("/early")
            migration.process.send_signal(migration.CUTOVER)
            report = migration.report(1)
            assert "another client changed /app/config" in migration.stderr()
            assert "writers may start" not in migration.stderr()
        assert list(report["foreign"]["first"]) == ["/app/config", "/app/secret/below", "/early"]
        assert new.get("/app/config")[0] == b"theirs"
        with Copy(address(source), address(target), "--resume") as migration:
            migration.follow()
            new.create("/second")
            wait_until(
                lambda: "another client changed /second" in migration.stderr(), timeout_s=DEADLINE_S
            )
            source.terminate()
            source.start()
            assert migration.process.wait(DEADLINE_S) == 1
        assert new.exists("/second"), "a reconnect must not discard it"
        options = "--resume", "--cutover"
        with Copy(address(source), address(target), *options) as migration:
            migration.report(0)
        assert read_tree(new) == read_tree(old)


@pytest.mark.slow
def test_resume_overwrites_only_an_unfinished_migration(standalone: tuple[Node, Node]) -> None:
    source, target = standalone

    def migrate(path: str, *options: str) -> tuple[int, str]:
        with Copy(address(source), address(target), "--path", path, *options) as run:
            return run.process.wait(DEADLINE_S), run.stderr()

    with client_of(address(source)) as old, client_of(address(target)) as new:
        for path in ("/a/old", "/b/old", "/c/old"):
            old.create(path, makepath=True)
        new.create("/c/own", makepath=True)
        for mode in ("--dry-run", "--cutover"):
            code, errors = migrate("/c", mode, "--resume")
            assert code == 1
            assert "already has znodes under /c" in errors
        with Copy(address(source), address(target), "--path", "/a") as killed:
            killed.follow()
        assert "unfinished migration of /a" in migrate("/b", "--cutover")[1]
        assert migrate("/a", "--cutover", "--resume")[0] == 0
        new.create("/a/own")
        assert migrate("/a", "--cutover", "--resume")[0] == 0
        assert migrate("/a", "--cutover")[0] == 1
        assert migrate("/b", "--cutover", "--resume")[0] == 0
        assert migrate("/a", "--cutover", "--resume")[0] == 1
        assert all(map(new.exists, ("/a/old", "/a/own", "/b/old", "/c/own")))


def test_migration_fails_without_superuser_credentials_or_the_token_file(tmp_path: Path) -> None:
    (tmp_path / "a").mkdir()
    (tmp_path / "b").mkdir()
    digest = make_digest_acl_credential("super", "secret")
    token = tmp_path / "b" / "data" / "superuser-token"
    with (
        Node(tmp_path / "a") as source,
        Node(tmp_path / "b", auth_super_digest=digest) as target,
    ):
        ends = address(source), address(target)
        assert token.stat().st_mode & 0o777 == 0o600
        assert read_token(token, ("127.0.0.1", target.port)) is not None
        assert read_token(token, ("127.0.0.1", source.port)) is None
        assert (
            read_token(token.rename(token.with_name("other")), ("127.0.0.1", target.port)) is None
        )
        with Copy(*ends, "--dry-run") as rejected:
            assert rejected.process.wait(60) == 1
            assert "requires a superuser" in rejected.stderr()
        with Copy(*ends, "--cutover", "--target-auth", "digest:super:secret") as done:
            assert done.report(0)["done"]
        assert source.terminate() == 0
        assert not (tmp_path / "a" / "data" / "superuser-token").exists()


@pytest.mark.slow
def test_migration_resumes_after_the_tool_and_target_leader_are_killed(
    tmp_path: Path,
) -> None:
    """Kill the tool and the target's leader during the initial copy, then kill the leader once more."""
    (tmp_path / "target").mkdir()
    with (
        running(tmp_path / "source", 1) as source,
        Ensemble(tmp_path / "target") as ensemble,
        client_of(source) as old,
    ):
        populate(old)
        for depth in range(1, 200):  # Slow the import down: each level takes one request.
            old.create("/deep" * depth, b"x")
        with Copy(source, ensemble.hosts()) as migration:
            with client_of(ensemble.hosts()) as new:
                wait_until(lambda: new.exists("/deep") or migration.check_running())
            leader = ensemble.nodes[ensemble.leader()]
            leader.kill()
            migration.process.kill()
        leader.start()
        old.delete("/app/secret", recursive=True)
        with Copy(source, ensemble.hosts(), "--resume") as migration:
            migration.follow()
            leader = ensemble.nodes[ensemble.leader()]
            leader.kill()
            old.set("/deep", b"y")
            migration.process.send_signal(migration.CUTOVER)
            wait_until(lambda: "the cutover was refused" in migration.stderr())
            leader.start()
            assert migration.cut_over()["done"]
        with client_of(ensemble.hosts()) as new:
            assert read_tree(new) == read_tree(old)


@pytest.mark.slow
def test_migration_succeeds_when_the_source_allows_only_three_connections(tmp_path: Path) -> None:
    (tmp_path / "a").mkdir()
    (tmp_path / "b").mkdir()
    few = {"client_connections_per_address_max": 3}
    with Node(tmp_path / "a", **few) as source, Node(tmp_path / "b") as target:
        with client_of(address(source)) as old:
            populate(old)
            with Copy(address(source), address(target), "--cutover") as migration:
                assert migration.report(0)["done"]
            expected = read_tree(old)
        with client_of(address(target)) as new:
            assert read_tree(new) == expected


@pytest.mark.slow
def test_unreadable_znodes_are_reported_and_fail_the_migration(
    standalone: tuple[Node, Node],
) -> None:
    source, target = standalone
    with client_of(address(source)) as old:
        old.create("/open", b"1")
        old.create("/closed", b"2", acl=[make_digest_acl("another", "secret", all=True)])
        for options in (["--dry-run"], ["--cutover"]):
            with Copy(address(source), address(target), *options) as migration:
                report = migration.report(1)
                assert "writers may start" not in migration.stderr()
            assert list(report["unreadable"]["first"]) == ["/closed"]
        with client_of(address(target)) as new:
            assert sorted(read_tree(new)) == ["/", "/open"]


@pytest.mark.slow
async def test_unreachable_source_error_suggests_the_resume_option(
    standalone: tuple[Node, Node], monkeypatch: pytest.MonkeyPatch
) -> None:
    source, target = standalone
    with client_of(address(source)) as old:
        old.create("/app", b"1")
    monkeypatch.setattr("raftkeeper.migration.znode_copy.phases.RECONNECT_TIMEOUT_S", 1.0)
    plan = MigrationOptions(Server(address(source)), Server(address(target)))
    with pytest.raises(ClientError, match=r"cannot reach .* with --resume to continue"):
        await ZnodeCopy(plan, lambda _: source.kill()).run()


@pytest.mark.slow
def test_dry_run_checks_the_target_without_writing(standalone: tuple[Node, Node]) -> None:
    source, target = standalone
    with client_of(address(target)) as new:
        with Copy(address(source), address(target), "--dry-run") as migration:
            assert migration.report(0)["done"] is False
        new.create("/own", b"1")
        before = new.get("/")[1]
        with Copy(address(source), address(target), "--dry-run") as rejected:
            assert rejected.process.wait(60) == 1
            assert "znodes under /, such as own; nothing was written" in rejected.stderr()
        assert new.get("/")[1] == before
    target.terminate()
    with Copy(address(source), address(target), "--dry-run") as rejected:
        assert rejected.process.wait(60) == 1
        assert f"cannot reach {address(target)}" in rejected.stderr()


@pytest.mark.slow
def test_subtree_is_migrated_with_its_missing_parents(
    standalone: tuple[Node, Node],
) -> None:
    source, target = standalone
    with client_of(address(source)) as old, client_of(address(target)) as new:
        old.create("/shop/one/a", b"1", makepath=True)
        old.create("/shop/two", b"2")
        new.create("/own", b"3")
        options = ("--path", "/shop/one", "--cutover")
        with Copy(address(source), address(target), *options) as migration:
            assert migration.report(0)["cutover"]["znodes"] == 2
            assert "type cutover" not in migration.stderr(), "--cutover must not prompt"
        assert sorted(read_tree(new)) == ["/", "/own", "/shop", "/shop/one", "/shop/one/a"]


@pytest.mark.slow
async def test_cutover_fails_while_clients_write_to_the_source(
    standalone: tuple[Node, Node], monkeypatch: pytest.MonkeyPatch
) -> None:
    """Keep the source busy: a proxy writes to it before forwarding each request from the migration."""
    source, target = standalone
    monkeypatch.setattr("raftkeeper.migration.znode_copy.phases.CUTOVER_TIMEOUT_S", 0.5)
    with client_of(address(source)) as old:
        old.create("/app", b"")

        async def write() -> None:
            old.set("/app", b"still here")

        async with TcpProxy(("127.0.0.1", source.port)) as proxy:
            monkeypatch.setattr(proxy.forward.open, "wait", write)
            plan = MigrationOptions(Server(proxy.address), Server(address(target)), cutover=True)
            with pytest.raises(ClientError, match=r"still changing \(most recently /app\)"):
                await ZnodeCopy(plan, print).run()


@pytest.mark.slow
async def test_source_write_after_cutover_fails_the_migration(
    standalone: tuple[Node, Node],
) -> None:
    source, target = standalone
    with client_of(address(source)) as old:
        old.create("/app", b"")

        def write_late(message: str) -> None:
            if "writers may start" in message:
                old.set("/app", b"still here")

        plan = MigrationOptions(Server(address(source)), Server(address(target)), cutover=True)
        outcome = await ZnodeCopy(plan, write_late).run()
    assert not outcome.is_done
    assert "written on the source" in outcome.as_text()


@pytest.mark.slow
def test_source_and_target_can_use_different_certificate_authorities(tmp_path: Path) -> None:
    (tmp_path / "a").mkdir()
    (tmp_path / "b").mkdir()
    with Node(tmp_path / "a", tls=True) as source, Node(tmp_path / "b", tls=True) as target:
        with client_of(address(source)) as old:
            old.create("/a", b"1")
        ends = f"127.0.0.1:{source.tls_port}", f"127.0.0.1:{target.tls_port}"
        ours = ("--ca", str(source.authority.file))
        for theirs, code in ((target, 0), (source, 1)):
            options = (*ours, "--target-ca", str(theirs.authority.file), "--cutover", "--resume")
            with Copy(*ends, *options) as migration:
                assert migration.process.wait(100) == code, migration.stderr()
                assert ("cannot verify the certificate" in migration.stderr()) == (code == 1)


@pytest.mark.slow
def test_resume_needs_no_source_after_a_complete_migration(standalone: tuple[Node, Node]) -> None:
    source, target = map(address, standalone)
    stopped = "127.0.0.1:1"
    with Copy(source, target) as migration:
        migration.follow()
    with Copy(stopped, target, "--resume") as unfinished:
        assert unfinished.process.wait(DEADLINE_S) == 1
        assert f"cannot reach {stopped}" in unfinished.stderr()
    for addresses in (source, stopped):
        with Copy(addresses, target, "--resume", "--cutover") as migration:
            assert migration.report(0)["done"]
