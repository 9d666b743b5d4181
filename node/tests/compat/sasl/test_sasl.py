"""Clients that log in by SASL, with a password or by Kerberos, find what they find at a ZooKeeper."""

from __future__ import annotations

import os
import subprocess
import sys
from collections.abc import Iterator, Mapping
from pathlib import Path

import pytest
from tests.compat.java.compiler import compile_into
from tests.compat.sasl.kdc import REALM, Kdc, why_not
from tests.compat.sasl.logins import PASSWORDS, SERVICE, Logins, python_path

from harness.cluster import Node, make
from harness.cluster.zookeeper import jars, java

pytestmark = [pytest.mark.compat, pytest.mark.timeout(900)]

HERE = Path(__file__).resolve().parent
RUN_DEADLINE_S = 120.0


@pytest.fixture(name="logins", scope="module")
def _logins(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Logins]:
    if missing := why_not():
        pytest.skip(missing)
    directory = tmp_path_factory.mktemp("kdc")
    with Kdc(directory) as kdc:
        yield Logins(directory, kdc)


@pytest.fixture(name="classes", scope="module")
def _classes(tmp_path_factory: pytest.TempPathFactory) -> Path:
    directory = tmp_path_factory.mktemp("classes")
    compile_into(directory, HERE / "login", jars())
    return directory


def ask(classes: Path, address: str, options: str, mine: str, theirs: str) -> str:
    """What ZooKeeper's own client is told."""
    done = subprocess.run(
        [
            *(java(), "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", *options.split()),
            *("-cp", f"{classes}:{jars()}/*", "raftkeeper.compat.Login", address, mine, theirs),
        ],
        capture_output=True,
        text=True,
        timeout=RUN_DEADLINE_S,
        check=False,
    )
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def password_of(user: str, password: str) -> str:
    """The options of ZooKeeper's login module."""
    escaped = password.replace('"', '\\"')
    return (
        f'org.apache.zookeeper.server.auth.DigestLoginModule required username="{user}" '
        f'password="{escaped}";'
    )


@pytest.mark.parametrize("nodes", [1, 3])
def test_passwords(logins: Logins, classes: Path, nodes: int) -> None:
    """Of known users, of the one who passes every ACL, wrong ones, and none."""
    told = {}
    for kind in ("zookeeper", "raftkeeper"):
        with make(kind, logins.settings("password"), nodes) as servers:
            address = servers.address.replace("127.0.0.1", "localhost")
            told[kind] = [
                ask(classes, address, logins.jaas("Client", password_of(*who)), f"/{n}", "/0")
                for n, who in enumerate([*PASSWORDS.items(), ("roger", "guess"), ("x", "y")])
            ] + [ask(classes, address, "-Dnobody", "/nobody", "/0")]
    assert told["raftkeeper"] == told["zookeeper"]
    assert "roger" in told["raftkeeper"][0]


@pytest.mark.parametrize("nodes", [1, 3])
@pytest.mark.parametrize("short", [False, True])
def test_tickets(logins: Logins, classes: Path, nodes: int, *, short: bool) -> None:
    """Of a service on a host, and of a person."""
    told = {}
    modules = [logins.kerberos(f"{who}@{REALM}") for who in ("hbase/worker", "alice")]
    for kind in ("zookeeper", "raftkeeper"):
        with make(kind, logins.settings("kerberos", short=short), nodes) as servers:
            address = servers.address.replace("127.0.0.1", "localhost")
            told[kind] = [
                ask(classes, address, logins.jaas("Client", module), f"/{number}", "/0")
                for number, module in enumerate(modules)
            ]
    assert told["raftkeeper"] == told["zookeeper"]
    assert ("hbase/worker@" in told["raftkeeper"][0]) is not short


@pytest.mark.parametrize("nodes", [1, 3])
def test_kazoo_logs_in(logins: Logins, nodes: int) -> None:
    """By both ways at the same servers, which a ZooKeeper cannot."""
    logins.kerberos(f"alice@{REALM}")
    ticket = logins.kdc.ticket(f"alice@{REALM}", logins.keytabs[f"alice@{REALM}"])
    logins.kerberos(SERVICE)
    environment = {**logins.kdc.environment, "KRB5CCNAME": str(ticket)}
    with make("raftkeeper", logins.settings("kerberos"), nodes) as servers:
        address = servers.address.replace("127.0.0.1", "localhost")
        by_password = _kazoo(environment, address, "DIGEST-MD5", "roger", "muscadet", "")
        by_ticket = _kazoo(environment, address, "GSSAPI", "", "", "")
    assert "'roger'" in by_password
    assert f"'alice@{REALM}'" in by_ticket


def test_kazoo_logs_in_over_tls(logins: Logins, tmp_path: Path) -> None:
    """With a CA and no certificate of its own."""
    settings = logins.settings("password")
    with Node(tmp_path, tls=True, auth_sasl_users_file=logins.directory / "users") as node:
        address, ca = f"localhost:{node.tls_port}", str(node.authority.file)
        who = _kazoo(settings.environment, address, "DIGEST-MD5", "roger", "muscadet", ca)
    assert "'roger'" in who


def _kazoo(environment: Mapping[str, str], *arguments: str) -> str:
    done = subprocess.run(
        [sys.executable, "-P", str(HERE / "kazoo_login.py"), *arguments],
        env={**os.environ, **environment, "PYTHONPATH": python_path()},
        capture_output=True,
        text=True,
        timeout=RUN_DEADLINE_S,
        check=False,
    )
    assert done.returncode == 0, done.stderr
    return done.stdout
