"""Reads the znodes of a subtree from a server, with their ACLs and kinds."""

from collections.abc import Iterable, Iterator
from functools import lru_cache
from typing import Final

from raftkeeper.as_text.model import CONTAINER, TTL, Acl, Kind, Live, Znode
from raftkeeper.client.description import ServerDescription
from raftkeeper.client.errors import ZnodeError
from raftkeeper.client.znodes.subtree import Sender, Value
from raftkeeper.process.progress import Progress
from raftkeeper.protocol import wire
from raftkeeper.protocol.paths import is_within
from raftkeeper.protocol.system_paths import KEEPER, ZOOKEEPER, is_reserved
from raftkeeper.transfer.reading import COUNTER_BYTES

READING: Final = "Reading znodes"

_PERSISTENT: Final = Kind()


def belongs_to_server(sender: Sender, path: str) -> bool:
    """Return whether the server manages a znode itself, so that no file has it."""
    path = sender.server_path(path)
    return path.startswith((ZOOKEEPER, KEEPER)) and (
        is_within(path, ZOOKEEPER) or is_reserved(path)
    )


def read_live(
    sender: Sender,
    batches: Iterable[list[Value]],
    progress: Progress,
    server: ServerDescription,
) -> Iterator[Live]:
    """Add the ACL and the kind to the values that a walk has read. The server's own are left out.

    So is a znode that has been deleted since the walk saw it, with its descendants: its value must not get the ACL of
    another znode at that path.

    Raises:
        ZnodeError: An ACL cannot be read.
    """
    operation = wire.GET_ACL_AND_TYPE if server.is_raftkeeper else wire.GET_ACL
    acl_start = COUNTER_BYTES if server.is_raftkeeper else 0
    done, gone = 0, ""
    for values in batches:
        batch = [one for one in values if not belongs_to_server(sender, one[0])]
        requests = [wire.path_request(operation, sender.server_path(one[0])) for one in batch]
        replies = sender.send_idempotent(requests)
        for (path, data, stat), (error, body) in zip(batch, replies, strict=True):
            if gone and is_within(path, gone):
                continue
            if error not in {wire.OK, wire.NO_NODE}:
                raise ZnodeError(error, path)
            if error or (head := wire.parse_stat(body)).czxid != stat.czxid:
                gone = path
                continue
            acl = _decode_acl(wire.parse_acl(body[acl_start:]))
            yield Live(path, Znode(data, acl, _kind_of(head)), stat, head.aversion)
        done += len(batch)
        progress(READING, done, 0)


@lru_cache(maxsize=1024)
def _decode_acl(encoded: bytes) -> Acl:
    return tuple(wire.decode_acl(encoded, "replace"))


def _kind_of(stat: wire.Stat) -> Kind:
    if not stat.owner or stat.is_ephemeral:
        return _PERSISTENT
    return Kind(TTL, stat.ttl_ms) if stat.ttl_ms else Kind(CONTAINER)
