"""Decides under which ACL a value may be written, and refuses the writes that would expose one.

Invariants:

1.  While a value is overwritten, its ACL admits only those whom both the live ACL and the file's admit. So the new
    value is never exposed to a former reader or writer, and the old value never to a new one.
2.  A znode that only inherits its ACL from the file is created no more open than its parent is at that moment. The
    parent may have been restricted since the file was written. The root of the tree is exempt, because it says nothing
    about its subtrees.

Whatever a masked hash leaves in doubt is refused.
"""

from collections.abc import Iterable
from functools import lru_cache
from typing import Final

from raftkeeper.as_text.comparison import Parent
from raftkeeper.as_text.identities import Identities
from raftkeeper.as_text.model import Acl, Live
from raftkeeper.as_text.reading import Document
from raftkeeper.client.errors import ClientError
from raftkeeper.protocol import wire
from raftkeeper.protocol.acls import (
    ADMIN,
    ANYONE,
    READ,
    WRITE,
    format_masked_acl,
    intersect,
    is_as_strict,
    is_masked,
    mask,
    mask_as_in,
    permissions_by_identity,
)
from raftkeeper.protocol.failures import Failure
from raftkeeper.protocol.paths import parent_of

_MASKED_HINT: Final = "pass an identity that has the admin permission, which sees the hashes"


def list_safe_acls(live: Acl, wanted: Acl) -> list[Acl]:
    """Return the ACLs under which a value may be overwritten. Those that take fewer changes come first."""
    safe = [wanted] if _protects_as_well(wanted, live) else []
    safe += [live] if _protects_as_well(live, wanted) else []
    return [*safe, intersect(live, _with_owners(wanted))]


@lru_cache(maxsize=1024)
def is_no_more_open(acl: Acl, other: Acl) -> bool:
    return is_as_strict(wire.encode_acl(acl), wire.encode_acl(other))


def check_overwrites(values: Iterable[Live], document: Document, identities: Identities) -> None:
    """Raise ClientError unless these znodes can take the file's values under the ACLs that they have."""
    pairs: dict[tuple[Acl, Acl], str] = {}
    for one in values:
        pairs.setdefault((one.znode.acl, document.znodes[one.path].acl), one.path)
    for (live, wanted), path in pairs.items():
        # An export that was made without the admin permission names a user with whichever password.
        known = mask_as_in(identities.unmask_own(live, WRITE, wanted), wanted)
        if _protects_as_well(known, wanted):
            continue
        if any(map(is_masked, live)) and _protects_as_well(live, _masked(wanted)):
            raise ClientError(
                f"the server masks the password hashes in the ACL of {path}, so a password that the file excludes "
                "might read or write the new value",
                f"{_MASKED_HINT}. To accept any password of a user, write digest:USER:x in the file, as `export` does",
                Failure.NO_AUTH,
            )
        admitted = (
            "a password" if _protects_as_well(_masked(live), _masked(wanted)) else "identities"
        )
        raise ClientError(
            f"the new value of {path} would be exposed: its ACL is {format_masked_acl(live)}, which admits {admitted} "
            f"that the file's {format_masked_acl(wanted)} does not",
            "pass --acls to change the ACL first, or put the live ACL in the file",
            Failure.WOULD_EXPOSE,
        )


def check_creates(
    heirs: Iterable[str], parents: dict[str, Parent], document: Document, identities: Identities
) -> None:
    """Raise ClientError if one of these new znodes would be more open than its live parent, whose ACL stays."""
    pairs: dict[tuple[Acl | None, Acl], str] = {}
    # Siblings inherit the same ACL.
    for parent, path in {parent_of(path): path for path in heirs}.items():
        pairs.setdefault((parents[parent].acl, document.znodes[path].acl), path)
    for (live, wanted), path in pairs.items():
        parent, remedy = parent_of(path), f"give {path} an `acl` of its own in the file"
        if live is None:
            raise ClientError(
                f"{path} might be more open than {parent}, whose ACL your identities may not read",
                remedy,
                Failure.NO_AUTH,
            )
        known = identities.unmask_own(live, wire.PERMISSIONS["create"], wanted)
        if is_no_more_open(wanted, known):
            continue
        if any(map(is_masked, live)) and is_no_more_open(_masked(wanted), live):
            raise ClientError(
                f"{path} might be more open than {parent}, in whose ACL the server masks the password hashes",
                f"{remedy}, or {_MASKED_HINT}",
                Failure.NO_AUTH,
            )
        if parent in document.znodes:
            remedy = f"put the live ACL of {parent} in the file, or {remedy}"
        raise ClientError(
            f"{path} would be more open than its parent: it would get the ACL {format_masked_acl(wanted)}, "
            f"but {parent} has {format_masked_acl(live)}",
            remedy,
            Failure.WOULD_EXPOSE,
        )


def _protects_as_well(acl: Acl, other: Acl) -> bool:
    """Return whether everyone who can get at a value under `acl` can under `other` too."""
    encoded = wire.encode_acl(acl), wire.encode_acl(_with_owners(other))
    return is_as_strict(*encoded, among=READ | WRITE | ADMIN)


def _with_owners(acl: Acl) -> Acl:
    """Give the admin permission to those who can read and write, because it adds nothing to their access to a value."""
    granted = permissions_by_identity(acl)
    owners = [
        identity
        for identity, own in granted.items()
        if (own | granted.get(ANYONE, 0)) & (READ | WRITE) == READ | WRITE
    ]
    return (*acl, *(wire.AclEntry(ADMIN, *identity) for identity in owners))


def _masked(acl: Acl) -> Acl:
    return tuple(map(mask, acl))
