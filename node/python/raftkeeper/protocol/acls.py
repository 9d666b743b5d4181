"""Parses the text form of ACLs, `scheme:id:permissions`, and compares ACLs."""

from raftkeeper.protocol.wire import PERMISSIONS, AclEntry, decode_acl, parse_permissions


def parse_acl_entry(text: str) -> AclEntry:
    """Parse one entry, whose ID may contain colons. Raise ValueError if it is malformed or masked."""
    scheme, _, rest = text.partition(":")
    identity, colon, letters = rest.rpartition(":")
    permissions = parse_permissions(letters)
    if not scheme or not colon or permissions is None:
        raise ValueError(
            f"invalid ACL entry {text!r}; expected scheme:id:permissions, such as world:anyone:cdrwa"
        )
    # A caller without the admin permission sees a digest ID as "user:x", with the password hash masked. Reject
    # an ID in that form, because no password would ever match it.
    if scheme == "digest" and identity.endswith(":x"):
        raise ValueError(
            f"the password hash in {text!r} is masked; enter the hash, or use auth::cdrwa for your own identities"
        )
    return AclEntry(permissions, scheme, identity)


def is_as_private(acl: bytes, other: bytes) -> bool:
    """Return whether everyone who can read under an encoded ACL can read under `other` too.

    The admin permission counts as reading, because it can grant that.
    """
    if acl == other:
        return True
    mask = PERMISSIONS["read"] | PERMISSIONS["admin"]
    mine, theirs = (
        {entry[1:] for entry in decode_acl(one, "surrogateescape") if entry.permissions & mask}
        for one in (acl, other)
    )
    return ("world", "anyone") in theirs or mine <= theirs
