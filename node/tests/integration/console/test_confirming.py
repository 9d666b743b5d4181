"""Tests of what the console says when a confirmed deletion or restore does not go as previewed."""

from collections.abc import Callable, Iterator
from itertools import count

import pytest
from kazoo.client import KazooClient
from kazoo.security import make_acl

from harness.cluster import Node
from harness.console import run_console
from harness.console_client import Visitor, field, text_of
from harness.kazoo_client import kazoo_client
from harness.tcp_proxy import RequestProxy, forward_request, in_thread
from raftkeeper.protocol import wire

CHILDREN = 60


@pytest.fixture(scope="module")
def node() -> Iterator[Node]:
    with Node(admin=True, client_frame_bytes_max=4096) as node:
        yield node


@pytest.fixture(scope="module")
def client(node: Node) -> Iterator[KazooClient]:
    with kazoo_client(node.address) as client:
        yield client


@pytest.fixture(scope="module")
def proxy(node: Node) -> Iterator[RequestProxy]:
    with in_thread(RequestProxy((node.host, node.port))) as proxy:
        yield proxy


@pytest.fixture(scope="module")
def visitor(node: Node, proxy: RequestProxy) -> Iterator[Visitor]:
    with run_console(node, f"--server={proxy.address}") as next_link:
        yield Visitor(next_link())


def preview_deletion(visitor: Visitor, client: KazooClient, root: str) -> Callable[[], str]:
    """Create a subtree that takes several transactions, open its dialog, and return the confirmation."""
    client.create(root)
    for created in [client.create_async(f"{root}/{number:02}") for number in range(CHILDREN)]:
        created.get()
    digest = field(visitor.get("delete", path=root), "plan")
    return lambda: text_of(visitor.post("delete", root, plan=digest, confirm=str(CHILDREN + 1)))


def is_transaction(request: bytes) -> bool:
    return int.from_bytes(request[4:8], signed=True) == wire.MULTI


def test_partial_deletion_is_reported_even_if_no_new_plan_can_be_made(
    visitor: Visitor, client: KazooClient, proxy: RequestProxy
) -> None:
    confirm = preview_deletion(visitor, client, "/joined")

    def add_protected_child(request: bytes, execute: Callable[[], bytes]) -> bytes:
        if is_transaction(request):
            proxy.intercept = forward_request
            client.create("/joined/00/secret", acl=[make_acl("ip", "192.0.2.1", all=True)])
        return execute()

    proxy.intercept = add_protected_child
    answer = confirm()
    deleted = CHILDREN - len(client.get_children("/joined"))
    assert 0 < deleted < CHILDREN
    assert f"Stopped after deleting {deleted} znodes: " in answer
    assert "/joined/00/secret" in answer
    assert f"Stopped after deleting {deleted} znodes: " in confirm()


def test_deletion_that_an_outage_interrupts_is_never_reported_as_nothing(
    visitor: Visitor, client: KazooClient, proxy: RequestProxy
) -> None:
    confirm, transactions = preview_deletion(visitor, client, "/outage"), count()

    def stop_at_second(request: bytes, execute: Callable[[], bytes]) -> bytes | None:
        return None if is_transaction(request) and next(transactions) else execute()

    proxy.intercept = stop_at_second
    during = confirm()
    proxy.intercept = forward_request
    deleted = CHILDREN - len(client.get_children("/outage"))
    sentence = f"The outcome is unknown, after deleting between {deleted} and {2 * deleted} znodes"
    assert sentence in during
    afterward = confirm()
    assert sentence in afterward
    assert f"No longer in the plan: {deleted} znodes" in afterward
    assert "Nothing was" not in afterward


def test_new_preview_of_a_deletion_says_what_changed(visitor: Visitor, client: KazooClient) -> None:
    confirm = preview_deletion(visitor, client, "/changing")
    client.set_acls("/changing/01", [make_acl("world", "anyone", read=True)])
    client.create("/changing/late")
    client.delete("/changing/02")
    assert (
        "Nothing was deleted: the subtree has changed. New in the plan: 1 znode (/changing/late). "
        "Changed: 1 znode (/changing/01). No longer in the plan: 1 znode (/changing/02)."
    ) in confirm()
    assert len(client.get_children("/changing")) == CHILDREN


def test_changed_acl_alone_stops_a_deletion(visitor: Visitor, client: KazooClient) -> None:
    confirm = preview_deletion(visitor, client, "/guarded")
    client.set_acls("/guarded/01", [make_acl("world", "anyone", read=True)])
    assert "Nothing was deleted: the subtree has changed." in confirm()
    assert len(client.get_children("/guarded")) == CHILDREN


def test_new_preview_of_a_restore_says_what_changed(visitor: Visitor, client: KazooClient) -> None:
    client.create("/back/child", makepath=True)
    decimal = str(client.last_zxid)
    client.delete("/back", recursive=True)
    digest = field(visitor.get("restore", path="/back", point=decimal), "plan")
    client.create("/back")
    answer = text_of(visitor.post("restore", "/back", plan=digest, point=decimal))
    assert "Nothing was changed: the subtree has changed." in answer
    assert "Changed: 2 znodes (/back, /back/child)." in answer
    assert client.get_children("/back") == []
