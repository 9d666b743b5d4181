"""Clients that write everything that can be in a tree, until their server is killed."""

from __future__ import annotations

import random
import struct
import threading
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager, suppress
from typing import Any, NamedTuple

from kazoo.client import KazooClient
from kazoo.exceptions import KazooException
from kazoo.retry import KazooRetry
from kazoo.security import make_acl, make_digest_acl

from harness.cluster import Ensemble, Server

SUPER = ("digest", "super:test")
SUPER_DIGEST = "super:D/InIHSb7yEEbrWz8b9l71RjZJU="
"""Of `super:test`, with SHA-1."""

CREATE_CONTAINER, CREATE_TTL = 19, 21
TTL_MS = 3_600_000
RECURSIVE = 0.1
"""How many of the deletes of a parent take all that is below it."""
OPEN_ACL = struct.pack(">iii5si6s", 1, 31, 5, b"world", 6, b"anyone")

JOIN_S = 5
"""A client that loses its server in a bad moment waits for an answer for ever. It is left behind."""

Tree = dict[str, tuple[bytes, Any, Any]]


class Create(NamedTuple):
    """A request that kazoo does not know."""

    type: int
    path: str
    flags: int

    def serialize(self) -> bytearray:
        path = self.path.encode()
        body = struct.pack(">i", len(path)) + path + struct.pack(">i", 0) + OPEN_ACL
        ttl = struct.pack(">q", TTL_MS) if self.type == CREATE_TTL else b""
        return bytearray(body + struct.pack(">i", self.flags) + ttl)

    @classmethod
    def deserialize(cls, _data: bytes, _offset: int) -> None:
        return None


def set_quota(client: KazooClient, path: str) -> None:
    """As ZooKeeper's shell does."""
    client.ensure_path(f"/zookeeper/quota{path}")
    client.create(f"/zookeeper/quota{path}/zookeeper_limits", b"count=1000000,bytes=-1")
    client.create(f"/zookeeper/quota{path}/zookeeper_stats", b"count=0,bytes=0")


def create_special(client: KazooClient, kind: int, path: str) -> None:
    result = client.handler.async_result()
    client._call(Create(kind, path, 5 if kind == CREATE_TTL else 4), result)
    result.get(timeout=10)


def connect(peer: Server | Ensemble) -> KazooClient:
    """It may read everything, and does not connect again."""
    retry = KazooRetry(max_tries=0)
    client = KazooClient(
        peer.address, timeout=40, auth_data=[SUPER], connection_retry=retry, command_retry=retry
    )
    client.start(timeout=30)
    return client


def write(client: KazooClient, chance: random.Random, *, extended: bool) -> None:
    """One request of any kind. That it is refused is as good."""
    parent = f"/load/{chance.choice('abcdef')}"
    child = f"{parent}/{chance.randrange(100)}"
    data = bytes(chance.randrange(200))
    secret = [make_digest_acl("owner", str(chance.randrange(5)), all=True)]
    kinds: list[Callable[[], Any]] = [
        lambda: client.create(parent, data),
        lambda: client.create(child, data),
        lambda: client.create(child, data, acl=secret),
        lambda: client.create(f"{parent}/e{chance.randrange(9)}", data, ephemeral=True),
        lambda: client.create(f"{parent}/n-", data, sequence=True),
        lambda: client.delete(child),
        lambda: client.delete(parent, recursive=chance.random() < RECURSIVE),
        lambda: client.set(child, data),
        lambda: client.set_acls(child, [*secret, make_acl("world", "anyone", read=True)]),
        lambda: _multi(client, parent, chance),
        lambda: client.delete(f"{parent}/{chance.choice(client.get_children(parent) or ['none'])}"),
    ]
    if extended:
        kinds += [
            lambda: create_special(client, CREATE_CONTAINER, f"{parent}/c{chance.randrange(9)}"),
            lambda: create_special(client, CREATE_TTL, f"{parent}/t{chance.randrange(9)}"),
        ]
    with suppress(KazooException):
        chance.choice(kinds)()


def _multi(client: KazooClient, parent: str, chance: random.Random) -> None:
    transaction = client.transaction()
    for _ in range(chance.randrange(1, 5)):
        path = f"{parent}/{chance.randrange(100)}"
        chance.choice([transaction.create, transaction.delete])(path)
    transaction.create(f"{parent}/m-", b"m", sequence=True)
    transaction.commit()


@contextmanager
def clients_writing(peer: Server | Ensemble, seed: int, *, extended: bool) -> Iterator[None]:
    """Four clients write until the end of the block. A client that has lost its server connects anew."""
    stop = threading.Event()
    first = connect(peer)
    first.ensure_path("/load/a")
    set_quota(first, "/load/a")

    def run(number: int) -> None:
        chance = random.Random(seed * 100 + number)
        while not stop.is_set():
            # Whatever the client says when its server is killed.
            with suppress(Exception), closing(connect(peer)) as client:
                while not stop.is_set() and client.connected:
                    write(client, chance, extended=extended)
                client.stop()

    threads = [threading.Thread(target=run, args=(number,), daemon=True) for number in range(4)]
    for thread in threads:
        thread.start()
    try:
        yield
    finally:
        stop.set()
        for thread in threads:
            thread.join(JOIN_S)
        first.stop()
        first.close()


def read_tree(client: KazooClient, top: str = "/") -> Tree:
    """Every znode with its data, Stat and ACL."""
    tree, open_paths = {}, [top]
    while open_paths:
        path = open_paths.pop()
        data, stat = client.get(path)
        tree[path] = (data, tuple(stat), client.get_acls(path)[0])
        below = path.rstrip("/")
        open_paths += [f"{below}/{name}" for name in client.get_children(path)]
    return tree
