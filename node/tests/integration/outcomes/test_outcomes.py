"""Fails each destructive operation at every request in turn, and compares its report with the tree.

A seed chooses the operation, the kind of fault and the subtree. OUTCOME_SEEDS runs that many seeds, of which any 40 in
a row have each operation with each fault.
"""

import asyncio
import os
import random
import struct
import threading
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import suppress
from functools import cache
from itertools import count
from pathlib import Path

import pytest
from kazoo.client import KazooClient
from kazoo.exceptions import NotEmptyError
from kazoo.security import make_acl, make_digest_acl_credential

from harness.cluster import Node
from harness.cluster.node import TOKEN
from harness.console_client import Visitor
from harness.kazoo_client import kazoo_client
from harness.tcp_proxy import RequestProxy, forward_request, in_thread
from raftkeeper.client.admin import Access, AdminClient
from raftkeeper.client.session import Server
from raftkeeper.console.app import serving
from raftkeeper.console.options import ConsoleOptions
from raftkeeper.protocol import wire

from . import operations
from .claims import Tree, check_report, count_changes, read_tree
from .operations import (
    FRAME_BYTES_MAX,
    NAME_CHARACTERS,
    OPERATIONS,
    SUPERUSER,
    VALUE_BYTES,
    Operation,
    Report,
    Scene,
)

LOST, STOPPED, DENIED, CONCURRENT = FAULTS = ("lost", "stopped", "denied", "concurrent")
OUTAGES = (LOST, STOPPED)
QUICK_SEEDS = (0, 31, 32, 23, 14)
SEEDS = range(int(os.environ["OUTCOME_SEEDS"])) if "OUTCOME_SEEDS" in os.environ else QUICK_SEEDS
SHORTEST_TIMEOUT_S = 0.1
"""How long a command waits for a stopped node. If a slow machine exceeds it, that is only another failure to report."""
RESTORES = (operations.restore, operations.restore_in_console)
MOMENTS_MAX = 400
_ROOTS = count()


@pytest.fixture(scope="module")
def node() -> Iterator[Node]:
    digest = make_digest_acl_credential(*SUPERUSER.split(":"))
    with Node(admin=True, client_frame_bytes_max=FRAME_BYTES_MAX, auth_super_digest=digest) as node:
        yield node


@pytest.fixture(scope="module")
def admin(node: Node) -> Iterator[KazooClient]:
    with kazoo_client(node.address, auth_data=[("digest", SUPERUSER)]) as client:
        yield client


@pytest.fixture(scope="module")
def proxy(node: Node) -> Iterator[RequestProxy]:
    with in_thread(RequestProxy((node.host, node.port))) as proxy:
        yield proxy


@pytest.fixture(scope="module")
def access(node: Node) -> Access:
    return Access((f"{node.host}:{node.admin_port}",), TOKEN, None, 60)


@pytest.fixture
async def visitor(access: Access, proxy: RequestProxy) -> AsyncIterator[Callable[[], Visitor]]:
    """Serve a console in this process, where the lower limits apply."""
    links: list[str] = []
    async with serving(ConsoleOptions(access, Server(proxy.address), port=0), links.append):
        yield cache(lambda: Visitor(links[-1]))
        proxy.intercept = forward_request


class Fault:
    """Strikes at one moment: the even ones precede a request, and the odd ones its response."""

    def __init__(self, kind: str, moment: int, scene: Scene, *, is_superuser: bool) -> None:
        self.has_struck = False
        self.around: list[Tree] = []
        """The tree before and after the changes of another client."""
        self._kind, self._moment, self._scene = kind, moment, scene
        self._is_superuser = is_superuser
        self._requests = 0
        self._is_over = False
        self._lock = threading.Lock()

    def end(self) -> None:
        """Wait for the request in progress, and drop those that the operation has left behind."""
        with self._lock:
            self._is_over = True

    def __call__(self, request: bytes, execute: Callable[[], bytes]) -> bytes | None:
        with self._lock:
            if self._is_over or (self.has_struck and self._kind == STOPPED):
                return None
            self._requests += 1
            if self._requests - 1 != self._moment // 2:
                return execute()
            self.has_struck = True
            if self._kind in OUTAGES:
                if self._moment % 2:
                    execute()
                return None
            (xid,) = struct.unpack_from(">i", request)
            if self._kind == DENIED and self._is_superuser and xid > 0:
                return struct.pack(">iqi", xid, 0, wire.NO_AUTH)  # No ACL denies it anything.
            self._intrude()
            return execute()

    def _intrude(self) -> None:
        admin, root = self._scene.admin, self._scene.root
        chance = random.Random(self._scene.chance.random() + self._moment)
        self.around.append(tree := read_tree(admin, root))
        for path in chance.sample(sorted(tree), min(len(tree), 1)):
            action = chance.choice(["set", "add", "delete", "recreate"])
            if self._kind == DENIED:
                admin.set_acls(path, [make_acl("world", "anyone", read=chance.random() < 0.7)])
            elif action == "set":
                admin.set(path, b"concurrent")
            elif action == "add":
                protection = make_acl("world", "anyone", all=chance.random() < 0.5)
                admin.create(f"{path}/concurrent", acl=[protection])
            else:
                with suppress(NotEmptyError):
                    admin.delete(path)
                    if action == "recreate":
                        admin.create(path, b"recreated")
        self.around.append(read_tree(admin, root))


def grow(admin: KazooClient, chance: random.Random) -> list[str]:
    """Create a subtree, and return its paths."""
    paths = [f"/run-{next(_ROOTS):06}"]
    for number in range(chance.randint(4, 7)):
        parent = chance.choice([one for one in paths if one.count("/") < 3])
        paths.append(f"{parent}/n{number}".ljust(len(parent) + NAME_CHARACTERS, "x"))
    for created in [admin.create_async(path, b"v" * VALUE_BYTES) for path in paths]:
        created.get()
    return paths


def choose(seed: int) -> tuple[Operation, str]:
    return OPERATIONS[seed % len(OPERATIONS)], FAULTS[seed // len(OPERATIONS) % len(FAULTS)]


@pytest.fixture(autouse=True)
def lower_limits(monkeypatch: pytest.MonkeyPatch, seed: int) -> None:
    operation, kind = choose(seed)
    monkeypatch.setattr("raftkeeper.client.session.RETRY_S", 0.002)
    monkeypatch.setattr("raftkeeper.client.znodes.session.RETRY_S", 0.002)
    monkeypatch.setattr("raftkeeper.client.description.RETRY_S", 0.002)
    monkeypatch.setattr("raftkeeper.client.znodes.subtree_writes.BATCH", 3)
    if kind == STOPPED:
        monkeypatch.setattr("raftkeeper.history.restore.CONNECT_TIMEOUT_S", 0)
    if operation is operations.delete_without_plan:
        monkeypatch.setattr("raftkeeper.client.znodes.deletion.PLANNED_ZNODES_MAX", 1)


@pytest.mark.parametrize("seed", SEEDS, ids=lambda n: f"{n}-{choose(n)[0].__name__}-{choose(n)[1]}")
async def test_every_report_is_true(
    seed: int,
    *,
    node: Node,
    access: Access,
    admin: KazooClient,
    proxy: RequestProxy,
    visitor: Callable[[], Visitor],
    tmp_path: Path,
) -> None:
    operation, kind = choose(seed)
    if operation in RESTORES:  # A restore replays the log since the last snapshot.
        admin.create(f"/mark-{seed}")
        AdminClient(access).ask(access.endpoints[0], "POST", "/v1/snapshot")
    # An import stops reading its responses at a request that is rejected as a whole.
    may_be_unknown = kind in OUTAGES or (kind == DENIED and operation in RESTORES)
    # Another client's write just before a response is the same as one just before the next request.
    for moment in range(0, MOMENTS_MAX, 1 if kind in OUTAGES else 2):
        chance = random.Random(seed)
        scene = Scene(
            node=node,
            admin=admin,
            address=proxy.address,
            visitor=visitor,
            directory=tmp_path,
            paths=grow(admin, chance),
            chance=chance,
            timeout_s=SHORTEST_TIMEOUT_S if kind == STOPPED else 60,
            as_json=chance.random() < 0.3,
        )
        fault = Fault(kind, moment, scene, is_superuser=operation in RESTORES)
        report, changes = await asyncio.to_thread(attempt, operation, scene, fault, proxy)
        print(f"moment {moment}, {changes} changes: {report.text[-600:]}")
        check_report(report, changes, may_be_unknown=may_be_unknown)
        if not fault.has_struck and report.is_success:
            assert changes > 1
            return
        assert fault.has_struck or kind == STOPPED, "the operation fails without a fault"
    pytest.fail("the operation never succeeded")


def attempt(
    operation: Operation, scene: Scene, fault: Fault, proxy: RequestProxy
) -> tuple[Report, int]:
    """Run an operation. Return its report, and the number of changes that were not another client's."""
    proxy.intercept = forward_request
    run = operation(scene)
    before = read_tree(scene.admin, scene.root)
    proxy.intercept = fault
    report = run()
    fault.end()
    trees = [before, *fault.around, read_tree(scene.admin, scene.root)]
    for deleted in [scene.admin.delete_async(path) for path in sorted(trees[-1], reverse=True)]:
        deleted.get()
    return report, sum(
        count_changes(old, new, counts_acls_apart=operation is operations.apply)
        for old, new in zip(trees[::2], trees[1::2], strict=True)
    )
