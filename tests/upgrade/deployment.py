"""An ensemble that the previous release founds, and the applications that use it during an upgrade."""

import os
import subprocess
import threading
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager, suppress
from pathlib import Path
from typing import Any

from kazoo.client import KazooClient
from kazoo.exceptions import ConnectionLoss
from kazoo.security import make_digest_acl

from harness.cluster import Node
from harness.cluster.admin import AdminEnsemble
from harness.cluster.certificates import CertificateAuthority
from harness.cluster.node import TOKEN
from harness.kazoo_client import kazoo_client
from harness.polling import wait_until

USER, PASSWORD = "ann", "secret"
Tree = dict[str, tuple[Any, ...]]
"""The value, Stat and ACL of each znode."""


class Deployment(AdminEnsemble):
    """Three members with default settings, or with TLS on the client and peer ports and a required login."""

    def __init__(self, directory: Path, python: str, *, is_secured: bool) -> None:
        self._authority = CertificateAuthority(directory / "ca") if is_secured else None
        # Small intervals make each release read the other's snapshots too.
        settings: dict[str, object] = {"snapshot_every_entries": 200}
        if self._authority:
            settings |= {
                "tls": self._authority,
                "auth_required_schemes": "digest",
                "peer_tls_certificate": self._authority.issue("member", directory / "member.pem"),
                "peer_tls_ca": self._authority.file,
            }
        super().__init__(directory, start_index=0, **settings)
        for node in self.members:
            node.python = python

    def connect(self, *nodes: Node) -> AbstractContextManager[KazooClient]:
        """Return a client of some members, or of all."""
        options: dict[str, Any] = {"auth_data": [("digest", f"{USER}:{PASSWORD}")]}
        if self._authority:
            options |= {"use_ssl": True, "ca": str(self._authority.file)}
        ports = (node.tls_port if self._authority else node.port for node in nodes or self.members)
        return kazoo_client(",".join(f"127.0.0.1:{port}" for port in ports), **options)

    def run(self, python: str, *words: object) -> subprocess.CompletedProcess[str]:
        """Run a command of the release that `python` has."""
        variables = {
            "RAFTKEEPER_SERVERS": self.address,
            "RAFTKEEPER_AUTH": f"digest:{USER}:{PASSWORD}",
            "RAFTKEEPER_ADMIN_ENDPOINTS": ",".join(map(self.endpoint, self.nodes)),
            "RAFTKEEPER_ADMIN_TOKEN": TOKEN,
        }
        command = [python, "-P", "-m", "raftkeeper", *map(str, words)]
        environment = os.environ | variables
        return subprocess.run(
            command, env=environment, capture_output=True, text=True, timeout=120, check=False
        )

    def check(self, python: str, *words: object) -> str:
        """Like `run`, but require success, and return the output."""
        done = self.run(python, *words)
        assert done.returncode == 0, f"{words}: {done.stdout}{done.stderr}"
        return done.stdout

    def restart_with(self, python: str, number: int) -> None:
        """Restart a member with another release, as the guide says."""
        wait_until(
            lambda: self.run(python, "member", "can-stop", number).returncode == 0,
            f"member {number} may stop",
        )
        node = self.nodes[number]
        node.stop()
        node.python = python
        node.start()

    def restart_order(self) -> list[int]:
        leader = self.leader()
        return sorted(self.nodes, key=lambda number: number == leader)

    def levels(self) -> set[int]:
        """Return the feature levels that the members have in use."""
        return {self.status(number)["ensemble_feature_level"] for number in self.nodes}


def fill(client: KazooClient, root: str) -> None:
    """Create znodes of every kind under `root`."""
    client.create(f"{root}/é ü", "ж".encode(), makepath=True)
    client.create(f"{root}/null", None)
    client.create(f"{root}/private", b"s", acl=[make_digest_acl(USER, PASSWORD, all=True)])
    client.create(f"{root}/ephemeral", ephemeral=True)
    for size in range(0, 100_000, 2_000):
        client.create(f"{root}/n-", os.urandom(size), sequence=True)
    client.set(root, b"changed")


def read_tree(client: KazooClient, path: str) -> Tree:
    """Return a subtree as it is after every acknowledged write."""
    client.sync(path)
    tree, pending = {}, [path]
    while pending:
        one = pending.pop()
        tree[one] = (*client.get(one), client.get_acls(one)[0])
        pending += [f"{one}/{name}" for name in client.get_children(one)]
    return tree


class Load:
    """A client that keeps writing in one session, and opens short sessions beside it."""

    def __init__(self, deployment: Deployment, client: KazooClient) -> None:
        self.acknowledged: list[str] = []
        self._deployment = deployment
        self._client = client
        self._stop = threading.Event()
        self._thread = threading.Thread(target=self._write)

    @contextmanager
    def running(self) -> Iterator[None]:
        self._client.create("/load")
        self._thread.start()
        try:
            yield
        finally:
            self._stop.set()
            self._thread.join()

    def advance(self) -> None:
        """Wait for more writes, and open a session on each member, which all members must number alike."""
        goal = len(self.acknowledged) + 100
        wait_until(lambda: len(self.acknowledged) >= goal, "more writes are acknowledged")
        for node in self._deployment.members:
            with self._deployment.connect(node) as client:
                client.create("/visitor", ephemeral=True)

    def find_missing(self, client: KazooClient) -> set[str]:
        """Return the acknowledged writes that a client's member lacks."""
        expected = set(self.acknowledged)
        client.sync("/load")
        return expected - {f"/load/{name}" for name in client.get_children("/load")}

    def _write(self) -> None:
        while not self._stop.wait(0.005):
            with suppress(ConnectionLoss):
                self.acknowledged.append(self._client.create("/load/w-", b"x", sequence=True))
