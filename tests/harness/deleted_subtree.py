"""Simulates an accidental recursive delete of znodes that have not been backed up.

The scenario complements those in `harness.incidents`. It runs on any ensemble with the admin API enabled.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Any

from kazoo.client import KazooClient
from kazoo.security import make_digest_acl

from harness.cluster.admin import AdminEnsemble
from harness.kazoo_client import kazoo_client
from harness.polling import TIMEOUT_S
from raftkeeper.backup.creating import create_backup
from raftkeeper.backup.repository import open_repository

USER, PASSWORD = "deploy-bot", "password"

Subtree = dict[str, tuple[bytes, Any, Any]]
"""The data, ACL and Stat of each znode, by path."""


@dataclass(frozen=True, slots=True)
class DeletedSubtree:
    """A record of an accidentally deleted subtree.

    `user` is the digest user who deleted it, and `session_id` is that client's session ID in hexadecimal.
    """

    path: str
    session_id: str
    user: str
    contents: Subtree
    """The subtree just before it was deleted."""
    backup_zxid: int
    """The zxid of the last backup. When it was taken, the subtree contained only `path` and one child."""


def stage_deleted_subtree(ensemble: AdminEnsemble, path: str = "/shop") -> DeletedSubtree:
    """Create a subtree, take a backup, add and change znodes, and then delete the subtree recursively."""
    owner_only = [make_digest_acl(USER, PASSWORD, all=True)]
    with owner_client(ensemble.hosts(1)) as client:
        client.create(f"{path}/config", b"v0", makepath=True)
        repository, _ = open_repository(str(ensemble.directory / "backups"))
        backup = create_backup(ensemble.client(timeout_s=TIMEOUT_S), repository)
        client.set(f"{path}/config", b"v1")
        client.create(f"{path}/credentials", b"old", acl=owner_only)
        client.set(f"{path}/credentials", b"rotated")
        client.set_acls(
            f"{path}/credentials", [*owner_only, make_digest_acl("ops", "x", read=True)]
        )
        for number in range(3):
            client.create(f"{path}/orders/order-", b"%d" % number, sequence=True, makepath=True)
        contents = read_subtree(client, path)
    with owner_client(ensemble.hosts(2)) as client:
        client.sync(path)
        client.delete(path, recursive=True)
        session, _ = client.client_id
    return DeletedSubtree(path, f"{session:#x}", USER, contents, backup.zxid)


@contextmanager
def owner_client(hosts: str) -> Iterator[KazooClient]:
    """Connect a client that may access all znodes of the staged subtree."""
    with kazoo_client(hosts, auth_data=[("digest", f"{USER}:{PASSWORD}")]) as client:
        yield client


def without_pzxids(subtree: Subtree) -> Subtree:
    """Clear the one field that a restore must change, so that child watches fire."""
    return {path: (*znode[:2], znode[2]._replace(pzxid=0)) for path, znode in subtree.items()}


def read_subtree(client: KazooClient, root: str) -> Subtree:
    """Read a subtree, including all writes that were committed before the call."""
    client.sync(root)
    found: Subtree = {}
    pending = [root]
    while pending:
        path = pending.pop()
        data, stat = client.get(path)
        found[path] = (data, client.get_acls(path)[0], stat)
        pending += [f"{path}/{name}" for name in client.get_children(path)]
    return found
