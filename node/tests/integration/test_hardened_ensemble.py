"""Runs every command that opens a connection against an ensemble that requires TLS, client certificates and SASL.

The connection settings are in the environment, so this also checks that every command reads the same variables.
"""

import json
import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import closing, contextmanager
from functools import partial
from pathlib import Path
from typing import Any

import pytest
from tests.unit.cli.test_conventions import COMMANDS, CONNECTION_FLAGS, click_command
from tests.unit.migration.conversion.test_members import write_zookeeper
from typer.testing import CliRunner

from harness.cluster import Ensemble, Node
from harness.cluster.certificates import CertificateAuthority, subject
from harness.console import run_console
from harness.console_client import ConsoleClient
from harness.polling import wait_until
from raftkeeper.cli.app import app
from raftkeeper.client.session import Server
from raftkeeper.client.znodes.client import Client, CreateMode

TIMEOUT_S = 60
SCRIPTS = Path(__file__).parents[3] / "images" / "common" / "bin"
TO_TARGET = (
    "{target} --target-ca {ca} --target-certificate {certificate} --target-key {certificate}"
)

Row = tuple[str, str, int, str]

# Each row is a command, its arguments, its exit code and a part of its output. Rows that depend on each other share a
# list, because tests run in any order and on any worker. Most membership changes name an unknown member, which only
# the leader can reject.
ROWS: list[Row | list[Row]] = [
    ("shell", "-c whoami", 0, "sasl: ann"),
    ("ls", "/", 0, "app"),
    ("get", "/app/config", 0, "settings"),
    ("stat", "/app/config", 0, "czxid"),
    ("tree", "/app", 0, "config"),
    ("find", "/app", 0, "/app/config"),
    ("du", "/app", 0, "/app"),
    ("export", "/app/config", 0, "/app/config: settings"),
    ("diff", "{directory}/applied.yaml --root /missing", 3, "+ /missing"),
    ("apply", "{directory}/applied.yaml --yes", 0, "Made 3 changes"),
    ("create", "/created", 0, "/created"),
    ("set", "/scratch new", 0, ""),
    ("delete", "/doomed --recursive", 0, ""),
    ("acl get", "/app", 0, "world:anyone"),
    ("acl set", "/scratch sasl:ann:cdrwa", 0, ""),
    [
        ("quota set", "/scratch --hard-znodes 5", 0, ""),
        ("quota show", "/scratch", 0, "hard znodes"),
        ("quota delete", "/scratch", 0, ""),
    ],
    ("status", "", 0, "3 of 3 voters in sync"),
    ("bench", "--duration 0.1 --warm-up 0 --connections 3 --znodes 5", 0, "mixed"),
    ("member list", "", 0, "in-sync"),
    ("member add", "127.0.0.1:1", 1, "(MEMBER_UNREACHABLE)"),
    ("member promote", "9", 1, "(UNKNOWN_MEMBER)"),
    ("member remove", "9", 1, "(UNKNOWN_MEMBER)"),
    ("member replace", "8 9", 1, "(UNKNOWN_MEMBER)"),
    ("member update", "3 --zone b", 0, "config index"),
    ("member can-stop", "3", 0, "3"),
    ("grant request", "9", 1, "(UNKNOWN_MEMBER)"),
    ("upgrade finalize", "", 0, "already in use"),
    ("grant revoke", "3", 0, "revoke"),
    ("member shed", "1 --endpoints {third}", 0, ""),
    [
        ("member drain", "--endpoints {third}", 0, ""),
        ("member undrain", "--endpoints {third}", 0, ""),
    ],
    ("snapshot create", "", 0, "zxid"),
    ("top", "--once", 0, "leader"),
    ("lock show", "/lock", 0, "{session}"),
    ("session list", "", 0, "{session}"),
    ("session show", "{session}", 0, "sasl:ann"),
    [
        ("session throttle", "{session} 1000 --yes", 0, ""),
        ("session unthrottle", "{session}", 0, ""),
    ],
    ("session close", "{session} --dry-run", 0, "/lock/"),
    ("events", "", 0, "leader"),
    ("activity", "", 0, ""),
    ("usage", "", 0, "/app"),
    ("log-level", "", 0, "info"),
    ("support-bundle", "{directory}/bundle.zip", 0, "3 nodes"),
    [
        ("backup create", "{directory}/backups", 0, "Created"),
        ("backup create", "{directory}/backups --endpoints 127.0.0.1:{admin_port}", 0, "Created"),
        ("restore", "/app --from-backup {directory}/backups --yes", 0, "/app"),
        ("backup prune", "{directory}/backups --keep 1 --dry-run", 0, ""),
    ],
    ("restore", "/ --zxid {zxid} --to-backup {directory}/earlier", 0, "earlier"),
    ("history", "/app", 0, "/app/config"),
    ("restore", "/deleted --zxid {zxid} --yes", 0, "/deleted"),
    ("restore", "/private --zxid {zxid} --yes", 0, "/private/child"),
    ("migrate", f"{{source}} {TO_TARGET} --path /app --cutover", 0, "target matches"),
    (
        "migrate",
        f"{{source}} {TO_TARGET} --path /lock --cutover --accept clients --admin-port {{admin_port}}",
        0,
        "target matches",
    ),
    (
        "import directory",
        f"{{directory}}/zookeeper {TO_TARGET} --path /0 --admin-port {{admin_port}}",
        0,
        "verified",
    ),
    ("leader transfer", "", 0, "leader"),
]
SEQUENCES = [row if isinstance(row, list) else [row] for row in ROWS]
POLLED = {"status", "member list", "member can-stop", "top", "leader transfer"}
"""The commands that give another answer for a moment after an election."""
WITH_OWN_TEST = {"watch", "console"}
OFFLINE = {
    *("server", "config check", "config translate", "config reference", "secret create"),
    *("backup list", "backup delete", "import position", "completion"),
    *("data init", "data inspect", "data recover", "data convert", "data export"),
}


class Hardened:
    """A hardened ensemble with some znodes, and a hardened node to migrate to."""

    def __init__(self, directory: Path) -> None:
        self.authority = authority = CertificateAuthority(directory / "ca")
        self.certificate = certificate = authority.issue("tool", directory / "tool.pem")
        (users := directory / "users").write_text("ann:secret\n")
        self.settings: dict[str, Any] = {
            "tls": authority,
            "admin": True,
            "client_listen": "127.0.0.1",
            "client_plaintext": "false",
            "client_tls_client_auth": "need",
            "auth_sasl_users_file": users,
            "auth_required_schemes": "sasl",
            "admin_tls_certificate": authority.issue("admin", directory / "admin.pem"),
            "admin_tls_client_ca": authority.file,
            "admin_tls_admin_names": "tool",
            "features_enforce_quotas": "true",
        }
        self.ensemble: Ensemble[Node] = Ensemble(directory, **self.settings)
        self.target = Node(directory / "target", **self.settings)
        for node in (*self.ensemble.members, self.target):
            del node.settings["four_letter_whitelist"]  # a required login narrows the default
        first, _, third = self.ensemble.members
        self.environment = {
            "RAFTKEEPER_SERVERS": address(first),
            "RAFTKEEPER_AUTH": "sasl:ann:secret",
            "RAFTKEEPER_ADMIN_ENDPOINTS": ",".join(map(endpoint, self.ensemble.members)),
        }
        for prefix in ("RAFTKEEPER", "RAFTKEEPER_ADMIN"):
            self.environment[f"{prefix}_CA"] = str(authority.file)
            self.environment[f"{prefix}_CERTIFICATE"] = str(certificate)
            self.environment[f"{prefix}_KEY"] = str(certificate)
        self.values: dict[str, object] = {
            "directory": directory,
            "ca": authority.file,
            "certificate": certificate,
            "source": address(first),
            "third": endpoint(third),
            "target": address(self.target),
            "admin_port": self.target.admin_port,
        }

    def connect(self, node: Node) -> Client:
        tls = self.authority.client_context(self.certificate)
        return Client(Server(address(node), (("sasl", "ann:secret"),), tls, timeout_s=TIMEOUT_S))

    def run(self, *words: str, **variables: str) -> tuple[int, str]:
        environment = self.environment | variables
        result = CliRunner().invoke(app, words, env=environment, catch_exceptions=False)
        return result.exit_code, result.output


def address(node: Node) -> str:
    return f"{node.host}:{node.tls_port}"


def endpoint(node: Node) -> str:
    return f"{node.host}:{node.admin_port}"


@pytest.fixture(scope="module")
def hardened(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Hardened]:
    directory = tmp_path_factory.mktemp("hardened")
    write_zookeeper(directory / "zookeeper", writes=3, epoch=1)
    (directory / "applied.yaml").write_text(
        "/applied: {value: x, acl: ['sasl:ann:cdrwa']}\n"
        f"/applied/a: {{value: x, acl: ['x509:{subject('tool')}:cdrwa', 'sasl:ann:r']}}\n"
        "/applied/a/b: x\n"
    )
    made = Hardened(directory)
    with made.ensemble, made.target, closing(made.connect(made.ensemble.nodes[1])) as client:
        for path in ("/app/config", "/scratch", "/doomed/child", "/lock", "/deleted"):
            client.ensure_path(path)
        client.set("/app/config", b"settings")
        client.ensure_path("/private/child")
        assert made.run("acl", "set", "--recursive", "/private", "sasl:ann:cdrwa")[0] == 0
        holder = client.stat(client.create("/lock/lock-", mode=CreateMode.EPHEMERAL_SEQUENTIAL))
        client.delete("/deleted")
        client.delete("/private/child")
        made.values |= {"session": hex(holder.owner), "zxid": hex(holder.czxid)}
        yield made


def test_every_command_that_connects_is_tested() -> None:
    assert (
        COMMANDS.keys() - OFFLINE == {row[0] for rows in SEQUENCES for row in rows} | WITH_OWN_TEST
    )
    flags = {item.opts[0] for name in OFFLINE for item in click_command(name).params}
    assert flags & CONNECTION_FLAGS == set()


@pytest.mark.slow
@pytest.mark.parametrize("rows", SEQUENCES, ids=[rows[0][0] for rows in SEQUENCES])
def test_command_works(hardened: Hardened, rows: list[Row]) -> None:
    for row in rows:
        retry_on = (AssertionError,) if row[0] in POLLED else ()
        wait_until(partial(check_command, hardened, *row), row[0], retry_on=retry_on)


def check_command(hardened: Hardened, name: str, arguments: str, code: int, text: str) -> bool:
    words = f"{name} {arguments}".format_map(hardened.values).split()
    if any("--timeout" in item.opts for item in click_command(name).params):
        words += ["--timeout", str(TIMEOUT_S)]
    exit_code, output = hardened.run(*words)
    assert exit_code == code, output
    assert text.format_map(hardened.values) in output
    assert "is not included" not in output, "a member was not reached"
    return True


@pytest.mark.slow
@pytest.mark.parametrize(
    ("command", "missing", "text"),
    [
        ("ls /", "RAFTKEEPER_AUTH", "requires authentication"),
        ("ls / --timeout 1", "RAFTKEEPER_CERTIFICATE", "cannot reach"),
        ("member list", "RAFTKEEPER_ADMIN_CERTIFICATE", "raftkeeper: "),
    ],
)
def test_command_fails_without_a_credential(
    hardened: Hardened, command: str, missing: str, text: str
) -> None:
    exit_code, output = hardened.run(*command.split(), **{missing: ""})
    assert exit_code == 1, output
    assert text in output, output


@pytest.mark.slow
@pytest.mark.parametrize(
    ("command", "flag"),
    [("status", "--ca"), ("member list", "--admin-ca"), ("snapshot create", "--admin-ca")],
)
def test_hint_of_a_command_without_tls_names_the_ca(
    hardened: Hardened, command: str, flag: str
) -> None:
    unset = {
        name: "" for name in hardened.environment if name.endswith(("_CA", "_CERTIFICATE", "_KEY"))
    }
    exit_code, output = hardened.run(*command.split(), **unset)
    assert exit_code == 1
    assert f"if the port uses TLS, pass {flag}" in output.partition("hint:")[2]


@pytest.mark.slow
def test_console_reads_znodes(hardened: Hardened, monkeypatch: pytest.MonkeyPatch) -> None:
    for name, value in hardened.environment.items():
        monkeypatch.setenv(name, value)
    monkeypatch.delenv("RAFTKEEPER_SERVERS")  # use the advertised addresses
    with run_console(hardened.ensemble.nodes[1]) as next_link:
        client = ConsoleClient(next_link())
        assert "settings" in client.fetch("/tree?path=/app/config")


@contextmanager
def started(hardened: Hardened, *command: object, **variables: str) -> Iterator[Any]:
    path = os.pathsep.join([str(Path(sys.executable).parent), os.defpath])
    environment = hardened.environment | {"PATH": path} | variables
    with subprocess.Popen(
        list(map(str, command)), env=environment, stdout=subprocess.PIPE, text=True
    ) as process:
        try:
            yield process
        finally:
            process.kill()


@pytest.mark.slow
def test_image_scripts_work(hardened: Hardened, tmp_path: Path) -> None:
    node = hardened.target
    (config := tmp_path / "zoo.cfg").write_text(f"secureClientPort={node.tls_port}\n")
    with started(hardened, SCRIPTS / "zkServer.sh", "status", config) as process:
        assert "Mode: standalone" in process.communicate(timeout=TIMEOUT_S)[0]
    with started(hardened, SCRIPTS / "zkCli.sh", "-server", address(node), "whoami") as process:
        assert "sasl: ann" in process.communicate(timeout=TIMEOUT_S)[0]


@pytest.mark.slow
def test_watch_authenticates_again_after_a_restart(hardened: Hardened, tmp_path: Path) -> None:
    node = hardened.target

    def sees_change(path: str) -> bool:
        with closing(hardened.connect(node)) as client:
            client.delete(client.create(path))
        return path in output.read_text()

    command = f"exec raftkeeper watch / --recursive --server {address(node)} > {tmp_path}/out"
    (output := tmp_path / "out").touch()
    with started(hardened, "sh", "-c", command) as process:
        wait_until(lambda: sees_change("/before"), timeout_s=TIMEOUT_S)
        node.restart()
        wait_until(lambda: sees_change("/after"), timeout_s=TIMEOUT_S)
        process.send_signal(signal.SIGINT)
        assert process.wait(TIMEOUT_S) == 0


@pytest.mark.slow
def test_status_over_tls_finds_members_that_advertise_a_plaintext_port(tmp_path: Path) -> None:
    with Ensemble(tmp_path, tls=True, client_listen="127.0.0.1") as ensemble:
        words = ["status", "--json", "--server", address(ensemble.nodes[1]), "--timeout", "60"]
        result = CliRunner().invoke(app, [*words, "--ca", str(ensemble.authority.file)])
    assert [member["error"] for member in json.loads(result.stdout)["members"]] == [""] * 3
