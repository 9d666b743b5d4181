"""Value types for spec.applications, the list that the members enforce, and the applications' Secrets."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import NamedTuple

from raftkeeper_operator.api.applications import ANYONE


class Line(NamedTuple):
    """A line of the members' file, which gives a top-level znode to an identity or to an issued certificate."""

    znode: str
    identity: str = ""
    """The text that follows the znode, or '' if the line is for an issued certificate."""
    holder: str = ""
    """The application whose issued certificate the line is for, or ''."""


@dataclass(frozen=True, slots=True)
class ApplicationList:
    """The content of the list Secret, without its keys. See docs/design/operator.md#applications."""

    lines: tuple[Line, ...] = ()
    trusts_own_authority: bool = True
    """Whether the members accept certificates from the clients' CA."""
    user_authorities: tuple[str, ...] = ()
    """The user's CAs for client certificates, in PEM."""
    may_be_open: bool = False
    """Whether a member may still enforce a `world` or `ip` line."""
    is_in_force: bool = False
    """Whether every serving member has enforced a list that closes the tree, and none has opened it since."""
    has_ended: bool = False
    """Whether new pods start without the list. The older ones enforce it until they restart."""

    @property
    def opens_whole_tree(self) -> bool:
        return Line("/", ANYONE) in self.lines

    @property
    def holders(self) -> tuple[str, ...]:
        """The applications that have an issued certificate."""
        return tuple(dict.fromkeys(line.holder for line in self.lines if line.holder))


@dataclass(frozen=True, slots=True)
class StoredList:
    """The list Secret as it is now."""

    content: ApplicationList
    resource_version: str = ""
    sha256: str = ""
    """The checksum of its file, which a member reports once it has loaded that."""
    identities: Mapping[str, str] = field(default_factory=dict)
    """The identity of each usable issued certificate, by application."""
    has_pins: bool = False
    """Whether a line pins a certificate."""
    is_intact: bool = True
    """Whether the Secret has exactly what writing `content` would put there."""


@dataclass(frozen=True, slots=True)
class PublishedSecret:
    """An application's Secret, compared with the one that follows from the spec and the stored list."""

    name: str
    exists: bool = False
    is_current: bool = False
    has_current_certificate: bool = False
    """Whether it exists, and an update would leave its certificate as it is."""


@dataclass(frozen=True, slots=True)
class ObservedApplications:
    """The facts from which the rules decide who is admitted."""

    list_secret: str
    """Name of the list Secret."""
    requested: tuple[Line, ...] = ()
    """The lines that spec.applications asks for."""
    requires_login: bool = False
    """Whether the spec's other settings admit only clients with a credential."""
    needs_certificate: bool = False
    """Whether every client of the TLS port must present a trusted certificate."""
    user_authorities: tuple[str, ...] | None = ()
    """The user's CAs that should verify clients, or None if their Secret is unusable."""
    stored: StoredList | None = None
    is_in_desired_template: bool = False
    """Whether the spec's pod template mounts the list."""
    rollback_has_list: bool | None = None
    """Whether the last good template mounts the list, or None if none is recorded."""
    stateful_sets_with_list: frozenset[str] = frozenset()
    pods_with_list: frozenset[str] = frozenset()
    pods_with_all_files: frozenset[str] = frozenset()
    """The pods that also mount the clients' CAs, if the spec serves TLS. The others accept no issued certificate."""
    secrets: Mapping[str, PublishedSecret] = field(default_factory=dict)
    """The Secret of each application in the spec, by application."""
    removed_secrets: tuple[str, ...] = ()
    """The Secrets of applications that are no longer in the spec."""
    knows_members_authority: bool = True
    """Whether the CA that verifies the client port is known, which the applications' Secrets need."""

    @property
    def is_mounted(self) -> bool:
        """Whether a pod mounts the list Secret, or would after a restart or a rollback."""
        return bool(self.pods_with_list or self.stateful_sets_with_list or self.rollback_has_list)
