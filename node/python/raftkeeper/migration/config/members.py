"""Translation of a source configuration's member list into the [ensemble] and [peer] sections."""

import socket
from collections.abc import Sequence
from typing import NamedTuple

from raftkeeper.migration.config.translation import Translation
from raftkeeper.protocol.addresses import ANY_ADDRESS, format_address, is_loopback, is_wildcard

SECRET_FILE = "/etc/raftkeeper/secret"  # noqa: S105  a file path, not a secret
TOKEN_FILE = "/etc/raftkeeper/token"  # noqa: S105  a file path, not a secret
ID_MAX = 255


class Member(NamedTuple):
    """A member of the source ensemble."""

    number: int
    host: str
    """The host name or address, without IPv6 brackets."""
    port: int
    votes: bool = True
    election_port: int = 0
    """The second port of a ZooKeeper server, or 0."""

    @property
    def address(self) -> str:
        return format_address(self.host, self.port)


def put_members(
    translation: Translation,
    members: Sequence[Member],
    own_number: int | None,
    origin: str,
    *,
    authenticates: bool = False,
    data_advice: str = "use `raftkeeper data convert`, or `raftkeeper data init` for an empty ensemble",
) -> None:
    """Write the [ensemble] and [peer] sections, unless the source server was standalone.

    Set `authenticates` if the source members authenticated each other with SASL. A peer secret is then configured
    even if they use TLS or loopback addresses. `data_advice` tells the user how the new ensemble gets its data.
    """
    if len(members) < 2:
        return
    numbers = _assign_ids(translation, members)
    members = [_replace_wildcard_host(translation, member) for member in members]
    own = next((member for member in members if member.number == own_number), None)
    if own is None:
        own = members[0]
        translation.add_task(
            f"could not determine this node's member ID, so {own.address} is assumed: check "
            "ensemble.member and peer.port"
        )
    _put_peer(translation, members, own, origin, authenticates=authenticates)
    if not own.votes:
        translation.put("peer.address", own.address, origin)
        translation.put("ensemble.join", True, f"{origin}: this member does not vote")
        translation.add_task(
            f"this member does not vote: once it runs, add it on the leader's host with `raftkeeper member add "
            f"{own.address} --token-file {TOKEN_FILE}`, with its peer.address if you change that"
        )
        return
    voters = [member for member in members if member.votes]
    listed = [f"{numbers[member.number]}={member.address}" for member in voters]
    translation.put("ensemble.members", listed, origin)
    translation.put("ensemble.member", numbers[own.number], "this node")
    note = f"disabled so that empty nodes do not form a new ensemble; {data_advice}"
    translation.put("ensemble.bootstrap", False, note)
    for member in members:
        if not member.votes:
            note = (
                "is not a voter: translate its configuration file separately, and add it once the "
                "ensemble is running"
            )
            translation.changes.append(f"{member.address} {note}")


def wildcard_address(members: Sequence[Member]) -> str:
    """Return the wildcard listen address: `::` if any member has an IPv6 address, otherwise `0.0.0.0`."""
    return "::" if any(":" in member.host for member in members) else "0.0.0.0"


def _replace_wildcard_host(translation: Translation, member: Member) -> Member:
    """Replace a wildcard host, which other members cannot connect to, with this machine's host name."""
    if not is_wildcard(member.host):
        return member
    name = socket.gethostname()
    translation.add_task(
        f"member {member.number} had the wildcard address {member.host}, which was replaced "
        f"with this machine's name, {name}: check that ensemble.members is identical on all "
        "members",
        host_only=True,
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
    # A name may have only IPv6 addresses. The node falls back to IPv4 on a host without IPv6.
    listen = own.host if is_local else ANY_ADDRESS
    translation.put("peer.listen", listen, origin)
    translation.put("peer.port", own.port, origin)
    translation.put("admin.token_file", TOKEN_FILE, "enables the admin API")
    files = [TOKEN_FILE]
    # TLS alone would admit any certificate of its CA, which may also sign those of clients.
    needs_secret = (
        not translation.get("peer.tls_names") if translation.get("peer.tls_ca") else not is_local
    )
    if authenticates or needs_secret:
        translation.put("peer.secret_file", SECRET_FILE, "authenticates members to each other")
        files.append(SECRET_FILE)
    for file in files:
        translation.add_task(
            f"create {file} with `raftkeeper secret create`, and copy it to all members",
            host_only=True,
        )


def _assign_ids(translation: Translation, members: Sequence[Member]) -> dict[int, int]:
    """Map source member IDs to new IDs.

    If any ID is out of range, all members are renumbered in order, which gives the same result on
    every node.
    """
    old = sorted(member.number for member in members)
    if old[0] >= 1 and old[-1] <= ID_MAX:
        return {number: number for number in old}
    new = {number: position for position, number in enumerate(old, start=1)}
    note = ", ".join(f"{before} becomes {after}" for before, after in new.items())
    translation.changes.append(f"member IDs must be between 1 and {ID_MAX}: {note}")
    return new
