"""Tests of `auth.applications_file` with real nodes, kazoo, the command line and the console."""

import hashlib
import shutil
from collections.abc import Iterator
from contextlib import AbstractContextManager, ExitStack, closing
from pathlib import Path
from typing import Any

import pytest
from kazoo.client import KazooClient
from kazoo.exceptions import NoAuthError
from kazoo.security import make_digest_acl, make_digest_acl_credential
from tests.integration.admin_caller import Caller, write_reader_token
from tests.integration.console.test_tree_pages import Visitor
from tests.integration.test_local_node import run

from harness.cluster import Ensemble, Node
from harness.console import run_console
from harness.kazoo_client import kazoo_client
from harness.polling import wait_until
from raftkeeper.cli.main import main
from raftkeeper.client.health import Assessment, Health, assess_reports
from raftkeeper.client.probes import probe_ensemble
from raftkeeper.client.session import Server
from raftkeeper.client.znodes.client import Client, Event
from raftkeeper.client.znodes.session import State
from raftkeeper.protocol import admin_routes as routes
from raftkeeper.protocol.problems import Runbook


def write_lines(file: Path, *names: str) -> Path:
    lines = (f"/{name} digest:{make_digest_acl_credential(name, 'secret')}\n" for name in names)
    file.write_text("".join(lines))
    return file


def connect(address: str, name: str, **options: Any) -> AbstractContextManager[KazooClient]:
    return kazoo_client(address, auth_data=[("digest", f"{name}:secret")], **options)


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Node]:
    directory = tmp_path_factory.mktemp("applications")
    file = write_lines(directory / "applications", "one", "two")
    reader = write_reader_token(directory)
    settings = {"auth_applications_file": file, "admin_reader_token_file": reader}
    with Node(directory, admin=True, **settings) as node, connect(node.address, "two") as client:
        client.create("/two/config", b"the open value", makepath=True)
        client.create("/two/private", b"the secret", [make_digest_acl("two", "secret", all=True)])
        yield node


@pytest.mark.parametrize(("chroot", "path"), [("", "/one/locks/a"), ("/one", "/locks/b")])
def test_lock_works_confined(node: Node, chroot: str, path: str) -> None:
    address = node.address + chroot
    with connect(address, "one") as first, connect(address, "one") as second:
        held, waiting = first.Lock(path), second.Lock(path)
        assert held.acquire(blocking=False)
        assert not waiting.acquire(blocking=False)
        held.release()
        assert waiting.acquire(timeout=60)


def test_denial_is_logged_with_the_identity_and_the_path(node: Node) -> None:
    with connect(node.address, "one") as client, pytest.raises(NoAuthError):
        client.get("/two/config")
    (denial, *_) = wait_until(lambda: node.events("client.denied"))
    assert (denial["identities"], denial["znode"]) == (
        ["ip:127.0.0.1", "digest:one"],
        "/two/config",
    )
    exit_code, output = run(node, "events --json")
    assert exit_code == 0
    assert "client.denied" in output
    assert "/two" not in output


def test_status_names_the_file_in_force(node: Node) -> None:
    content = (node.directory / "applications").read_bytes()
    assert Caller(node)(routes.STATUS)["applications_sha256"] == hashlib.sha256(content).hexdigest()


@pytest.mark.slow
def test_commands_beside_the_node_need_no_line(node: Node, tmp_path: Path) -> None:
    for command in (
        "status",
        "create /three value",
        f"backup create {tmp_path}",
        "delete /three",
        f"restore /three --from-backup {tmp_path} --yes",
        "get /three",
    ):
        exit_code, output = run(node, command)
        assert exit_code == 0, output
    assert "value" in output


@pytest.mark.slow
@pytest.mark.parametrize("is_target_confined", [False, True])
def test_migration_keeps_the_applications_confined(
    tmp_path: Path, is_target_confined: bool
) -> None:
    confined = {"auth_applications_file": write_lines(tmp_path / "applications", "two")}
    with (
        Node(tmp_path / "source", **confined) as source,
        Node(tmp_path / "target", admin=True, **confined if is_target_confined else {}) as target,
    ):
        with connect(source.address, "two") as client:
            client.create("/two")
        command = f"migrate {source.address} {target.address} --path /two --dry-run"
        exit_code, output = run(target, f"{command} --auth digest:two:secret --accept quotas")
    assert exit_code == (0 if is_target_confined else 1), output
    assert ("[auth.applications_file]" in output) != is_target_confined
    assert "world:anyone" not in output


@pytest.mark.slow
def test_console_needs_no_line_with_an_admin_token_and_respects_acls(node: Node) -> None:
    with run_console(node) as next_link:
        visitor = Visitor(next_link())
        assert "the open value" in visitor.get("tree", path="/two/config")
        assert "the secret" not in visitor.get("tree", path="/two/private")
    with run_console(node, f"--token-file={node.settings['admin_reader_token_file']}") as next_link:
        assert "the open value" not in Visitor(next_link()).get("tree", path="/two/config")


@pytest.mark.slow
def test_removed_application_loses_its_lock_and_the_other_keeps_its_connection(
    tmp_path: Path,
) -> None:
    file = write_lines(tmp_path / "applications", "one", "two")
    file.write_text(file.read_text() + "/one " + file.read_text().split()[-1] + "\n")
    with ExitStack() as stack:
        ensemble = stack.enter_context(Ensemble(tmp_path, auth_applications_file=file))
        removed = stack.enter_context(connect(ensemble.address, "one", timeout=6))
        other = stack.enter_context(connect(ensemble.address, "two"))
        removed.create("/one/lock", ephemeral=True, makepath=True)
        changes: list[str] = []
        other.add_listener(changes.append)
        file.write_text(file.read_text().partition("\n")[2])
        wait_until(lambda: not other.exists("/one/lock"))
        assert changes == []


@pytest.mark.slow
def test_own_client_keeps_a_withheld_event_through_reconnects(tmp_path: Path) -> None:
    file = write_lines(tmp_path / "applications", "one", "two")
    narrow = file.read_text()
    file.write_text(wide := f"{narrow}/two {narrow.split()[1]}\n")
    events: list[Event] = []
    states: list[State] = []
    with Node(tmp_path / "node", admin=True, auth_applications_file=file) as node:
        server = Server(node.address, (("digest", "one:secret"),))
        with closing(Client(server, events.append, states.append)) as client:
            client.ensure_path("/one")
            client.ensure_path("/two")
            # These are restored by separate requests, and only the second is outside the scope.
            client.get("/one", watch=True)
            client.children("/two", watch=True)
            file.write_text(narrow)
            wait_until(lambda: node.events("applications.changed"))
            with connect(node.address, "two") as owner:
                owner.create("/two/child")
            for content in (narrow, wide):
                node.stop()
                file.write_text(content)
                states.clear()
                node.start()
                wait_until(lambda: State.RECONNECTED in states)
                assert client.exists("/one")
            assert [event.path for event in events] == ["/two"]


@pytest.mark.slow
def test_ensemble_is_degraded_while_a_member_has_another_list(tmp_path: Path) -> None:
    ensemble = Ensemble(tmp_path, auth_applications_file=write_lines(tmp_path / "list", "one"))
    stale = write_lines(tmp_path / "stale", "one", "retired")
    ensemble.nodes[3].settings["auth_applications_file"] = stale

    def assess() -> Assessment:
        return assess_reports(probe_ensemble(ensemble.address.split(","), 60))

    with ensemble:
        wait_until(lambda: [one.runbook for one in assess().problems] == [Runbook.LISTS_DIFFER])
        assert "(member 1, member 2) and list" in assess().reason
        stale.write_text("# the same lines\n" + (tmp_path / "list").read_text())
        wait_until(lambda: assess().health is Health.HEALTHY)


def test_way_back_objects_to_dropping_the_confinement(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    def export(name: str, *options: str) -> int:
        # The command keeps a directory locked until its process exits.
        copy = shutil.copytree(node.data_directory, tmp_path / f"{name}-copy")
        return main(["data", "export", str(copy), f"--to={tmp_path / name}", *options])

    file = write_lines(tmp_path / "applications", "one")
    with Node(tmp_path / "node", auth_applications_file=file) as node:
        node.stop()
        assert export("refused") == 1
        assert "auth.applications_file" in capsys.readouterr().err
        assert not (tmp_path / "refused").exists()
        assert export("accepted", "--drop-confinement") == 0
        del node.settings["auth_applications_file"]
        node.start()
        node.stop()
        assert export("unconfined") == 0
