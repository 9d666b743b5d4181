"""Conversion of ACLs between the wire format and the editor's `scheme:id:permissions` lines."""

from collections.abc import Sequence
from typing import Final

from raftkeeper.console.formats import sentence
from raftkeeper.protocol.acls import format_acl_entry, is_masked, mask, parse_acl_entry
from raftkeeper.protocol.wire import AclEntry

SCHEMES: Final = ("world", "auth", "digest", "sasl", "x509", "ip")
"""Those that a member accepts. The command line also works with ZooKeeper, whose plugins can add others."""


def format_acl(entries: Sequence[AclEntry]) -> str | None:
    """Format an ACL as one line per entry, or return None if an entry contains unprintable characters."""
    lines = list(map(format_acl_entry, entries))
    return "\n".join(lines) if all(map(str.isprintable, lines)) else None


def parse_acl(text: str, algorithm: str | None = None) -> list[AclEntry]:
    """Parse the `scheme:id:permissions` lines of the ACL editor, for a member with this digest algorithm.

    Raises:
        ValueError: A line is invalid, or there are no lines.
    """
    lines = filter(None, map(str.strip, text.splitlines()))
    try:
        entries = [parse_acl_entry(line, algorithm) for line in lines]
    except ValueError as error:
        raise ValueError(sentence(str(error))) from None
    if not entries:
        raise ValueError("The ACL needs at least one entry.")
    return entries


def check_schemes(entries: Sequence[AclEntry]) -> None:
    """Raise ValueError for an entry whose scheme a member would reject without naming it."""
    for entry in entries:
        if entry.scheme not in SCHEMES:
            raise ValueError(
                f"The entry {format_acl_entry(entry)} has an unknown scheme. Use one of {', '.join(SCHEMES)}."
            )


def unmask_own(acl: Sequence[AclEntry], identities: Sequence[tuple[str, str]]) -> list[AclEntry]:
    """Return the entries that can be written. A masked one gets the user's hash for that name, or is left out."""
    writable = []
    for entry in acl:
        own = (AclEntry(entry.permissions, *identity) for identity in identities)
        writable += [one for one in own if mask(one) == entry][:1] if is_masked(entry) else [entry]
    return writable


def expand_auth(acl: Sequence[AclEntry], identities: Sequence[tuple[str, str]]) -> list[AclEntry]:
    """Replace each `auth` entry with one for each scheme and ID, as the member would, so that the user can see them.

    Raises:
        ValueError: There is an `auth` entry, but no identity.
    """
    expanded: list[AclEntry] = []
    for entry in acl:
        if entry.scheme != "auth":
            expanded.append(entry)
        elif identities:
            expanded += [AclEntry(entry.permissions, *identity) for identity in identities]
        else:
            raise ValueError(
                "`auth` stands for your identities, and you have none. Add an identity with the key button in the menu."
            )
    return expanded
