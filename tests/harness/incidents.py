"""Reproduces the incidents from the on-call guide, for the CLI and browser tests.

The incidents run on a real three-member ensemble. Each one is a context manager that cleans up after itself, so
tests can share the ensemble:

    with Incidents(directory) as staged, staged.contended_lock() as lock:
        ...
"""

import threading
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from functools import partial
from itertools import count
from pathlib import Path
from typing import Self

from kazoo.client import KazooClient
from kazoo.exceptions import KazooException

from harness.cluster import Node, applied_zxid
from harness.cluster.admin import AdminEnsemble
from harness.cluster.node import TOKEN
from harness.kazoo_client import kazoo_client
from harness.polling import TIMEOUT_S, wait_until
from harness.raw_client import RawClient
from harness.sync_delay import SyncDelay
from raftkeeper.client.admin import Access, AdminError
from raftkeeper.client.health import Health
from raftkeeper.diagnostics import Diagnostics
from raftkeeper.protocol import wire
from raftkeeper.protocol.wire import format_hex

HOSTILE_NAME = "[bold red]<img src=x onerror=alert(1)>\u202egnp.exe"
"""A znode name that contains Rich markup, HTML and a bidirectional override.

It has no control characters, because the server rejects them in paths.
"""

HOSTILE_TEXT = "\x1b]0;owned\x07\x1b[2J\x9b31m\n[link=x]<script>alert(1)<\u202e"
"""Terminal escape sequences, a newline and markup, for use as znode data and user names."""


@dataclass(frozen=True, slots=True)
class ContendedLock:
    """A lock that is held by a client of member 1, while clients of members 2 and 3 wait for it."""

    path: str
    holder: str
    waiters: tuple[str, ...]
    user: str
    """The holder's digest user name."""


@dataclass(frozen=True, slots=True)
class ExpiredSession:
    """A session that expired after losing its connection to `member_id`. It owned one ephemeral znode."""

    session_id: str
    member_id: int


@dataclass(frozen=True, slots=True)
class NoisyClient:
    """A client that made one slow write to `slow_path`, and keeps reading `path`."""

    session_id: str
    path: str
    slow_path: str
    user: str


@dataclass(frozen=True, slots=True)
class FullTree:
    """The paths of the largest subtree, and of a znode with very many children.

    That znode's child list takes up about 80% of the Java client's response size limit.
    """

    large_subtree: str
    long_child_list: str


@dataclass(frozen=True, slots=True)
class HostileNames:
    """A lock whose name, data and holder's user name contain markup or terminal escape sequences."""

    parent: str
    path: str
    session_id: str


class Incidents:
    """Runs a three-member ensemble, with one member per zone, and stages incidents on it.

    Session IDs are reported as hexadecimal strings.
    """

    def __init__(self, directory: Path, **settings: object) -> None:
        """Configure the ensemble. `settings` are additional flags for every member."""
        self.ensemble = AdminEnsemble(directory, session_min_timeout_ms=2_000, **settings)
        self._sync_delays: dict[int, SyncDelay] = {}
        for number, node in self.ensemble.nodes.items():
            node.settings["ensemble_zone"] = f"zone-{'abc'[number - 1]}"
            self._sync_delays[number] = SyncDelay(node.directory / "sync_delay")
            node.environment |= self._sync_delays[number].environment
        self.endpoints = tuple(map(self.ensemble.endpoint, self.ensemble.nodes))
        self.diagnostics = Diagnostics(Access(self.endpoints, TOKEN, None, 30.0), refresh_s=0.0)
        self._numbers = count(1)

    def __enter__(self) -> Self:
        with ExitStack() as on_failure:
            on_failure.callback(self.ensemble.close)
            self.ensemble.start()
            self.wait_until_healthy()
            on_failure.pop_all()
        return self

    def __exit__(self, *_error: object) -> None:
        self.ensemble.close()

    def wait_until_healthy(self) -> None:
        """Wait until all members respond and are in sync."""

        def is_healthy() -> bool:
            overview = self.diagnostics.overview()
            return overview.health is Health.HEALTHY and not overview.failures

        wait_until(is_healthy, "the ensemble is healthy", interval_s=0.1)

    @contextmanager
    def client(self, member_id: int = 1, user: str = "") -> Iterator[KazooClient]:
        """Connect a client to one member, authenticated as the digest user `user` if it is given."""
        credentials = [("digest", f"{user}:password")] if user else []
        with kazoo_client(self.ensemble.hosts(member_id), auth_data=credentials) as client:
            yield client

    @contextmanager
    def member_down(self) -> Iterator[int]:
        """Kill a follower and yield its ID. Stopping either remaining member would then lose the quorum."""
        victim = self._follower()
        node = self.ensemble.nodes[victim]
        node.kill()
        try:
            wait_until(
                lambda: self.diagnostics.overview().health is not Health.HEALTHY,
                f"member {victim} is reported as down",
                interval_s=0.1,
            )
            yield victim
        finally:
            node.start()
            self.wait_until_healthy()

    @contextmanager
    def contended_lock(self, path: str = "/locks/orders") -> Iterator[ContendedLock]:
        """Take a kazoo lock, and queue two waiters for it on the other members."""
        with ExitStack() as stack:
            users = ("billing", "shipping", "reporting")
            holder, *waiters = (
                stack.enter_context(self.client(number, user))
                for number, user in enumerate(users, 1)
            )
            holder.Lock(path, "billing-7d9f6c5b8-x2k4q").acquire(timeout=TIMEOUT_S)
            for waiter in waiters:
                stack.enter_context(self._waiting_for(waiter, path))
            yield ContendedLock(
                path, _session_of(holder), tuple(map(_session_of, waiters)), users[0]
            )

    @contextmanager
    def expired_session(self) -> Iterator[ExpiredSession]:
        """Let a session expire after a disk stall, a lost connection and an election."""
        member_id = self._follower()
        with self.client(self.ensemble.leader()) as writer, self._slow_disks([member_id], 1_200):
            since_ms = writer.set("/", b"").mtime
            wait_until(
                lambda: any(
                    entry.name == "log.fsync_slow" and member_id in entry.member_ids
                    for entry in self.diagnostics.events(since_ms=since_ms, kind="disk").entries
                ),
                "the disk stall is recorded",
                interval_s=0.1,
            )
        self.wait_until_healthy()

        def connect_and_vanish() -> int | None:
            with RawClient(self.ensemble.nodes[member_id].port, TIMEOUT_S) as client:
                client.handshake(timeout_ms=2_000)
                created = client.create(f"/worker-{next(self._numbers)}", flags=wire.EPHEMERAL)
                return None if created.error else client.session

        session_id = format_hex(wait_until(connect_and_vanish, retry_on=(EOFError, OSError)))
        wait_until(lambda: self.ensemble.client().transfer(0), retry_on=(AdminError,))
        wait_until(
            lambda: (
                (ended := self.diagnostics.session(session_id).ended) and ended.disconnect_reason
            ),
            "the session has expired on the member that served it",
            interval_s=0.1,
            retry_on=(AdminError,),
        )
        self.wait_until_healthy()
        yield ExpiredSession(session_id, member_id)

    @contextmanager
    def noisy_client(self) -> Iterator[NoisyClient]:
        """Run a client that makes one slow write and then polls a znode in a tight loop."""
        path, slow_path, user = "/config/feature-flags", "/config/checkpoint", "poller"
        stopped = threading.Event()

        def poll(client: KazooClient) -> None:
            while not stopped.wait(0.02):
                with suppress(KazooException):
                    for result in [client.get_async(path) for _ in range(20)]:
                        result.get()

        with self.client(2, user) as client:
            client.ensure_path(path)
            client.ensure_path(slow_path)
            with self._slow_disks(self.ensemble.nodes, 200):
                client.retry(client.set, slow_path, b"42")
            thread = threading.Thread(target=poll, args=(client,))
            thread.start()
            try:
                wait_until(
                    lambda: path in [hot.path for hot in self.diagnostics.activity(limit=1).paths],
                    f"{path} is the hottest path",
                    interval_s=0.2,
                )
                yield NoisyClient(_session_of(client), path, slow_path, user)
            finally:
                stopped.set()
                self.diagnostics.unthrottle(_session_of(client))
                thread.join()

    @contextmanager
    def full_tree(self) -> Iterator[FullTree]:
        """Store large values in one subtree, and many long names under one parent."""
        tree = FullTree("/blobs", "/queues/tasks")
        values = {f"{tree.large_subtree}/part-{n}": bytes(800_000) for n in range(5)}
        values |= {f"{tree.long_child_list}/{n:0>400}": b"" for n in range(2_100)}
        batches = [[path] for path in values if values[path]]
        names = [path for path in values if not values[path]]
        batches += [names[start : start + 300] for start in range(0, len(names), 300)]
        with self.client() as client:
            client.ensure_path(tree.large_subtree)
            client.ensure_path(tree.long_child_list)
            for batch in batches:
                with client.transaction() as transaction:
                    for path in batch:
                        transaction.create(path, values[path])
            self._wait_until_replicated(client)
            try:
                yield tree
            finally:
                for batch in batches:
                    with client.transaction() as transaction:
                        for path in batch:
                            transaction.delete(path)

    @contextmanager
    def hostile_names(self) -> Iterator[HostileNames]:
        """Create znodes, a watch and an identity whose names contain markup or terminal escape sequences."""
        parent = "/hostile"
        path = f"{parent}/{HOSTILE_NAME}"
        with self.client(1, HOSTILE_TEXT) as client:
            client.create(path, HOSTILE_TEXT.encode(), makepath=True)
            client.create(f"{path}/{HOSTILE_NAME}-", ephemeral=True, sequence=True)
            client.get(path, watch=lambda _event: None)
            self._wait_until_replicated(client)
            try:
                yield HostileNames(parent, path, _session_of(client))
            finally:
                client.delete(parent, recursive=True)

    def _follower(self) -> int:
        return max(self.ensemble.nodes.keys() - {self.ensemble.leader()})

    def _wait_until_replicated(self, client: KazooClient) -> None:
        def has_applied(node: Node) -> bool:
            return bool(applied_zxid(node) >= client.last_zxid)

        for node in self.ensemble.members:
            wait_until(partial(has_applied, node), "the writes are replicated")

    @contextmanager
    def _slow_disks(self, member_ids: Iterable[int], delay_ms: int) -> Iterator[None]:
        """Delay every fsync of these members."""
        delays = [self._sync_delays[number] for number in member_ids]
        for delay in delays:
            delay.set(delay_ms)
        try:
            yield
        finally:
            for delay in delays:
                delay.set(0)

    @contextmanager
    def _waiting_for(self, client: KazooClient, path: str) -> Iterator[None]:
        """Wait for a lock in a background thread.

        Yield once the waiter has set a watch on its predecessor in the lock queue.
        """
        lock = client.Lock(path)

        def acquire() -> None:
            with suppress(KazooException):  # raised when the attempt to lock is cancelled
                lock.acquire()

        thread = threading.Thread(target=acquire)
        thread.start()
        try:
            wait_until(
                lambda: self.diagnostics.session(_session_of(client)).watches,
                "the waiter watches its predecessor",
                retry_on=(AdminError,),
            )
            yield
        finally:
            lock.cancel()
            thread.join()


def _session_of(client: KazooClient) -> str:
    session, _password = wait_until(lambda: client.client_id, "the client is connected")
    return format_hex(session)
