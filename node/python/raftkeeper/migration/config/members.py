"""The ensemble of a foreign configuration: which members there are, and which of them this node is."""

import socket
from collections.abc import Sequence
from typing import NamedTuple

from raftkeeper.migration.config.translation import Translation
from raftkeeper.server.settings.config import is_loopback

SECRET_FILE = "/etc/raftkeeper/secret"  # noqa: S105  a path
TOKEN_FILE = "/etc/raftkeeper/token"  # noqa: S105  a path
ID_MAX = 255

ALL_ADDRESSES = frozenset({"::", "0.0.0.0"})
"""Where to listen for everybody: of both versions of IP, or of version 4."""


class Member(NamedTuple):
    """One of the foreign list."""

    number: int
    host: str
    """Without the brackets of an IPv6 address."""
    port: int
    votes: bool = True

    @property
    def address(self) -> str:
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"


def put_members(
    translation: Translation,
    members: Sequence[Member],
    own_number: int | None,
    origin: str,
    *,
    authenticates: bool = False,
) -> None:
    """Write [ensemble] and [peer], unless the server was standalone.

    With `authenticates`, the old members authenticated each other, so the new ones do so even on loopback.
    """
    if len(members) < 2:
        return
    numbers = _new_numbers(translation, members)
    members = [_named(translation, member) for member in members]
    own = next((member for member in members if member.number == own_number), None)
    if own is None:
        own = members[0]
        translation.tasks.append(
            f"ensemble.member and peer.port are those of {own.address}: say which member this node is"
        )
    _put_peer(translation, members, own, origin, authenticates=authenticates)
    if not own.votes:
        translation.put("peer.address", own.address, origin)
        translation.put("ensemble.join", True, f"{origin}: this member has no vote")
        translation.tasks.append(
            f"this member had no vote: add it with `raftkeeper member add`, as {own.address}"
        )
        return
    voters = [member for member in members if member.votes]
    listed = [f"{numbers[member.number]}={member.address}" for member in voters]
    translation.put("ensemble.members", listed, origin)
    translation.put("ensemble.member", numbers[own.number], "this node")
    said = "the data come by `raftkeeper data convert`; with true, empty folders become an ensemble without them"
    translation.put("ensemble.bootstrap", False, said)
    for member in members:
        if not member.votes:
            said = "has no vote: start it with its own file, and add it when the others serve"
            translation.changes.append(f"{member.address} {said}")


def everywhere(members: Sequence[Member]) -> str:
    """Where to listen for all who reach a node: over version 6 of IP, too, if that is how members are named."""
    return "::" if any(":" in member.host for member in members) else "0.0.0.0"


def _named(translation: Translation, member: Member) -> Member:
    """The other members would look for `0.0.0.0` on their own machines."""
    if member.host not in ALL_ADDRESSES:
        return member
    name = socket.gethostname()
    translation.tasks.append(
        f"the address of member {member.number} was {member.host}, where others cannot reach it; ensemble.members has "
        f"the name of this machine, {name}: see that the list is the same on all members"
    )
    return member._replace(host=name)


def _put_peer(
    translation: Translation,
    members: Sequence[Member],
    own: Member,
    origin: str,
    *,
    authenticates: bool,
) -> None:
    is_local = all(is_loopback(member.host) for member in members)
    listen = "127.0.0.1" if is_local else everywhere(members)
    translation.put("peer.listen", listen, origin)
    translation.put("peer.port", own.port, origin)
    translation.put(
        "admin.token_file", TOKEN_FILE, "enables the admin port, used by `raftkeeper member`"
    )
    files = [TOKEN_FILE]
    if (authenticates or not is_local) and not translation.get("peer.tls_ca"):
        translation.put("peer.secret_file", SECRET_FILE, "members prove by it that they are such")
        files.append(SECRET_FILE)
    translation.tasks.extend(
        f"make {file} with `raftkeeper secret create`, and copy it to all members" for file in files
    )


def _new_numbers(translation: Translation, members: Sequence[Member]) -> dict[int, int]:
    """The old ones if all are allowed. Otherwise they are counted, with the same result on every node."""
    old = sorted(member.number for member in members)
    if old[0] >= 1 and old[-1] <= ID_MAX:
        return {number: number for number in old}
    new = {number: place for place, number in enumerate(old, start=1)}
    said = ", ".join(f"{before} is {after}" for before, after in new.items())
    translation.changes.append(f"ids of members are 1 to {ID_MAX} here: {said}")
    return new
