"""Creates and deletes the benchmark's own znodes. Paths are relative to the chroot."""

import secrets
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from typing import Final

from raftkeeper.bench.connections import open_client
from raftkeeper.bench.errors import BenchError, explain
from raftkeeper.bench.options import Servers
from raftkeeper.client.errors import ClientError, ZnodeError
from raftkeeper.client.outcome import Outcome
from raftkeeper.client.znodes.client import Client
from raftkeeper.client.znodes.subtree import BATCH, list_subtree
from raftkeeper.client.znodes.subtree_writes import delete_all
from raftkeeper.protocol import wire
from raftkeeper.protocol.paths import child_path, describe_missing_parent, parent_of

DELETE_ATTEMPTS: Final = 3
"""Maximum attempts to delete a subtree.

An attempt can fail if a write from a lost connection is applied after the subtree was listed.
"""


def unique_path(parent: str, prefix: str) -> str:
    return child_path(parent, f"{prefix}-{secrets.token_hex(6)}")


@contextmanager
def temporary_subtree(servers: Servers, root: str, *, keep: bool = False) -> Iterator[str]:
    """Create a znode with a unique name below `root`, yield its path, and then delete its subtree.

    `root` and its ancestors are created if they are missing. Any znodes created this way are also deleted on exit,
    unless another client has added children to them.

    Raises:
        ClientError: The znode could not be created, or the subtree could not be deleted.
    """
    path = unique_path(root, "run")
    new_parents: list[str] = []
    may_exist = False
    try:
        with open_client(servers) as client:
            _create_missing(client, root, new_parents)
            # Set `may_exist` before sending the request. If the response is lost, the znode may still have been
            # created and must be cleaned up.
            may_exist = True
            try:
                client.create(path, b"")
            except ZnodeError as error:
                may_exist = False
                raise _creation_failed(client.server_path(path), error.error) from error
        yield path
    finally:
        if (may_exist or new_parents) and not keep:
            delete_subtree(servers, path, new_parents[::-1])


def create_znodes(client: Client, server_paths: Sequence[str]) -> None:
    """Create an empty znode at each path in order, skipping existing znodes. The paths include the chroot."""
    for first in range(0, len(server_paths), BATCH):
        paths = server_paths[first : first + BATCH]
        requests = [wire.request(wire.CREATE, wire.create_body(path, b"")) for path in paths]
        for path, response in zip(paths, client.send_idempotent(requests), strict=True):
            if response.error not in {wire.OK, wire.NODE_EXISTS}:
                raise _creation_failed(path, response.error)


def delete_subtree(servers: Servers, path: str, parents: Sequence[str] = ()) -> None:
    """Delete the subtree at `path`, then delete any znodes in `parents` that have no children.

    Raises:
        BenchError: The deletion failed or was interrupted. The message names what is left.
    """
    try:
        with open_client(servers) as client:
            for _ in range(DELETE_ATTEMPTS - 1):
                with suppress(ZnodeError):
                    delete_all(client, list_subtree(client, path), Outcome())
                    break
            else:
                if client.exists(path):
                    delete_all(client, list_subtree(client, path), Outcome())
            for parent in parents:
                with suppress(ZnodeError):
                    client.delete(parent)
    except (ClientError, KeyboardInterrupt) as error:
        raise BenchError(
            f"cleanup failed, so {path} is left on the servers: {str(error) or 'interrupted'}",
            f"delete it with `raftkeeper delete --recursive {path}`",
        ) from error


def _create_missing(client: Client, path: str, created: list[str]) -> None:
    """Create `path` and its ancestors unless they exist, and append each new znode to `created`."""
    if path == "/" or client.exists(path):
        return
    _create_missing(client, parent_of(path), created)
    try:
        created.append(client.create(path, b""))
    except ZnodeError as error:
        if error.error != wire.NODE_EXISTS:
            raise _creation_failed(client.server_path(path), error.error) from error


def _creation_failed(path: str, error: int) -> BenchError:
    reason = describe_missing_parent(path) if error == wire.NO_NODE else explain(error)
    hint = "authenticate with --auth, or choose another --root" if error == wire.NO_AUTH else ""
    return BenchError(f"cannot create {path}: {reason}", hint)
