"""Tests that a recursive delete removes exactly the znodes of its plan, or none."""

import signal
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import closing
from uuid import uuid4

import pytest

from harness.cluster import Node
from harness.command import COMMAND_TIMEOUT_S, run_command
from harness.tcp_proxy import RequestProxy, in_thread
from raftkeeper.client.description import OTHER_SERVER, ServerDescription
from raftkeeper.client.errors import ConnectionLost
from raftkeeper.client.outcome import Outcome
from raftkeeper.client.session import Server
from raftkeeper.client.znodes.client import Client, CreateMode
from raftkeeper.client.znodes.deletion import (
    Forbidden,
    Limits,
    Stopped,
    execute_deletion,
    plan_deletion,
)
from raftkeeper.protocol import wire
from raftkeeper.protocol.acls import parse_acl_entry
from raftkeeper.protocol.plans import EnsembleRef, Plan

MEMBER = ServerDescription(is_raftkeeper=True)
ATOMIC = Limits(MEMBER)
IN_PARTS = [Limits(MEMBER, znodes_max=4), Limits(OTHER_SERVER, znodes_max=4)]


@pytest.fixture(scope="module")
def node() -> Iterator[Node]:
    with Node() as started:
        yield started


@pytest.fixture
def client(node: Node) -> Iterator[Client]:
    """Yield a client whose chroot has /app/part, with ten children."""
    chroot = f"/{uuid4()}"
    with closing(Client(Server(node.address))) as outer:
        for number in range(10):
            outer.ensure_path(f"{chroot}/app/part/{number}")
    with closing(Client(Server(node.address + chroot))) as inner:
        yield inner


def plan(client: Client, limits: Limits = ATOMIC) -> Plan:
    return plan_deletion(client, "/app", EnsembleRef("", ""), limits)


@pytest.mark.parametrize("locked", ["/", "/app", "/app/part"])
def test_missing_permission_is_found_before_anything_is_deleted(
    client: Client, locked: str
) -> None:
    client.set_acl(locked, [parse_acl_entry("world:anyone:crwa")])
    with pytest.raises(Forbidden) as caught:
        plan(client)
    assert caught.value.path == client.server_path(locked)
    done = run_command(
        "delete", "-r", "/app", "--yes", "--server", client.session.server.addresses, code=1
    )
    assert f"the ACL of {client.server_path(locked)} denies" in done.stderr
    assert client.count_descendants("/app") == 11


@pytest.mark.parametrize("entry", ["auth::cdrwa", "ip:127.0.0.1:rd"])
def test_permission_of_any_identity_is_accepted_and_its_check_deletes_nothing(
    client: Client, entry: str
) -> None:
    client.session.add_identity("digest", "ann:secret")
    client.set_acl("/app/part", [parse_acl_entry(entry)])
    planned = plan(client)
    assert client.count_descendants("/app") == 11
    execute_deletion(client, planned, ATOMIC, Outcome())
    assert not client.exists("/app")


@pytest.mark.parametrize("limits", [ATOMIC, *IN_PARTS])
@pytest.mark.parametrize("change", ["recreate", "set", "set_acl", "add"])
def test_znode_that_differs_from_the_plan_survives(
    client: Client, limits: Limits, change: str
) -> None:
    planned = plan(client, limits)
    assert ("3 transactions" in " ".join(planned.warnings)) == (limits is not ATOMIC)
    survivor = "/app/part/3/new" if change == "add" else "/app/part/3"
    if change == "recreate":
        client.delete(survivor)
    if change == "set":
        client.set(survivor, b"new")
    elif change == "set_acl":
        client.set_acl(survivor, [parse_acl_entry("world:anyone:r")])
    else:
        client.create(survivor, b"new")
    before = client.count_descendants("/")
    outcome = Outcome()
    with pytest.raises(Stopped) as caught:
        execute_deletion(client, planned, limits, outcome)
    assert caught.value.path == "/app/part/3"
    assert client.get(survivor)[0] == (b"" if change == "set_acl" else b"new")
    assert outcome.changed == before - client.count_descendants("/")
    assert outcome.changed == (0 if limits is ATOMIC else 4)


@pytest.mark.parametrize("limits", [ATOMIC, *IN_PARTS])
def test_znodes_that_are_already_gone_do_not_stop_the_deletion(
    client: Client, limits: Limits
) -> None:
    planned = plan(client, limits)
    for number in (0, 1, 2, 3, 4, 5, 8):
        client.delete(f"/app/part/{number}")
    execute_deletion(client, planned, limits, outcome := Outcome())
    assert not client.exists("/app")
    assert outcome.changed == 5


def test_lost_response_is_never_reported_as_nothing_deleted(client: Client) -> None:
    planned, send = plan(client), client.session.send

    def lose_response(requests: list[bytes]) -> None:
        client.session.send = send
        send(requests)
        client.create("/app")
        raise ConnectionLost

    client.session.send = lose_response
    with pytest.raises(Stopped):
        execute_deletion(client, planned, ATOMIC, outcome := Outcome())
    assert outcome.changed is None
    assert client.count_descendants("/app") == 0


@pytest.mark.parametrize("options", ["", "--json"])
def test_interrupted_deletion_says_how_much_it_has_deleted(
    node: Node, client: Client, options: str
) -> None:
    transactions = 0

    def interrupt_second(request: bytes, execute: Callable[[], bytes]) -> bytes | None:
        nonlocal transactions
        transactions += int.from_bytes(request[4:8], signed=True) == wire.MULTI
        if transactions < 2:
            return execute()
        if transactions == 2:
            transactions += 1
            shell.send_signal(signal.SIGINT)
        return None

    with in_thread(RequestProxy((node.host, node.port))) as proxy:
        proxy.intercept = interrupt_second
        command = [
            *(sys.executable, "-m", "raftkeeper", "shell", "-c", f"deleteall /app -b 4 {options}"),
            *("--server", proxy.address + client.server_path("/")),
        ]
        with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as shell:
            _, errors = shell.communicate(timeout=COMMAND_TIMEOUT_S)
    assert "between 4 and 8 znodes: the command was interrupted" in errors
    assert client.count_descendants("/app") == 7


def test_lock_is_named_among_many_other_ephemeral_znodes(client: Client) -> None:
    for number in range(30):
        client.ensure_path(f"/app/a-service-{number}")
        client.create(f"/app/a-service-{number}/instance", mode=CreateMode.EPHEMERAL)
    lock = client.create("/app/part/9/lock-", mode=CreateMode.EPHEMERAL_SEQUENTIAL)
    done = run_command("delete", "-r", "/app", "--yes", "--server", client.session.server.addresses)
    assert done.stderr.index(lock) < done.stderr.index("Deleting")
    assert "31 ephemeral znodes" in done.stderr


def test_transactions_fit_a_small_request_limit() -> None:
    with Node(client_frame_bytes_max=4096) as node, closing(Client(Server(node.address))) as client:
        for number in range(200):
            client.ensure_path(f"/app/{number}")
        run_command("delete", "-r", "/app", "--yes", "--server", node.address)
        assert not client.exists("/app")
