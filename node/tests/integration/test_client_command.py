"""Tests for the znode commands, against a real node."""

import json
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from harness.cluster import Ensemble, Node
from harness.command import run_command
from harness.polling import wait_until
from raftkeeper.client.probes import fetch_metrics

TIMEOUT_S = 30


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Node]:
    with Node(tmp_path_factory.mktemp("node")) as node:
        yield node


def command(node: Node, *words: str) -> list[str]:
    address = f"127.0.0.1:{node.port}"
    return [sys.executable, "-m", "raftkeeper", *words, "--server", address]


def client(node: Node, *words: str, stdin: bytes = b"") -> str:
    return run_command(*words, "--server", node.address, stdin=stdin).stdout


def failure(node: Node, *words: str) -> str:
    return run_command(*words, "--server", node.address, code=1).stderr


def test_client_commands_perform_basic_znode_operations(node: Node) -> None:
    assert client(node, "create", "-p", "/shop/stock", "12") == "/shop/stock\n"
    assert client(node, "get", "/shop/stock") == "12"
    assert client(node, "set", "/shop/stock", "-", stdin=b"\x00\xff") == "version 1\n"
    made = client(node, "create", "--sequential", "/shop/order-", "")
    assert made == "/shop/order-0000000001\n"
    assert client(node, "ls", "/shop") == "order-0000000001\nstock\n"
    assert client(node, "ls", "-r", "/shop") == "/shop/order-0000000001\n/shop/stock\n"
    facts = json.loads(client(node, "stat", "--json", "/shop/stock"))
    assert (facts["data_bytes"], facts["version"], facts["owner"]) == (2, 1, "none")
    assert facts["acl"] == ["world:anyone all"]
    assert json.loads(client(node, "ls", "/shop", "--json")) == ["order-0000000001", "stock"]
    binary = json.loads(client(node, "get", "/shop/stock", "--json"))
    assert (binary["data"], binary["data_base64"]) == (None, "AP8=")
    client(node, "delete", "-r", "/shop")
    assert client(node, "ls", "/") == "zookeeper\n"


def test_server_error_is_reported_in_one_line(node: Node) -> None:
    assert failure(node, "get", "/missing") == "raftkeeper: /missing: znode does not exist\n"
    client(node, "create", "/guarded", "x")
    assert (
        failure(node, "set", "--version", "7", "/guarded", "y")
        == "raftkeeper: /guarded: znode version does not match --version\n"
    )
    client(node, "delete", "/guarded")


def test_unreachable_server_is_reported_in_one_line() -> None:
    words = ["ls", "--server", "127.0.0.1:1", "--timeout", "1"]
    done = subprocess.run(
        [sys.executable, "-m", "raftkeeper", *words],
        capture_output=True,
        timeout=TIMEOUT_S,
        check=False,
    )
    assert done.returncode == 1
    assert (
        done.stderr.decode()
        == "raftkeeper: cannot reach 127.0.0.1:1 within 1 s: Connection refused\n"
        "hint: to see which members are up, and whether they have a quorum, run "
        "`raftkeeper status --server 127.0.0.1:1`\n"
    )


def test_error_without_a_quorum_names_the_member_that_is_up_and_leads_to_the_status(
    tmp_path: Path,
) -> None:
    with Ensemble(tmp_path) as ensemble:
        survivor, *others = ensemble.members
        for member in others:
            member.kill()
        # A member stops being ready seconds earlier. Until this state, it keeps new clients waiting for an election.
        wait_until(lambda: survivor.readiness()[1]["state"] == "no_quorum", "it has no quorum")
        options = ("--server", ensemble.address, "--timeout", "3")
        error = run_command("create", "/a", *options, code=1).stderr
        assert f"{survivor.address} is up, but accepted no session" in error
        assert f"{others[0].address}: Connection refused" in error
        assert "TLS" not in error

        _program, *advised = error.split("`")[1].split()
        assert run_command(*advised, code=1).stdout.startswith("Unavailable")


def test_ephemeral_znode_exists_until_the_command_exits(node: Node) -> None:
    words = command(node, "create", "--ephemeral", "/lease", "me")
    with subprocess.Popen(words, stdout=subprocess.PIPE, text=True) as holder:
        assert holder.stdout is not None
        assert holder.stdout.readline() == "/lease\n"
        assert client(node, "get", "/lease") == "me"
        holder.send_signal(signal.SIGTERM)
        assert holder.wait(TIMEOUT_S) == 0
    assert failure(node, "get", "/lease") == "raftkeeper: /lease: znode does not exist\n"


def test_watch_prints_each_event(node: Node, tmp_path: Path) -> None:
    log = tmp_path / "events"

    def is_watching() -> bool:
        return fetch_metrics(f"127.0.0.1:{node.port}", TIMEOUT_S)["watch_count"] != "0"

    def events() -> list[list[str]]:
        return [line.split()[1:] for line in log.read_text().splitlines()]

    with (
        log.open("wb") as out,
        subprocess.Popen(command(node, "watch", "/seen"), stdout=out) as watcher,
    ):
        wait_until(is_watching)
        client(node, "create", "/seen", "1")
        wait_until(lambda: events() == [["CREATED", "/seen"]])
        client(node, "delete", "/seen")
        wait_until(lambda: ["DELETED", "/seen"] in events())
        watcher.send_signal(signal.SIGTERM)
        assert watcher.wait(TIMEOUT_S) == 0
