"""Helpers for migration tests: the `raftkeeper migrate` subprocess and a sample tree."""

import json
import signal
import subprocess
import sys
import tempfile
from typing import Any, Self

from kazoo.client import KazooClient
from kazoo.security import make_digest_acl

from harness.polling import TIMEOUT_S, wait_until

AUTH = ("digest", "owner:secret")
DEADLINE_S = 120


class MigrationProcess:
    """A running `raftkeeper migrate` command."""

    CUTOVER = signal.SIGUSR1

    def __init__(
        self, source: str, target: str, *options: str, auth: tuple[str, str] = AUTH
    ) -> None:
        self.command = [sys.executable, "-m", "raftkeeper", "migrate", source, target, "--json"]
        self.command += ["--auth", ":".join(auth), *options]
        self._stderr = tempfile.TemporaryFile("w+")  # noqa: SIM115  the file must stay open while the process runs
        self.process = subprocess.Popen(
            self.command, stdout=subprocess.PIPE, stderr=self._stderr, text=True
        )

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_error: object) -> None:
        if self.process.poll() is None:
            self.process.kill()
            self.process.wait(DEADLINE_S)
        assert self.process.stdout is not None
        self.process.stdout.close()
        self._stderr.close()

    def stderr(self) -> str:
        """Return the command's stderr so far."""
        self._stderr.seek(0)
        return self._stderr.read()

    def follow(self) -> Self:
        """Wait until the migration has finished the initial copy and is following changes."""
        wait_until(
            lambda: "following changes" in self.stderr() or self.check_running(),
            timeout_s=DEADLINE_S,
        )
        return self

    def check_running(self) -> bool:
        assert self.process.poll() is None, self.stderr()
        return False

    def cut_over(self) -> dict[str, Any]:
        """Trigger the cutover, and return the report of a successful migration."""
        self.process.send_signal(self.CUTOVER)
        return self.report(0)

    def report(self, code: int) -> dict[str, Any]:
        """Wait for the command to exit with `code`, and return its JSON report."""
        printed, _ = self.process.communicate(timeout=DEADLINE_S)
        assert self.process.returncode == code, (
            f"{self.process.returncode}: {printed} {self.stderr()}"
        )
        report: dict[str, Any] = json.loads(printed)
        return report


def connect(address: str) -> KazooClient:
    client = KazooClient(address, auth_data=[AUTH], timeout=30)
    client.start(TIMEOUT_S)
    return client


def populate(client: KazooClient) -> None:
    """Create a sample tree with a protected znode, an ephemeral znode and a queue with one item left."""
    client.create("/app/config", b"settings", makepath=True)
    client.create("/app/secret", b"s", acl=[make_digest_acl("owner", "secret", all=True)])
    client.create("/app/secret/below", b"b")
    client.create("/app/member", ephemeral=True)
    client.create("/app/queue")
    for _ in range(1203):
        client.create_async("/app/queue/item-", sequence=True)
    for name in sorted(client.get_children("/app/queue"))[:-1]:
        client.delete_async(f"/app/queue/{name}")
    client.sync("/")


def read_tree(client: KazooClient) -> dict[str, Any]:
    """Return the data, ACL and Stat of every znode that a migration should copy.

    The result describes the tree as if all ephemeral znodes had been deleted, including the effect on each parent's
    Stat.
    """
    tree: dict[str, Any] = {}
    waiting = ["/"]
    while waiting:
        path = waiting.pop()
        data, stat = client.get(path)
        if stat.ephemeralOwner:
            parent = tree[path.rpartition("/")[0] or "/"][2]
            parent["numChildren"] -= 1
            parent["cversion"] += 1
            continue
        tree[path] = (data, client.get_acls(path)[0], stat._asdict())
        below = [f"{path.rstrip('/')}/{name}" for name in client.get_children(path)]
        waiting += [child for child in below if child not in ("/zookeeper", "/keeper")]
    return tree
