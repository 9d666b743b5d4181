"""Parses the text form of ACLs, `scheme:id:permissions`, and compares ACLs."""

import base64
import hashlib
from collections.abc import Iterable

from raftkeeper.protocol.subjects import normalize_subject
from raftkeeper.protocol.wire import (
    PERMISSIONS,
    AclEntry,
    decode_acl,
    format_permissions,
    parse_permissions,
)

type Identity = tuple[str, str]
"""A scheme and an ID."""

ANYONE = ("world", "anyone")
READ, WRITE, ADMIN = PERMISSIONS["read"], PERMISSIONS["write"], PERMISSIONS["admin"]
ALL_PERMISSIONS = sum(PERMISSIONS.values())
NO_DIGEST = "none"
"""The `auth.digest_algorithm` that disables the scheme."""
_MASKED = ":x"
_SHA1_BITS = 160
_ALGORITHMS = (
    "MD5",
    "SHA1",
    *(f"{family}-{bits}" for family in ("SHA", "SHA3") for bits in (224, 256, 384, 512)),
)
_DIGEST_BYTES = frozenset({16, 20, 28, 32, 64})
"""The sizes of the hashes that ZooKeeper can use. That of SHA-384 is left out, because a long password can have it."""


def format_acl_entry(entry: AclEntry) -> str:
    return f"{entry.scheme}:{entry.identity}:{format_permissions(entry.permissions)}"


def format_masked_acl(acl: Iterable[AclEntry]) -> str:
    """Format an ACL for a message, without its password hashes."""
    return " ".join(format_acl_entry(mask(entry)) for entry in acl)


def split_acl_entry(text: str) -> AclEntry:
    """Parse one entry, whose ID may contain colons. Raise ValueError if it is malformed."""
    scheme, _, rest = text.partition(":")
    identity, colon, letters = rest.rpartition(":")
    permissions = parse_permissions(letters)
    if not scheme or not colon or permissions is None:
        raise ValueError(
            f"invalid ACL entry {text!r}; expected scheme:id:permissions, such as world:anyone:cdrwa"
        )
    return AclEntry(permissions, scheme, identity)


def parse_acl_entry(
    text: str, algorithm: str | None = None, *, allows_auth: bool = True
) -> AclEntry:
    """Parse an entry that is to be written. Raise ValueError if it is malformed, or can match nobody.

    `algorithm` is the server's `auth.digest_algorithm`, or None if it is unknown, because ZooKeeper does not tell it.
    Without `allows_auth`, no message recommends that scheme.
    """
    alternative = ", or use auth::cdrwa for your own identities" if allows_auth else ""
    _, scheme, identity = entry = split_acl_entry(text)
    if is_masked(entry):
        raise ValueError(f"the password hash in {text!r} is masked; enter the hash{alternative}")
    if scheme == "digest":
        _check_digest(identity, algorithm, alternative)
    if scheme in {"sasl", "x509", "ip"} and not identity.strip():
        raise ValueError(f"the ACL entry {text!r} would match nobody, because its ID is empty")
    # The entry may have been read from a znode. Rewriting it would grant access that the original did not.
    if scheme == "x509" and (subject := normalize_subject(identity)) != identity:
        raise ValueError(
            f"the ACL entry {text!r} would match nobody, because subjects are compared as text; "
            f"write {format_acl_entry(entry._replace(identity=subject))}"
        )
    return entry


def digest_id(credential: str, algorithm: str) -> str:
    """Return the `digest` ID that a server derives from `USER:PASSWORD`."""
    hashed = hashlib.new(_openssl_name(algorithm), credential.encode(errors="replace")).digest()
    return f"{credential.partition(':')[0]}:{base64.b64encode(hashed).decode()}"


def derive_digest_ids(credential: str, algorithm: str | None) -> set[str]:
    """Return the `digest` IDs that a server may derive from `USER:PASSWORD`. `algorithm` is None if it is unknown."""
    if algorithm == NO_DIGEST:
        return set()
    return {digest_id(credential, one) for one in ([algorithm] if algorithm else _ALGORITHMS)}


def is_digest_of(identity: str, algorithm: str) -> bool:
    """Return whether a `digest` ID has the form `user:hash`, with a hash of the algorithm's length."""
    return not identity.startswith(":") and _decoded_bytes(identity) == hash_bytes(algorithm)


def hash_bytes(algorithm: str) -> int:
    """Return the size of a hash. Except for SHA1, an algorithm's name ends with its size in bits."""
    return (_SHA1_BITS if algorithm == "SHA1" else int(algorithm[-3:])) // 8


def mask(entry: AclEntry) -> AclEntry:
    """Return an entry as a client without the admin permission sees it: a digest ID is `user:x`."""
    if entry.scheme != "digest":
        return entry
    return entry._replace(identity=entry.identity.partition(":")[0] + _MASKED)


def mask_as_in(acl: Iterable[AclEntry], other: Iterable[AclEntry]) -> tuple[AclEntry, ...]:
    """Mask the hashes of those users whose hashes are masked in `other`."""
    users = {entry[1:] for entry in other if is_masked(entry)}
    return tuple(mask(entry) if mask(entry)[1:] in users else entry for entry in acl)


def is_masked(entry: AclEntry) -> bool:
    """Return whether an entry's password hash is masked, so that no password would match it."""
    return entry.scheme == "digest" and entry.identity.endswith(_MASKED)


def lets_anyone_read(acl: Iterable[AclEntry]) -> bool:
    return any(entry[1:] == ANYONE and entry.permissions & PERMISSIONS["read"] for entry in acl)


def _check_digest(identity: str, algorithm: str | None, alternative: str) -> None:
    """Raise ValueError if no password matches a `digest` ID. The message omits the ID, which may have a password."""
    if algorithm == NO_DIGEST:
        raise ValueError(
            "a digest entry would match nobody, because the server's auth.digest_algorithm is none"
        )
    size = _decoded_bytes(identity)
    if size in ({hash_bytes(algorithm)} if algorithm else _DIGEST_BYTES):
        return
    cause = "its ID is not USER:HASH"
    if algorithm and size in _DIGEST_BYTES:
        cause = f"its hash has {size} bytes, but the server uses {algorithm}, which gives {hash_bytes(algorithm)}"
    raise ValueError(
        f"a digest entry would match nobody, because {cause}. Get the hash with `printf USER:PASSWORD | "
        f"openssl {_openssl_name(algorithm or 'SHA1')} -binary | openssl base64 -A`{alternative}"
    )


def _decoded_bytes(identity: str) -> int:
    """Return the size of the hash in a `digest` ID, or 0 if it is not base64."""
    try:
        return len(base64.b64decode(identity.partition(":")[2], validate=True))
    except ValueError:
        return 0


def _openssl_name(algorithm: str) -> str:
    return algorithm.lower().replace("sha-", "sha")


def is_as_private(acl: bytes, other: bytes) -> bool:
    """Return whether everyone who can read under an encoded ACL can read under `other` too.

    The admin permission counts as reading, because it can grant that.
    """
    if acl == other:
        return True
    mine, theirs = _holders(acl, "read"), _holders(other, "read")
    return ANYONE in theirs or mine <= theirs


def is_as_strict(acl: bytes, other: bytes, among: int = ALL_PERMISSIONS) -> bool:
    """Return whether an encoded ACL grants nobody one of these permissions that `other` does not grant them."""
    if acl == other:
        return True
    for bit in PERMISSIONS.values():
        mine, theirs = _granted(acl, bit & among), _granted(other, bit & among)
        if not (ANYONE in theirs or mine <= theirs):
            return False
    return True


def permissions_by_identity(acl: Iterable[AclEntry]) -> dict[Identity, int]:
    """Return the permissions of all entries that name each identity."""
    granted: dict[Identity, int] = {}
    for permissions, scheme, identity in acl:
        granted[scheme, identity] = granted.get((scheme, identity), 0) | permissions
    return granted


def intersect(acl: Iterable[AclEntry], other: Iterable[AclEntry]) -> tuple[AclEntry, ...]:
    """Return an ACL that grants only what both grant to the same identity, or to anyone."""
    mine, theirs = permissions_by_identity(acl), permissions_by_identity(other)

    def held(granted: dict[Identity, int], identity: Identity) -> int:
        return granted.get(identity, 0) | granted.get(ANYONE, 0)

    shared = (AclEntry(held(mine, one) & held(theirs, one), *one) for one in mine | theirs)
    # The server accepts no ACL without an entry.
    return tuple(entry for entry in shared if entry.permissions) or (AclEntry(0, *ANYONE),)


def gained_access_to_children(acl: bytes, former: bytes) -> set[tuple[str, str]]:
    """Return the schemes and IDs that can list or delete children under an encoded ACL, but not under `former`.

    The admin permission counts as both, because it can grant them.
    """
    gained: set[tuple[str, str]] = set()
    if acl == former:
        return gained
    for permission in ("read", "delete"):
        now, before = _holders(acl, permission), _holders(former, permission)
        if ANYONE not in before:
            gained |= now - before
    return gained


def _holders(acl: bytes, permission: str) -> set[tuple[str, str]]:
    return _granted(acl, PERMISSIONS[permission] | PERMISSIONS["admin"])


def _granted(acl: bytes, mask: int) -> set[tuple[str, str]]:
    return {entry[1:] for entry in decode_acl(acl, "surrogateescape") if entry.permissions & mask}
