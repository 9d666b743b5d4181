"""Tests what scripts rely on: the codes of failures, `delete --json` and `find --delete`."""

import json
from collections.abc import Callable, Iterator
from contextlib import closing
from pathlib import Path
from typing import Any
from uuid import uuid4

import pytest

from harness.cluster import Node
from harness.command import run_command
from raftkeeper.cli.app import ENTRIES, find_commands
from raftkeeper.cli.main import main
from raftkeeper.client.session import Server
from raftkeeper.client.znodes import deletion
from raftkeeper.client.znodes.client import Client, CreateMode
from raftkeeper.headroom import memory_guard
from raftkeeper.protocol.acls import parse_acl_entry
from raftkeeper.server.basics.clock import SystemClock
from raftkeeper.server.memory.system import MemoryLimit

type Run = Callable[..., dict[str, Any]]


@pytest.fixture(scope="module")
def node() -> Iterator[Node]:
    with Node() as started:
        yield started


@pytest.fixture
def client(node: Node) -> Iterator[Client]:
    """Yield a client whose chroot has /app/a/job-1 and /app/b/job-2."""
    chroot = f"/{uuid4()}"
    with closing(Client(Server(node.address))) as outer:
        outer.ensure_path(f"{chroot}/app/a/job-1")
        outer.ensure_path(f"{chroot}/app/b/job-2")
    with closing(Client(Server(node.address + chroot))) as inner:
        yield inner


@pytest.fixture
def run(client: Client, capsys: pytest.CaptureFixture[str]) -> Run:
    """Run a command with --json in this process. Return its result, or the object of its failure."""

    def run_json(*words: object, code: int = 0) -> dict[str, Any]:
        exit_code = main([*map(str, words), "--json", "--server", client.session.server.addresses])
        out, errors = capsys.readouterr()
        assert exit_code == code, errors
        return json.loads(errors.splitlines()[-1] if code else out)

    return run_json


def restrict(client: Client, path: str, permissions: str) -> None:
    client.set_acl(path, [parse_acl_entry(f"world:anyone:{permissions}")])


@pytest.mark.parametrize(
    ("words", "exit_code", "code"),
    [
        ("stat /missing", 1, "NO_NODE"),
        ("create /app", 1, "NODE_EXISTS"),
        ("delete /app", 1, "NOT_EMPTY"),
        ("delete /app/a/job-1 --version 7", 1, "BAD_VERSION"),
        ("delete -r /app --plan 0123", 1, "PLAN_CHANGED"),
        ("delete -r /app/", 1, "USAGE"),
        ("delete -r /app --plan=", 2, "USAGE"),
        ("find /app --delete --plan=", 2, "USAGE"),
        ("find --delete", 1, "USAGE"),
        ("find /app/ --delete", 1, "USAGE"),
        ("find /app --data= --delete", 1, "USAGE"),
        ("find /app --dry-run", 1, "USAGE"),
        ("find /app --older-than soon", 2, "USAGE"),
        ("find /app --older-than 7 --delete", 2, "USAGE"),
        ("stat", 2, "USAGE"),
        ("nonsense", 2, "USAGE"),
        ("diff /missing.yaml", 1, "IO_ERROR"),
    ],
)
def test_failure_has_a_code(
    run: Run, client: Client, words: str, exit_code: int, code: str
) -> None:
    assert run(*words.split(), code=exit_code)["code"] == code
    assert client.count_descendants("/app") == 4


def test_every_command_reports_a_usage_error_as_one_object(
    capsys: pytest.CaptureFixture[str],
) -> None:
    for name in (name for top in ENTRIES if top != "server" for name in find_commands(top)):
        assert main([*name.split(), "--json", "--no-such-option"]) == 2
        assert json.loads(capsys.readouterr().err)["code"] == "USAGE"


def test_empty_value_is_an_error_in_every_command(
    capsys: pytest.CaptureFixture[str], client: Client
) -> None:
    for words in ("apply -", "backup prune /missing --keep 1", "restore /app"):
        assert main([*words.split(), "--plan", ""]) == 2
        assert "--plan is empty" in capsys.readouterr().err
    assert main(["export", "/app", "--exclude", "/app/a", "--exclude", ""]) == 2
    shell = ("shell", "--server", client.session.server.addresses)
    done = run_command(*shell, stdin=b"deleteall /app --plan ''\n", code=1)
    assert "--plan is empty" in done.stderr
    assert client.exists("/app")


def test_outage_differs_from_a_missing_znode() -> None:
    with Node() as stopped:
        address = stopped.address
    for words in (
        ("stat", "/a", "--server"),
        ("status", "--server"),
        ("member", "list", "--endpoints"),
    ):
        done = run_command(*words, address, "--json", "--timeout", 1, code=1)
        assert json.loads(done.stderr)["code"] == "UNREACHABLE"


def test_shell_reports_json_only_for_the_commands_that_ask(client: Client) -> None:
    words = ("shell", "--keep-going", "--server", client.session.server.addresses)
    done = run_command(*words, stdin=b"stat /x --json\nstat --json\nstat /x\n", code=1)
    *objects, text = done.stderr.splitlines()
    assert [json.loads(line)["code"] for line in objects] == ["NO_NODE", "USAGE"]
    assert text == "Node does not exist: /x"


def test_skipped_znodes_are_one_object(run: Run, client: Client) -> None:
    for path in ("/app/a", "/app/b"):
        restrict(client, path, "a")
    failure = run("du", "/app", code=1)
    assert (failure["code"], failure["path"]) == ("NO_AUTH", "/app/b")
    assert [other["path"] for other in failure["others"]] == ["/app/a"]


def test_delete_is_confirmed_by_the_digest_in_its_json(run: Run, client: Client) -> None:
    assert run("delete", "/app/a/job-1")["znodes"] == 1
    preview = run("delete", "-r", "/app", "--dry-run")
    assert (preview["applied"], preview["znodes"], client.exists("/app")) == (False, 4, True)
    assert run("delete", "-r", "/app", "--plan", preview["plan"]["digest"])["applied"]
    assert not client.exists("/app")


def test_find_deletes_only_old_matches_whose_children_go_too(run: Run, client: Client) -> None:
    client.create("/app/lock", mode=CreateMode.EPHEMERAL)
    assert run("find", "/app", "--older-than", "1h", "--delete")["znodes"] == 0
    old_ms = client.stat("/app/lock").mtime
    with pytest.MonkeyPatch.context() as patch:
        while client.set("/app/b/job-2", b"new").mtime < old_ms + 2:
            pass
        patch.setattr(SystemClock, "wall_ms", lambda: old_ms + 1 + 3_600_000)
        result = run("find", "/app", "--older-than", "1h", "--delete")
    assert result["plan"]["steps"] == {"delete": ["/app/a", "/app/a/job-1"]}
    assert client.children("/app")[0] == ["b", "lock"]
    assert run("find", "/app", "--ephemeral", "--delete")["plan"]["steps"] == {
        "delete": ["/app/lock"]
    }
    assert run("find", "/app", "--depth", 1, "--delete")["znodes"] == 0
    assert run("find", "/app", "--data", "^new$", "--delete")["znodes"] == 1
    assert client.count_descendants("/app") == 1


def test_find_keeps_its_starting_znode_and_a_queue_that_was_just_drained(
    run: Run, client: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    old_ms = client.stat("/app/b/job-2").mtime
    while client.set("/", b"").mtime < old_ms + 2:
        pass
    client.delete("/app/a/job-1")
    monkeypatch.setattr(SystemClock, "wall_ms", lambda: old_ms + 1 + 3_600_000)
    plan = run("find", "/app", "--older-than", "1h", "--delete")["plan"]
    assert plan["steps"] == {"delete": ["/app/b", "/app/b/job-2"]}
    assert "1 matching znode whose children may have changed" in plan["warnings"][0]
    assert run("find", "/app", "--delete")["plan"]["steps"] == {"delete": ["/app/a"]}
    assert client.exists("/app")


def test_find_keeps_the_znodes_of_the_server(node: Node) -> None:
    done = run_command("find", "/zookeeper", "--delete", "--json", "--server", node.address)
    assert json.loads(done.stdout)["znodes"] == 0


@pytest.mark.parametrize("permissions", ["crwa", "cdwa"])
def test_find_checks_every_permission_first(run: Run, client: Client, permissions: str) -> None:
    restrict(client, "/app/a", permissions)
    failure = run("find", "/app", "--name", "job-*", "--delete", "--dry-run", code=1)
    assert failure["code"] == "NO_AUTH"


def test_prune_checks_every_permission_before_any_change(
    run: Run, client: Client, tmp_path: Path
) -> None:
    restrict(client, "/app/a", "crwa")
    (file := tmp_path / "app.yaml").write_text("/app: new\n/app/a: ''\n")
    assert run("apply", file, "--prune", "--dry-run", code=1)["code"] == "NO_AUTH"
    assert run("apply", file, code=2)["code"] == "NOT_CONFIRMED"
    # The file's ACL, which is set first, allows the delete.
    assert run("apply", file, "--prune", "--acls", "--yes")["applied"]
    assert client.count_descendants("/app") == 1


@pytest.fixture
def full_container(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(memory_guard, "read_limit", lambda *_: MemoryLimit(100 << 20, "", tmp_path))
    monkeypatch.setattr(memory_guard, "read_process_bytes", lambda: 20 << 20)
    monkeypatch.setattr(memory_guard, "_INITIAL_BYTES", 10 << 20)
    (tmp_path / "memory.stat").write_text(f"anon {98 << 20}\n")


@pytest.mark.usefixtures("full_container")
def test_reads_stop_in_a_full_container(
    run: Run, client: Client, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    (file := tmp_path / "app.yaml").write_text("/app: new\n")
    for words in (("du",), ("tree",), ("ls", "-R"), ("find", "/app", "--delete"), ("diff", file)):
        assert run(*words, code=1)["code"] == "NO_RESOURCES"
    assert main(["export", "/app", "--server", client.session.server.addresses]) == 1
    assert "not enough memory" in capsys.readouterr().err


@pytest.mark.parametrize("obstacle", ["memory", "size"])
def test_delete_without_room_for_a_plan_needs_yes_and_the_permission(
    run: Run,
    client: Client,
    obstacle: str,
    request: pytest.FixtureRequest,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    if obstacle == "memory":
        request.getfixturevalue("full_container")
    else:
        monkeypatch.setattr(deletion, "PLANNED_ZNODES_MAX", 4)
    assert run("delete", "-r", "/app", code=1)["code"] == "TOO_LARGE"
    restrict(client, "/app/b", "crwa")
    assert run("delete", "-r", "/app", "--yes", code=1)["code"] == "NO_AUTH"
    assert client.count_descendants("/app") == 4
    restrict(client, "/app/b", "cdrwa")
    result = run("delete", "-r", "/app", "--yes")
    assert (result["znodes"], result["plan"], client.exists("/app")) == (5, None, False)
