"""Models of znodes, their children and the size of subtrees. Zxids and session IDs are hexadecimal strings."""

from dataclasses import dataclass
from typing import Annotated, Literal

from annotated_types import Interval

from raftkeeper.protocol.admin_models.fields import Limit, Text, TimeoutMs, ZnodePath

ZnodeKind = Literal["persistent", "ephemeral", "container", "ttl"]

HIDDEN = "<hidden>"
"""Replaces the part of a path that lies below a znode that the caller may not read."""


@dataclass(frozen=True, kw_only=True)
class ZnodeQuery:
    """A znode to describe."""

    path: ZnodePath
    limit: Limit = 100
    """Maximum number of watches to list."""


@dataclass(frozen=True, kw_only=True)
class ChildrenQuery:
    """A page of a znode's children."""

    path: ZnodePath
    cursor: str | None = None
    """The `cursor` from the previous response, to get the next page."""
    contains: Annotated[str, Text("[^/]*", "a part of a name, without slashes")] = ""
    """Return only children whose name contains this text."""
    limit: Limit = 100


@dataclass(frozen=True, kw_only=True)
class UsageQuery:
    """A subtree to measure."""

    path: ZnodePath = "/"
    depth: Annotated[int, Interval(ge=1, le=64)] = 3
    """List subtrees down to this many levels below `path`."""
    limit: Limit = 20
    """Maximum number of entries in each of the two lists: subtrees and child lists."""
    timeout_ms: TimeoutMs = 30_000
    """How long to wait for a scan that makes no progress, in milliseconds."""


@dataclass(frozen=True, kw_only=True)
class Stat:
    """ZooKeeper's metadata of a znode. Times are in Unix milliseconds."""

    czxid: str
    mzxid: str
    pzxid: str
    ctime: int
    mtime: int
    version: int
    cversion: int
    aversion: int
    ephemeral_owner: str | None
    """The owning session, or null unless the znode is ephemeral."""
    data_length: int
    num_children: int


@dataclass(frozen=True, kw_only=True)
class AclEntry:
    """The permissions of one identity."""

    scheme: str
    id: str
    permissions: str
    """The granted permissions, as a subset of `cdrwa`: create, delete, read, write and admin."""


@dataclass(frozen=True, kw_only=True)
class Watch:
    """The watches of one session on one path."""

    session: str
    address: str
    path: str
    """The watched path. For a recursive watch, this can be an ancestor of the requested path."""
    kinds: tuple[Literal["data", "children", "persistent", "recursive"], ...]


@dataclass(frozen=True, kw_only=True)
class Znode:
    """A znode's metadata, and the watches that this member's clients have on it. Data is never included."""

    path: str
    kind: ZnodeKind
    ttl_ms: int | None
    stat: Stat
    acl: tuple[AclEntry, ...]
    watches: tuple[Watch, ...]
    watch_count: int


@dataclass(frozen=True, kw_only=True)
class Child:
    """A child of a znode."""

    name: str
    kind: ZnodeKind
    stat: Stat | None
    """The child's Stat. Null if the caller may not read the child."""


@dataclass(frozen=True, kw_only=True)
class Children:
    """A page of children in creation order. More pages can follow a short or empty page."""

    path: str
    children: tuple[Child, ...]
    total: int
    """The number of children, regardless of the filter."""
    cursor: str | None
    """The `cursor` parameter for the next page. Null on the last page."""


@dataclass(frozen=True, kw_only=True)
class SubtreeUsage:
    """The size of a znode and all its descendants."""

    path: str
    znodes: int
    data_bytes: int
    total_bytes: int
    """The bytes that count toward the state size limit: names, data and a fixed overhead per znode."""


@dataclass(frozen=True, kw_only=True)
class ChildListUsage:
    """The size of a znode's list of children."""

    path: str
    children: int
    response_bytes: int
    """The size of a getChildren2 response. By default, Java clients reject more than 1,048,575 bytes."""


@dataclass(frozen=True, kw_only=True)
class Usage:
    """The largest subtrees and child lists, largest first."""

    total: SubtreeUsage
    subtrees: tuple[SubtreeUsage, ...]
    child_lists: tuple[ChildListUsage, ...]
