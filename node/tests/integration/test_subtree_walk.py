"""Tests that the walk returns the same znodes with every kind of read, and bounds what it asks for."""

import random
from collections.abc import Iterator
from contextlib import closing
from itertools import pairwise

import pytest

from harness.cluster import Node
from raftkeeper.cli.znodes.context import Context, FrontEnd
from raftkeeper.client.description import ServerDescription
from raftkeeper.client.session import Reply, Server
from raftkeeper.client.znodes import subtree
from raftkeeper.client.znodes.client import Client
from raftkeeper.client.znodes.subtree import ReadOptions, read_values, walk
from raftkeeper.protocol import wire
from raftkeeper.protocol.paths import is_within

FAST = ReadOptions(lambda: ServerDescription(is_raftkeeper=True))
EVERY_KIND = [
    ReadOptions(),
    FAST,
    ReadOptions(lambda: ServerDescription(is_raftkeeper=True, request_bytes_max=200)),
]
UNREADABLE = ["/t/narrow/3", "/t/wide/30"]


def make_tree() -> dict[str, bytes | None]:
    chosen = random.Random(1)
    paths = ["/t", "/t/narrow", "/t/wide", "/t/wide!"]
    paths += [f"/t/narrow/{number}" for number in range(9)]
    paths += [f"/t/wide/{number}" for number in range(100)]
    for number in range(400):
        parent = chosen.choice([path for path in paths if path not in UNREADABLE])
        paths.append(f"{parent}/é{number}")
    return {path: chosen.choice([None, b"", b"x" * 300]) for path in paths}


TREE = make_tree()
READABLE = sorted(set(TREE).difference(UNREADABLE), key=lambda path: path.split("/"))


@pytest.fixture(scope="module")
def node() -> Iterator[Node]:
    with Node() as started, closing(Client(Server(started.address))) as client:
        for path, data in TREE.items():
            client.create(path, data)
        for path in UNREADABLE:
            client.set_acl(path, [wire.AclEntry(16, "world", "anyone")])
        yield started


@pytest.fixture
def client(node: Node, monkeypatch: pytest.MonkeyPatch) -> Iterator[Client]:
    monkeypatch.setattr(subtree, "BATCH", 10)
    monkeypatch.setattr(subtree, "CHILDREN_MAX", 20)
    monkeypatch.setattr(subtree, "VALUES_BYTES_MAX", 700)
    with closing(Client(Server(node.address))) as connected:
        yield connected


def record_requests(client: Client) -> list[int]:
    operations, send = [], client.send_idempotent

    def record(requests: list[bytes]) -> list[Reply]:
        operations.extend(int.from_bytes(request[:4]) for request in requests)
        return send(requests)

    client.send_idempotent = record
    return operations


@pytest.mark.parametrize("options", EVERY_KIND)
def test_every_kind_of_read_returns_the_tree_in_order(client: Client, options: ReadOptions) -> None:
    errors = []
    znodes = list(walk(client, "/t", errors.append, options))
    assert [znode.path for znode in znodes] == READABLE
    assert sorted(error.path for error in errors) == UNREADABLE
    assert znodes == list(walk(client, "/t", errors.append))
    batches = list(read_values(client, znodes, pytest.fail, options))
    assert [value[:2] for batch in batches for value in batch] == [(p, TREE[p]) for p in READABLE]
    assert max(sum(len(data or b"") for _, data, _ in batch) for batch in batches) <= 700


def test_fast_walk_sends_no_request_for_most_leaves(client: Client) -> None:
    operations = record_requests(client)
    assert len(list(walk(client, "/t", lambda _: None, FAST))) == len(READABLE)
    parents = {path.rpartition("/")[0] for path in TREE}
    assert len(operations) < len(parents) + 80


@pytest.mark.parametrize("options", EVERY_KIND)
def test_walk_lists_only_a_few_parents_ahead(client: Client, options: ReadOptions) -> None:
    listed = []
    options = ReadOptions(options.describe_server, progress=lambda _, done, __: listed.append(done))
    list(walk(client, "/t", lambda _: None, options))
    rounds = sorted(after - before for before, after in pairwise(listed))
    assert rounds[-1] > 100  # the wide znode
    assert rounds[-2] <= 20


def test_wide_znode_that_does_not_fit_is_reported_and_not_listed(client: Client) -> None:
    errors = []
    options = ReadOptions(FAST.describe_server, fits=lambda _: False)
    paths = [znode.path for znode in walk(client, "/t", errors.append, options)]
    assert [error.path for error in errors if error.is_too_large] == ["/t/wide"]
    assert paths == [path for path in READABLE if not f"{path}/".startswith("/t/wide/")]


@pytest.mark.parametrize("front_end", [FrontEnd.SUBCOMMAND, FrontEnd.SCRIPT])
@pytest.mark.usefixtures("client")
def test_only_a_subcommand_uses_clickhouses_operations(node: Node, front_end: FrontEnd) -> None:
    with closing(Context(Server(node.address), front_end)) as context:
        operations = record_requests(context.client)
        assert len(list(context.walk("/t"))) == len(READABLE)
    is_plain = set(operations) == {wire.EXISTS, wire.GET_CHILDREN2}
    assert is_plain == (front_end is FrontEnd.SCRIPT)


@pytest.mark.parametrize("options", EVERY_KIND)
def test_walk_leaves_out_excluded_subtrees_and_lists_only_the_given_znodes(
    client: Client, options: ReadOptions
) -> None:
    parents = {path.rpartition("/")[0] for path in READABLE if path.count("/") > 3}
    excluded = [*UNREADABLE, *sorted(parents)[::3]]
    errors: list[object] = []
    found = [znode.path for znode in walk(client, "/t", errors.append, options, excluded=excluded)]
    assert found == [path for path in READABLE if not any(is_within(path, one) for one in excluded)]
    assert errors == []
    shallow = walk(client, "/t", errors.append, options, within={"/t"})
    assert max(znode.depth for znode in shallow) == 1
