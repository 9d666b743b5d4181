"""Tests for `raftkeeper shell` and the equivalent CLI subcommands, against a real node."""

import json
import os
import pty
import re
import select
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from pathlib import Path

import pytest
from prompt_toolkit.completion import CompleteEvent
from prompt_toolkit.document import Document
from typer.testing import CliRunner, Result

from harness.cluster import Node
from harness.command import run_command
from harness.polling import wait_until
from raftkeeper.cli.app import app
from raftkeeper.cli.shell import completion, zkcli
from raftkeeper.cli.shell.interpreter import Interpreter
from raftkeeper.cli.znodes.context import Context, FrontEnd
from raftkeeper.client.errors import ClientError
from raftkeeper.client.session import Server, connected
from raftkeeper.client.znodes import subtree
from raftkeeper.client.znodes.client import OPEN_ACL, Client, CreateMode, Event
from raftkeeper.client.znodes.session import State
from raftkeeper.protocol import wire

TIMEOUT_S = 60


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Node]:
    directory = tmp_path_factory.mktemp("node")
    users = directory / "users"
    users.write_text("ann:secret\n")
    with Node(directory, tls=True, auth_sasl_users_file=users, features_ttl_nodes=True) as node:
        yield node


@pytest.fixture
def root(node: Node, request: pytest.FixtureRequest) -> str:
    """Create a znode for this test, and return a connection string with it as the chroot."""
    path = "/" + re.sub(r"\W", "_", request.node.name)
    with closing(connect(node.address)) as client:
        client.create(path)
    return node.address + path


@pytest.fixture
def client(root: str) -> Iterator[Client]:
    with closing(connect(root)) as client:
        yield client


def connect(servers: str) -> Client:
    return Client(Server(servers, timeout_s=TIMEOUT_S))


def run(servers: str, *words: str, stdin: str = "") -> Result:
    arguments = [*words, "--server", servers, "--timeout", str(TIMEOUT_S)]
    return CliRunner().invoke(app, arguments, input=stdin, catch_exceptions=False)


def script(servers: str, text: str, *flags: str) -> list[str]:
    result = run(servers, "shell", *flags, stdin=text)
    assert result.exit_code == 0, result.output
    return result.stdout.splitlines()


def fill(client: Client, paths: list[str]) -> None:
    requests = [
        wire.request(wire.CREATE, wire.create_body(client.server_path(p), b"x")) for p in paths
    ]
    assert {response.error for response in client.session.send(requests)} == {wire.OK}


class Terminal:
    """The controlling side of a pseudo-terminal in which a command runs."""

    def __init__(self, descriptor: int) -> None:
        self._descriptor = descriptor
        self._matched = 0
        self.output = b""

    def type(self, keys: str) -> None:
        os.write(self._descriptor, keys.encode())

    def expect(self, text: str) -> None:
        """Wait until `text` appears after the previous match."""
        while (at := self.output.find(text.encode(), self._matched)) < 0:
            chunk = b""
            if select.select([self._descriptor], [], [], TIMEOUT_S)[0]:
                with suppress(OSError):  # The read fails once the command has exited.
                    chunk = os.read(self._descriptor, 65536)
            assert chunk, f"{text!r} is not in {self.output[self._matched :]!r}"
            self.output += chunk
        self._matched = at + len(text.encode())

    def has_shown(self, text: str) -> bool:
        if select.select([self._descriptor], [], [], 0)[0]:
            self.output += os.read(self._descriptor, 65536)
        return text.encode() in self.output

    def enter(self, keys: str) -> None:
        """Wait for the next prompt, then type `keys`.

        A prompt is recognized by the escape sequence that enables bracketed paste.
        """
        self.expect("\x1b[?2004h")
        self.type(keys)


@contextmanager
def in_terminal(*words: str, history: Path) -> Iterator[tuple[Terminal, subprocess.Popen[bytes]]]:
    controller, terminal = pty.openpty()
    environment = {
        "TERM": "xterm",
        "PROMPT_TOOLKIT_NO_CPR": "1",
        "RAFTKEEPER_SHELL_HISTORY": str(history),
    }
    # `setsid --ctty` gives the command a controlling terminal, so that Ctrl-C sends SIGINT. The command would
    # inherit an ignored SIGINT from the test runner, so `env` restores the default handling.
    command = [
        "env",
        "--default-signal=INT",
        "setsid",
        "--ctty",
        sys.executable,
        "-m",
        "raftkeeper",
        *words,
    ]
    with subprocess.Popen(
        command, stdin=terminal, stdout=terminal, stderr=terminal, env=os.environ | environment
    ) as process:
        os.close(terminal)
        try:
            yield Terminal(controller), process
        finally:
            process.kill()
            os.close(controller)


def test_script_commands_share_one_session_and_working_directory(root: str) -> None:
    lines = """\ufeff
        # a comment after a byte order mark
        create -p /a/b {"n":1}
        cd a/b
        pwd
        get .
        create -e -- ../lease -5
        get ../lease
        getEphemerals
        ls ..
        create -c /box
        create -s -t 600000 /box/
        redo 2
        history
    """
    output = script(root, lines)
    assert output[:10] == [
        *("Created /a/b", "/a/b", '{"n":1}', "Created /a/lease", "-5", "[/a/lease]", "[b, lease]"),
        *("Created /box", "Created /box/0000000000", "/a/b"),
    ]
    assert output[-2:] == ["10 - pwd", "11 - history"]
    assert script(root, "", "-c", "ls /a") == ["[b]"]


@pytest.mark.parametrize(
    ("line", "exit_code"), [("get /missing", 1), ("get", 1), ("gte /", 127), ("set / 'x", 1)]
)
def test_script_stops_at_the_first_error_unless_told_to_keep_going(
    root: str, line: str, exit_code: int
) -> None:
    stopped = run(root, "shell", stdin=f"{line}\npwd\n")
    assert (stopped.exit_code, stopped.stdout) == (exit_code, "")
    assert stopped.stderr
    continued = run(root, "shell", "--keep-going", stdin=f"{line}\npwd\n")
    assert (continued.exit_code, continued.stdout) == (exit_code, "/\n")


def test_create_names_the_missing_parent_and_its_advice_works(root: str) -> None:
    message = (
        "cannot create /a/b/c: its parent /a/b does not exist; use --parents to create it too\n"
    )
    assert run(root, "create", "/a/b/c", "x").stderr == f"raftkeeper: {message}"
    assert run(root, "shell", stdin="create a/b/c x\n").stderr == message
    assert "its parent /queue does not" in run(root, "create", "--sequential", "/queue/").stderr
    assert script(root, "create --parents /a/b/c x\n") == ["Created /a/b/c"]


@pytest.mark.parametrize("words", [("/a",), ("--parents", "/a/b/c")])
def test_create_names_a_missing_chroot(node: Node, words: tuple[str, ...]) -> None:
    result = run(f"{node.address}/absent", "create", *words)
    assert result.exit_code == 1
    assert "the chroot /absent does not exist" in result.stderr


def test_zkcli_reports_a_missing_parent_as_zookeeper_does(
    root: str, capsys: pytest.CaptureFixture[str]
) -> None:
    assert zkcli.main(["-server", root, "create", "/a/b/c", "x"]) == 1
    assert capsys.readouterr().err == "Node does not exist: /a/b/c\n"


def test_tree_find_and_du_commands_report_subtree_contents(root: str) -> None:
    script(root, "create -p /a/x/lock-1 host-7\ncreate /a/y 123\ncreate /b 1")
    assert script(root, "tree") == [
        *("/", "├── a", "│   ├── x", "│   │   └── lock-1", "│   └── y", "└── b"),
    ]
    assert script(root, "tree a -d 1") == ["/a", "├── x (children: 1)", "└── y"]
    assert script(root, "find -name lock-*") == ["/a/x/lock-1"]
    assert script(root, "find --data ^1 --min-bytes 2") == ["/a/y"]
    assert script(root, "create -e /e\nfind -e\nfind --min-children 3") == ["Created /e", "/e", "/"]
    totals = [
        tuple(json.loads(line).values()) for line in run(root, "du", "--json").stdout.splitlines()
    ]
    assert totals == [("/a", 4, 9), ("/b", 1, 1), ("/", 6, 10)]


def test_find_reports_an_unreadable_znode_and_recursive_delete_aborts(root: str) -> None:
    script(root, "create /a\ncreate /a/closed x world:anyone:w\ncreate /a/open")
    found = run(root, "find", "/a")
    assert (found.exit_code, found.stdout) == (1, "/a\n/a/open\n")
    assert "/a/closed: permission denied" in found.stderr
    assert run(root, "delete", "-r", "/a").exit_code == 1
    assert script(root, "ls /a") == ["[closed, open]"]


def test_subtree_walk_batches_requests_and_preserves_depth_first_order(
    client: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    paths = [f"/{top:03}{rest}" for top in range(300) for rest in ("", "/a", "/a/x", "/b")]
    fill(client, paths)
    monkeypatch.setattr(subtree, "BATCH", 100)
    batches = []
    send = client.send_idempotent
    client.send_idempotent = lambda requests: batches.append(len(requests)) or send(requests)
    assert [znode.path for znode in subtree.walk(client, "/", pytest.fail)] == ["/", *paths]
    assert max(batches) <= 100
    assert len(batches) < 60


@pytest.mark.slow
def test_subtree_deeper_than_the_recursion_limit_is_counted_and_deleted(
    root: str, client: Client
) -> None:
    depth = sys.getrecursionlimit() + 200
    fill(client, ["/d" * level for level in range(1, depth + 1)])
    assert json.loads(run(root, "du", "/d", "-d", "0", "--json").stdout)["znodes"] == depth
    what = f"{depth:,} znodes at /d"
    assert run(root, "delete", "-r", "/d").stderr.endswith(f"Deleting {what}\nDeleted {what}\n")
    assert not client.exists("/d")


def test_recursive_delete_validates_its_arguments_before_deleting_anything(
    node: Node, root: str
) -> None:
    script(root, "create -p /a/b")
    assert script(root, "deleteall --dry-run /a")[-3:] == [
        "  2 znodes to delete",
        "    /a",
        "    /a/b",
    ]
    assert "does not match" in run(root, "delete", "-r", "-v", "7", "/a").stderr
    assert "cannot be deleted" in run(node.address, "delete", "-r", "/").stderr
    assert run(root, "delete", "-r", "").exit_code == 1
    assert "connect without it" in run(root, "delete", "-r", "/").stderr
    for with_unset_variable in ("/a/", "/a//b"):
        assert "empty znode name" in run(root, "delete", "-r", with_unset_variable).stderr
    assert script(root, "ls /a") == ["[b]"]


def test_subtree_that_is_too_wide_to_list_is_deleted_only_with_yes(tmp_path: Path) -> None:
    # The list must take several slices. Otherwise the node closes the connection instead of rejecting the read.
    children = [f"/a/wide/{number:040}" for number in range(30_000)]
    nested = [f"{child}/{name}" for child in children[:600] for name in ("x", "x/y", "z")]
    with Node(tmp_path, client_unsent_bytes_max=512 * 1024) as node:
        script(node.address, "create /chroot")
        root = f"{node.address}/chroot"
        with closing(connect(root)) as client:
            paths = ["/kept", "/a", "/a/narrow", "/a/wide", *children, *nested]
            for first in range(0, len(paths), subtree.BATCH):
                fill(client, paths[first : first + subtree.BATCH])
            for flags in ((), ("--yes", "--dry-run"), ("--yes", "--plan", "0123")):
                refused = run(root, "delete", "-r", "/a", *flags)
                assert "/a/wide has too many children" in refused.stderr
            assert "does not match" in run(root, "delete", "-r", "--yes", "-v", "7", "/a").stderr
            script(root, "create /a/z\ncreate /a/z/child\nsetAcl /a/z world:anyone:ra")
            assert "the ACL of /chroot/a/z" in run(root, "delete", "-r", "--yes", "/a").stderr
            script(root, "setAcl /a/z world:anyone:cdrwa\ndeleteall /a/z")
            assert client.count_descendants("/") == len(paths)

            deleted = run(root, "delete", "-r", "--yes", "/a")
            assert deleted.exit_code == 0
            assert f"Deleted {len(paths) - 1:,}" in deleted.stderr
            assert client.children("/")[0] == ["kept"]


def test_recursive_delete_is_bound_to_a_plan_that_names_the_ensemble(
    root: str, client: Client
) -> None:
    def preview() -> str:
        shown = run(root, "delete", "-r", "/a", "--dry-run").stdout
        assert re.search(r"cluster\s+ID\s+[0-9a-f]{32}", shown)
        return shown.partition("Plan:")[2].split()[0]

    fill(client, ["/a", "/a/b"])
    digest = preview()
    client.delete("/a/b")
    fill(client, ["/a/b"])
    assert run(root, "delete", "-r", "/a", "--plan", digest).exit_code == 1
    assert "the plan is now" in run(root, "shell", "-c", f"deleteall /a --plan {digest}").stderr
    assert client.exists("/a/b")
    assert run(root, "delete", "-r", "/a", "--plan", preview()).exit_code == 0
    assert not client.exists("/a")


def test_recursive_delete_asks_even_if_its_output_is_redirected(root: str, client: Client) -> None:
    fill(client, ["/a", "/a/b"])
    terminal, child = pty.openpty()
    with os.fdopen(terminal, "wb", buffering=0) as keyboard, os.fdopen(child, "rb") as stdin:
        keyboard.write(b"n\n")
        command = [sys.executable, "-m", "raftkeeper", "delete", "-r", "/a", "--server", root]
        result = subprocess.run(
            command, stdin=stdin, capture_output=True, timeout=TIMEOUT_S, check=False
        )
    assert result.returncode == 1
    assert b"[y/N]" in result.stderr
    assert client.exists("/a/b")


def test_recursive_delete_shows_each_stage_and_its_result(
    root: str, client: Client, tmp_path: Path
) -> None:
    fill(client, ["/a", *(f"/a/{number}" for number in range(subtree.BATCH))])
    words = ("delete", "-r", "/a", "--server", root)
    with in_terminal(*words, history=tmp_path / "history") as (terminal, process):
        terminal.expect("Listing znodes (1,000)")
        terminal.expect("[y/N]")
        terminal.type("y\n")
        for text in ("Listing znodes", "100%", "Deleted 1,001 znodes at /a"):
            terminal.expect(text)
        assert process.wait(TIMEOUT_S) == 0


@pytest.mark.slow
def test_sigterm_ends_the_prompt_although_ctrl_c_does_not(root: str, tmp_path: Path) -> None:
    with in_terminal("shell", "--server", root, history=tmp_path / "history") as (
        terminal,
        process,
    ):
        terminal.enter("")
        process.terminate()
        assert process.wait(TIMEOUT_S) == -signal.SIGTERM


def test_hard_limit_that_would_be_ignored_is_refused_or_warned_of(node: Node) -> None:
    servers = node.address
    script(servers, "create /ignored x")
    refused = run(servers, "quota", "set", "/ignored", "--hard-bytes", "5")
    assert refused.exit_code == 1
    assert "features.enforce_quotas" in refused.stderr
    assert run(servers, "quota", "show", "/ignored").stderr == ""
    assert "features.enforce_quotas" in run(servers, "shell", "-c", "setquota -N 5 /ignored").stderr
    assert "features.enforce_quotas" in run(servers, "quota", "show", "/ignored").stderr
    script(servers, "delquota /ignored")


def test_hard_limit_is_set_where_it_is_enforced() -> None:
    with Node(features_enforce_quotas="true") as node:
        script(node.address, "create /limited x")
        done = run(node.address, "quota", "set", "/limited", "-N", "5", "--json")
    assert json.loads(done.stdout)["hard_znodes"] == 5
    assert done.stderr == ""


def test_acls_and_quotas_can_be_managed_with_cli_subcommands(node: Node) -> None:
    servers = node.address
    script(servers, "create -p /limited/a x")
    assert run(servers, "acl", "set", "-R", "/limited", "world:anyone:cdrw").exit_code == 0
    assert run(servers, "acl", "get", "/limited/a").stdout == "world:anyone:cdrw\n"
    quota = json.loads(run(servers, "quota", "set", "/limited", "-n", "5", "--json").stdout)
    assert (quota["znodes"], quota["soft_znodes"], quota["soft_bytes"]) == (2, 5, None)
    assert "has a parent /limited" in run(servers, "quota", "set", "/limited/a", "-n", "1").stderr
    assert script(servers, "delquota /limited\nls /zookeeper/quota") == ["[]"]


def test_watch_events_are_printed_in_zookeepers_format(root: str) -> None:
    lines = "addWatch /a\ncreate /a\nremovewatches /a\nstat -w /a\nset /a x\nset /a y"
    assert re.findall(r"type:(\w+) path:/a ", "\n".join(script(root, lines))) == [
        *("NodeCreated", "PersistentWatchRemoved", "NodeDataChanged"),
    ]


def test_shell_authenticates_with_tls_sasl_and_addauth(node: Node) -> None:
    flags = ["--ca", str(node.authority.file), "--certificate", str(node.certificate)]
    servers = f"127.0.0.1:{node.tls_port}"
    lines = "addauth digest bob:hidden\nwhoami\nhistory"
    output = script(servers, lines, *flags, "--auth", "sasl:ann:secret")
    assert {"sasl: ann", "digest: bob", "0 - addauth ***"} <= set(output)
    rejected = run(servers, "ls", *flags, "--auth", "sasl:ann:wrong")
    assert rejected.stderr == f"raftkeeper: {servers} rejected the sasl credentials\n"


async def test_asynchronous_session_authenticates_with_sasl(node: Node) -> None:
    async with connected(Server(node.address, (("sasl", "ann:secret"),)), TIMEOUT_S) as session:
        (reply,) = await session.send_batch([wire.request(wire.WHO_AM_I, b"")])
        assert b"ann" in reply.body
    with pytest.raises(ClientError, match="rejected the sasl credentials"):
        async with connected(Server(node.address, (("sasl", "ann:wrong"),)), TIMEOUT_S):
            pass


def test_completion_shows_only_a_count_when_there_are_too_many_children(
    root: str, client: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    fill(client, ["/big", "/big/1", "/big/2", "/big/3", "/big/4", "/b c", "/b\u202e"])
    monkeypatch.setattr(completion, "CHILDREN_MAX", 3)
    with closing(Context(client.session.server, FrontEnd.PROMPT)) as context:
        context.connect(context.options)
        completer = completion.ShellCompleter(Interpreter(context))

        def offered(line: str) -> list[str]:
            found = completer.get_completions(Document(line), CompleteEvent())
            return [item.text or item.display_text for item in found]

        assert offered("geta") == ["getAcl", "getAllChildrenNumber"]
        assert offered("ls --r") == ["--recursive"]
        assert offered("set -v 1 b") == ["'b c'", "big", r"$'b\u202e'"]
        assert offered("ls /big/") == ["4 children", "too many to complete"]
        assert offered("ls /missing/") == offered("set /big b") == offered("set -v ") == []


def test_identities_are_escaped_in_a_pipe(root: str, client: Client) -> None:
    client.create("/escaped")
    acl = "digest:\x1bc:4u4wq3XrfmqmUKnyq/AeuMHJqXI=:r,world:anyone:cdrwa"
    run_command("acl", "set", "/escaped", acl, "--server", root)
    for command in (("acl", "get", "/escaped"), ("shell", "-c", "getAcl /escaped")):
        assert "\\x1bc:" in run_command(*command, "--server", root).stdout


def test_interactive_shell_completion_confirmation_and_secret_redaction(
    root: str, client: Client, tmp_path: Path
) -> None:
    client.create("/hostile", b"\x1b]0;title\x07\xff")
    client.create("/hostile/a\u202eb")
    history = tmp_path / "state" / "history"
    with in_terminal("shell", "--server", root, history=history) as (terminal, process):
        terminal.enter("get /ho\t")
        terminal.expect("stile")
        terminal.type("\r")
        terminal.expect(r"\x1b]0;title\x07\xff")
        terminal.enter("ls hostile\r")
        terminal.expect(r"[a\u202eb]")
        terminal.enter("addauth digest ann:secret\r")
        terminal.enter("deleteall hostile\r")
        terminal.expect("Delete 2 znodes at /hostile? [y/N]")
        terminal.type("\n")
        terminal.expect("nothing was deleted")
        terminal.enter("watch hostile\r")

        def change_is_printed() -> bool:
            client.set("/hostile", b"")
            return terminal.has_shown("CHANGED /hostile")

        wait_until(change_is_printed)
        terminal.type("\x03")
        terminal.enter("deleteall hostile\r")
        terminal.expect("[y/N]")
        client.create("/hostile/late", b"")
        terminal.type("y\n")
        terminal.expect("nothing was deleted: /hostile/late was created")
        assert len(client.children("/hostile")[0]) == 2
        terminal.enter("deleteall hostile\r")
        terminal.expect("Delete 3 znodes at /hostile? [y/N]")
        terminal.type("y\n")
        terminal.enter("\x04")
        assert process.wait(TIMEOUT_S) == 0
    assert not client.exists("/hostile")
    assert "+watch hostile" in history.read_text()
    assert "secret" not in history.read_text()
    assert history.stat().st_mode & 0o777 == 0o600


@pytest.mark.slow
def test_session_identities_and_watches_survive_a_server_restart(tmp_path: Path) -> None:
    events: list[Event] = []
    with Node(tmp_path) as node:
        options = Server(node.address, timeout_s=TIMEOUT_S, session_timeout_ms=40_000)
        with closing(Client(options, events.append)) as client:
            client.session.add_identity("digest", "ann:secret")
            client.create("/lease", mode=CreateMode.EPHEMERAL)
            client.get("/lease", watch=True)
            client.add_watch("/tree", recursive=True)
            node.restart()
            assert client.ephemerals("/") == ["/lease"]
            assert ("digest", "ann") in client.identities()
            client.set("/lease", b"")
            client.ensure_path("/tree/leaf")
    assert [event.path for event in events[:3]] == ["/lease", "/tree", "/tree/leaf"]


@pytest.mark.slow
def test_write_that_timed_out_is_not_sent_after_reconnecting(tmp_path: Path) -> None:
    states: list[State] = []
    with Node(tmp_path) as node:
        options = Server(node.address, timeout_s=TIMEOUT_S)
        with closing(Client(options, on_state=states.append)) as client:
            node.kill()
            wait_until(lambda: State.DISCONNECTED in states)
            client.session.server = Server(node.address, timeout_s=0.1)
            with pytest.raises(ClientError, match="cannot reach"):
                client.create("/late")
            client.session.server = options
            node.start()
            assert not client.exists("/late")


def test_script_stops_when_its_session_has_expired(root: str) -> None:
    with closing(Context(Server(root, timeout_s=TIMEOUT_S), FrontEnd.SCRIPT)) as context:

        def lines() -> Iterator[str]:
            yield "create -e /lock"
            context.client.session.send([wire.request(wire.CLOSE_SESSION, b"")])
            assert context.expired.wait(TIMEOUT_S)
            yield "create /unprotected"

        assert Interpreter(context).run_script(lines(), keep_going=True) == 1
        assert context.client.children("/")[0] == []


def test_recursive_json_list_is_valid_at_any_length(root: str, client: Client) -> None:
    assert json.loads(run(root, "ls", "-R", "--json", "/").stdout) == []
    fill(client, ["/a", '/a/"'])
    assert json.loads(run(root, "ls", "-R", "--json", "/").stdout) == ["/a", '/a/"']


def test_digest_of_another_algorithm_is_refused(root: str, client: Client, tmp_path: Path) -> None:
    acl = f"digest:bob:{'A' * 43}=:cdrwa"
    (tmp_path / "file.yaml").write_text(f"/new:\n  value: ''\n  acl: ['{acl}']\n")
    for result in (
        run(root, "acl", "set", "/", acl),
        run(root, "shell", stdin=f"create /new data {acl}"),
        run(root, "apply", str(tmp_path / "file.yaml"), "--yes"),
    ):
        assert result.exit_code == 1
        assert "the server uses SHA1" in " ".join(result.output.split())
    assert (client.get_acl("/")[0], client.exists("/new")) == (list(OPEN_ACL), False)
