"""RaftKeeper's own formats for Stats, ACLs and errors, and the ACL syntax that all front ends accept."""

import re
from typing import Final

from raftkeeper.cli.output import format_time
from raftkeeper.client.errors import InvalidArgument, ZnodeError
from raftkeeper.client.znodes.session import State
from raftkeeper.protocol import wire
from raftkeeper.protocol.acls import parse_acl_entry
from raftkeeper.protocol.wire import AclEntry

ERROR_MESSAGES: Final = {
    wire.NO_NODE: "znode does not exist",
    wire.NODE_EXISTS: "znode already exists",
    wire.NOT_EMPTY: "znode has children; use --recursive to delete them too",
    wire.BAD_VERSION: "znode version does not match --version",
    wire.NO_AUTH: f"{wire.ERRORS[wire.NO_AUTH]}; check the identity of --certificate or --auth",
    wire.SYSTEM_ERROR: "the server rejected the request (SYSTEMERROR); its memory or disk may be "
    "full. Check `raftkeeper status`",
    wire.NOT_READ_ONLY: "the server has no quorum and serves only reads",
    wire.INVALID_ACL: f"{wire.ERRORS[wire.INVALID_ACL]}. The auth scheme requires --certificate or --auth",
    -124: "the server requires authentication; pass --certificate or --auth",
}

_ATTRIBUTE: Final = re.compile(r" *[A-Za-z0-9.]+ *=")
"""The start of a subject's next attribute. The next entry has a colon in the place of the equals sign."""
_ESCAPED: Final = re.compile(r"(?<!\\)(\\\\)*\\\Z")
"""A backslash that escapes the comma after the text."""

STATE_MESSAGES: Final = {
    State.DISCONNECTED: "Connection lost; reconnecting.",
    State.RECONNECTED: "Reconnected.",
    State.EXPIRED: "The session expired, so its ephemeral znodes and watches are gone.",
}


def describe_error(error: ZnodeError) -> str:
    message = ERROR_MESSAGES.get(error.error)
    return f"{error.path}: {message}" if message else str(error)


def describe_stat(stat: wire.Stat) -> dict[str, object]:
    """Return the fields of a Stat, for a table or JSON."""
    return {
        "data_bytes": stat.data_length,
        "children": stat.children,
        "version": stat.version,
        "children_version": stat.cversion,
        "acl_version": stat.aversion,
        "created": format_time(stat.ctime),
        "modified": format_time(stat.mtime),
        "czxid": wire.format_hex(stat.czxid),
        "mzxid": wire.format_hex(stat.mzxid),
        "pzxid": wire.format_hex(stat.pzxid),
        "owner": f"session {wire.format_hex(stat.owner)}" if stat.is_ephemeral else "none",
    }


def describe_acl_entry(entry: AclEntry) -> str:
    """Format an ACL entry with the permissions spelled out."""
    names = [name for name, bit in wire.PERMISSIONS.items() if entry.permissions & bit]
    granted = "all" if len(names) == len(wire.PERMISSIONS) else ",".join(names)
    return f"{entry.scheme}:{entry.identity} {granted}"


def parse_acl(text: str, algorithm: str | None = None) -> list[AclEntry]:
    """Parse comma-separated `scheme:id:permissions` entries. Raise ClientError if one is malformed."""
    try:
        return [parse_acl_entry(item, algorithm) for item in _split_entries(text)]
    except ValueError as error:
        raise InvalidArgument(str(error)) from None


def _split_entries(text: str) -> list[str]:
    """Split an ACL at its commas, except those that are in the subject of an `x509` entry."""
    entries: list[str] = []
    for part in text.split(","):
        last = entries[-1] if entries else ""
        if last.startswith("x509:") and (_ESCAPED.search(last) or _ATTRIBUTE.match(part)):
            entries[-1] += f",{part}"
        else:
            entries.append(part)
    return entries
