"""Tests that the cutover of a znode copy leaves no client and no quota behind on the source."""

import asyncio
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest
from kazoo.exceptions import NoAuthError, QuotaExceededError
from kazoo.security import READ_ACL_UNSAFE, make_digest_acl, make_digest_acl_credential
from tests.integration.migration_process import AUTH, MigrationProcess

from harness.cluster import Ensemble, Node, RaftKeeper
from harness.kazoo_client import kazoo_client
from harness.polling import wait_until
from raftkeeper.cli.main import main
from raftkeeper.client.session import Server
from raftkeeper.migration.supervision.preflight import Preflight
from raftkeeper.migration.znode_copy import source_clients
from raftkeeper.migration.znode_copy.phases import MigrationOptions, ZnodeCopy
from raftkeeper.migration.znode_copy.supervised import run_copy

SUPER = make_digest_acl_credential(*AUTH[1].split(":"))
LIMITS, USAGE = (f"/zookeeper/quota/app/a/zookeeper_{name}" for name in ("limits", "stats"))


@pytest.fixture
def source() -> Iterator[Node]:
    with Node(auth_super_digest=SUPER) as node:
        yield node


@pytest.fixture
def target() -> Iterator[Node]:
    with Node(auth_super_digest=SUPER, features_enforce_quotas=True) as node:
        yield node


@pytest.fixture
def impatient(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(source_clients, "SESSION_END_S", 0)
    monkeypatch.setattr(source_clients, "DISCONNECT_S", 0)


def cut_over(source: str, target: Node, *options: str) -> int:
    return main(["migrate", source, target.address, "--cutover", "--resume", *options])


@pytest.mark.usefixtures("impatient")
def test_subtree_is_refused_only_while_a_client_holds_a_znode_in_it(
    source: Node, target: Node, capsys: pytest.CaptureFixture[str]
) -> None:
    with kazoo_client(source.address) as client:
        client.create("/app/lock", ephemeral=True, makepath=True)
        client.create("/other/lock", ephemeral=True, makepath=True)
        assert cut_over(source.address, target, "--path", "/app") == 1
        assert "'/app/lock'" in capsys.readouterr().err
        client.delete("/app/lock")
        assert cut_over(source.address, target, "--path", "/app") == 0
        assert cut_over(source.address, target, "--path", "/other", "--accept", "clients") == 0


@pytest.mark.usefixtures("impatient")
def test_lock_that_is_taken_just_before_the_request_is_found(source: Node, target: Node) -> None:
    def notify(line: str) -> None:
        if "following changes" in line:
            client.create("/app/lock", ephemeral=True)
            migration.cut_over()
        elif "the cutover was refused" in line:
            refusals.append(line)
            client.delete("/app/lock")
            asyncio.get_running_loop().call_soon(migration.cut_over)

    refusals: list[str] = []
    with kazoo_client(source.address) as client:
        client.create("/app")
        options = MigrationOptions(Server(source.address), Server(target.address), "/app")
        migration = ZnodeCopy(options, notify)
        assert asyncio.run(run_copy(migration, Preflight(options.target, notify)))
    assert ["[clients]" in line for line in refusals] == [True]


def test_cutover_waits_for_a_session_to_end(source: Node, target: Node) -> None:
    with ExitStack() as holder:
        client = holder.enter_context(kazoo_client(source.address))
        client.create("/app/lock", ephemeral=True, makepath=True)
        with MigrationProcess(source.address, target.address, "--path=/app", "--cutover") as tool:
            wait_until(lambda: "waiting up to" in tool.stderr() or tool.check_running())
            holder.close()
            assert tool.report(0)["done"]


@pytest.mark.slow
def test_whole_tree_is_refused_while_an_unlisted_member_has_an_idle_client(
    tmp_path: Path, target: Node, capsys: pytest.CaptureFixture[str]
) -> None:
    ensemble = Ensemble(tmp_path, server=RaftKeeper)
    for member in ensemble.members:
        member.environment["RAFTKEEPER__CLIENT__ADDRESS"] = member.address
    with ensemble:
        listed, unlisted, third = ensemble.members
        third.stop()  # The other members' counts hold without its answer.
        wait_until(lambda: listed.is_ready() and unlisted.is_ready(), "the others serve")
        with kazoo_client(unlisted.address):
            assert cut_over(listed.address, target) == 1
            assert "1 other connection" in capsys.readouterr().err
        assert cut_over(listed.address, target) == 0


@pytest.mark.slow
def test_copy_with_tls_and_sasl_needs_no_flag(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    (users := tmp_path / "users").write_text("ann:secret\n")
    settings = {
        "tls": True,
        "client_listen": "127.0.0.1",
        "auth_sasl_users_file": users,
        "auth_required_schemes": "sasl",
        "features_enforce_quotas": True,
    }
    source, target = Ensemble(tmp_path, **settings), Node(**settings)
    for node in (*source.members, target):
        del node.settings["four_letter_whitelist"]
    with source, target:
        old, new = (f"127.0.0.1:{node.tls_port}" for node in (source.nodes[1], target))
        on_source = f"--ca={source.authority.file}", "--auth=sasl:ann:secret"
        on_target = f"--ca={target.authority.file}", "--auth=sasl:ann:secret"
        assert main(["create", "/app", f"--server={old}", *on_source]) == 0
        assert (
            main(["quota", "set", "/app", "--hard-znodes=77", f"--server={old}", *on_source]) == 0
        )
        trust = f"--target-ca={target.authority.file}"
        assert main(["migrate", old, new, *on_source, trust, "--cutover"]) == 0
        capsys.readouterr()
        assert main(["quota", "show", "/app", f"--server={new}", *on_target]) == 0
        assert "77" in capsys.readouterr().out


@pytest.mark.parametrize("root", ["/", "/app/a"])
def test_quotas_keep_their_limits_and_acls(source: Node, target: Node, root: str) -> None:
    with kazoo_client(source.address, auth_data=[AUTH]) as old:
        for path in ("/app/a/1", "/app/a/2", "/zookeeper/quota/other/zookeeper_limits"):
            old.create(path, makepath=True)
        # The limit is already exceeded, so a target that enforced it during the copy would reject znodes.
        old.create(LIMITS, b"count=-1,bytes=-1=;byteHardLimit=-1;countHardLimit=2", makepath=True)
        old.create(USAGE)
        for path in ("/zookeeper/quota", LIMITS):
            old.set_acls(path, READ_ACL_UNSAFE)
        expected = [old.get(path)[0] for path in (LIMITS, USAGE)]
    assert cut_over(source.address, target, "--path", root, "--auth", ":".join(AUTH)) == 0
    with kazoo_client(target.address) as new:
        assert [new.get(path)[0] for path in (LIMITS, USAGE)] == expected
        with pytest.raises(QuotaExceededError):
            new.create("/app/a/3")
        with pytest.raises(NoAuthError):
            new.set(LIMITS, b"")
        is_whole = root == "/"
        assert (new.exists("/zookeeper/quota/other") is not None) == is_whole
        assert (new.get_acls("/zookeeper/quota")[0] == READ_ACL_UNSAFE) == is_whole


def test_unreadable_quota_is_an_objection(
    source: Node, target: Node, capsys: pytest.CaptureFixture[str]
) -> None:
    with kazoo_client(source.address) as old:
        old.create("/app")
        old.create("/zookeeper/quota/app", acl=[make_digest_acl("another", "secret", all=True)])
    assert main(["migrate", source.address, target.address, "--path=/app", "--dry-run"]) == 1
    assert cut_over(source.address, target, "--path=/app") == 1
    assert capsys.readouterr().err.count("failed on [quotas]") == 2
    assert cut_over(source.address, target, "--path=/app", "--accept=quotas") == 0
