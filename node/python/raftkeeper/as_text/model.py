"""A znode as a file describes it, and as the server has it."""

from typing import Final, NamedTuple

from raftkeeper.protocol import wire

PERSISTENT: Final = "persistent"
CONTAINER: Final = "container"
TTL: Final = "ttl"

type Acl = tuple[wire.AclEntry, ...]


class Kind(NamedTuple):
    """When the server deletes a znode by itself. It is fixed when the znode is created."""

    name: str = PERSISTENT
    ttl_ms: int = 0

    def __str__(self) -> str:
        return f"a TTL of {self.ttl_ms:,} ms" if self.name == TTL else self.name


class Znode(NamedTuple):
    """All that a file says about a znode."""

    data: bytes | None
    acl: Acl
    kind: Kind = Kind()


class Live(NamedTuple):
    """A znode on the server, which may be ephemeral."""

    path: str
    znode: Znode
    stat: wire.Stat
    """The Stat that came with the data."""
    acl_version: int


class Unlisted(NamedTuple):
    """A znode on the server that a file does not have. Its value and its ACL are never read."""

    path: str
    stat: wire.Stat | None
    """None if the session may not read it."""
