"""Tests for the preflight of a migration, against real target members."""

import os
import pty
import socket
import subprocess
import sys
from pathlib import Path

import pytest
from kazoo.security import make_digest_acl
from tests.integration.migration_process import DEADLINE_S
from tests.integration.test_migrate import client_of

from harness.cluster import Ensemble, Node, RaftKeeper
from harness.cluster.certificates import CertificateAuthority
from harness.polling import wait_until
from raftkeeper.cli.main import main
from raftkeeper.client.errors import ClientError
from raftkeeper.client.session import Server
from raftkeeper.migration.supervision.preflight import Preflight
from raftkeeper.migration.takeover.control import ShellControl
from raftkeeper.migration.takeover.source_ensemble import ZooKeeperEnsemble


async def test_every_member_of_the_target_is_checked(tmp_path: Path) -> None:
    with Ensemble(tmp_path, server=RaftKeeper) as target:
        preflight = Preflight(Server(target.address), print)
        preflight.require(await preflight.inspect(["digest"], "server.1=zk:2888:3888;2181"))
        assert "publishes the client addresses ['zk:2181']" in str(preflight.warnings)
        with pytest.raises(ClientError, match="scheme x509") as refused:
            preflight.require(await preflight.inspect(["x509"]))
        assert "all 3 target addresses" in str(refused.value)

        follower = next(number for number in target.nodes if number != target.leader())
        target.nodes[follower].kill()
        findings = await preflight.inspect([])
        with pytest.raises(ClientError, match=rf"target member {follower} .*\[members\]"):
            preflight.require(findings)
        Preflight(preflight.target, print, accepted=["members"]).require(findings)


async def test_every_sasl_user_of_the_source_must_be_able_to_log_in(tmp_path: Path) -> None:
    config, jaas, users = (tmp_path / name for name in ("zoo.cfg", "jaas.conf", "users"))
    config.write_text("clientPort=2181\ntickTime=2000\n")
    (tmp_path / "java.env").write_text(f'JVMFLAGS="-Djava.security.auth.login.config={jaas}"\n')
    users.write_text("a:1\nb:2\n")
    with Node(auth_sasl_users_file=str(users), client_connections_per_address_max=60) as target:
        preflight = Preflight(Server(target.address), print, source_config=config)
        preflight.require(await preflight.inspect([]))
        assert "no SASL login was tested" in str(preflight.warnings)
        for second in ('user_b="wrong"', 'user_c="2"'):
            jaas.write_text(f'Server {{ DigestLoginModule required user_a="1" {second}; }};')
            with pytest.raises(ClientError, match=r"user [bc] cannot log in.*\[sasl\]"):
                preflight.require(await preflight.inspect([]))
        jaas.write_text('Server { DigestLoginModule required user_a="1" user_b="2"; };')
        preflight.require(await preflight.inspect([]))


async def test_running_source_overrides_its_files(tmp_path: Path) -> None:
    config, users = tmp_path / "zoo.cfg", tmp_path / "users"
    config.write_text("clientPort=2181\ntickTime=2000\n")
    users.write_text("a:1\n")
    strict = {"auth_sasl_users_file": users, "auth_required_schemes": "sasl"}
    with Node(**strict) as source, Node(client_connections_per_address_max=60) as target:
        old = Server(source.address, (("sasl", "a:1"),))
        preflight = Preflight(Server(target.address), print, old, config)
        with pytest.raises(ClientError, match=r"users_file is not set.*admits anonymous clients"):
            preflight.require(await preflight.inspect([]))

        target.stop()
        target.settings |= strict
        target.start()
        preflight.target = Server(target.address, old.identities)
        preflight.require(await preflight.inspect([]))
        assert (preflight.warnings, preflight.open_sessions) == ([], [])

        # Without a password, the probe cannot close the session that all its trials share.
        preflight.source = Server(source.address)
        preflight.require(await preflight.inspect([]))
        assert "without credentials for sasl" in str(preflight.warnings)
        assert len(preflight.open_sessions) == 1

        preflight = Preflight(preflight.target, print, Server(source.address, (("sasl", "b:2"),)))
        with pytest.raises(ClientError, match=r"user b cannot log in"):
            preflight.require(await preflight.inspect([]))


async def test_source_that_requires_a_certificate_is_detected_on_either_port(
    tmp_path: Path,
) -> None:
    authority = CertificateAuthority(tmp_path)
    with (
        Node(tls=authority, client_tls_client_auth="need", client_tls_ca=authority.file) as source,
        Node(tls=authority) as target,
    ):
        context = authority.client_context(source.certificate)
        secure = Server(f"{source.host}:{source.tls_port}", tls=context)
        for old in (Server(source.address), secure):
            preflight = Preflight(Server(target.address), print, old)
            with pytest.raises(ClientError, match="requires a client certificate") as refused:
                preflight.require(await preflight.inspect([]))
            assert "failed on [client.tls_client_auth]." in str(refused.value)


async def test_source_server_with_an_open_but_silent_port_is_running() -> None:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        address = f"127.0.0.1:{listener.getsockname()[1]}"
        source = ZooKeeperEnsemble(Server(address), [], ShellControl("", "", ""))
        assert await source.running() == {address}
    assert await source.running() == set()


def test_acl_scheme_that_the_target_lacks_must_be_accepted(
    capsys: pytest.CaptureFixture[str],
) -> None:
    with (
        Node(auth_skip_acl=True) as source,
        Node(auth_digest_algorithm="none") as target,
        client_of(source.address) as old,
    ):
        old.create("/a", acl=[make_digest_acl("a", "b", all=True)])
        command = ["migrate", source.address, target.address, "--accept=clients"]
        for option in ("--dry-run", "--cutover"):
            assert main([*command, option]) == 1
            assert "[digest]" in capsys.readouterr().err
        assert main([*command, "--resume", "--cutover", "--accept", "digest"]) == 0


def test_only_the_typed_word_requests_a_cutover_and_a_refused_one_can_be_repeated(
    tmp_path: Path,
) -> None:
    config, log = tmp_path / "zoo.cfg", tmp_path / "log"
    config.write_text("clientPort=2181\nmaxSessionTimeout=90000\n")
    keyboard, terminal = pty.openpty()
    with (
        Node() as source,
        Node() as target,
        client_of(source.address) as old,
        log.open("w") as file,
    ):
        command = [sys.executable, "-m", "raftkeeper", "migrate", source.address, target.address]
        tool = subprocess.Popen(
            [*command, f"--source-config={config}", "--accept=clients"], stdin=terminal, stderr=file
        )
        try:
            wait_until(lambda: "[session.max_timeout_ms]" in log.read_text())
            os.write(keyboard, b"no\n\nyes\n")
            wait_until(lambda: log.read_text().count("input ignored") == 2)
            assert "following: " in log.read_text(), "Enter shows the progress"
            os.write(keyboard, b"cutover\n")
            wait_until(lambda: "the cutover was refused" in log.read_text())
            old.create("/later")
            target.stop()
            target.settings["session_max_timeout_ms"] = 90_000
            target.start()
            wait_until(lambda: log.read_text().count("following changes") == 2)
            os.write(keyboard, b"cutover\n")
            assert tool.wait(DEADLINE_S) == 0, log.read_text()
        finally:
            tool.kill()
            tool.wait()
            os.close(keyboard)
            os.close(terminal)
        with client_of(target.address) as new:
            assert new.exists("/later")


@pytest.mark.parametrize("is_published", [False, True])
async def test_target_is_refused_if_it_would_redirect_tls_clients(
    tmp_path: Path, is_published: bool
) -> None:
    target = Ensemble(tmp_path, server=RaftKeeper)
    lines = []
    for number, member in target.nodes.items():
        member.settings["client_address"] = member.address if is_published else ""
        lines.append(f"server.{number}=zk:2888:3888;{member.address};2281")
    with target:
        preflight = Preflight(Server(target.address), print)
        objections = await preflight.inspect([], "\n".join(lines))
    found = [(one.name, one.is_warning) for one in objections if "Curator" in one.text]
    assert found == ([("client.address", False)] if is_published else [])
