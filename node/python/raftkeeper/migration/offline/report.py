"""What a conversion has found and done, for people and as JSON."""

from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Any

from raftkeeper.migration.offline.source import Loaded
from raftkeeper.server.reconciliation import SERVER_METADATA, Reconciliation

EXPIRED = "ephemeral, and the session had already ended"

SESSIONS_NAMED_MAX = 1000
"""Of those with ephemeral znodes. An ensemble has tens of thousands of sessions at times."""

TITLES = {
    "znodes": "znodes",
    "system_znodes_added": "of them added by RaftKeeper in /zookeeper",
    "znodes_with_acl": "with an ACL of their own",
    "containers": "containers",
    "ttl_znodes": "with a time to live",
    "quotas": "quotas",
    "transactions": "transactions replayed from the logs",
    "digests_compared": "times the tree was found equal to what the server noted",
    "sessions": "sessions",
    "ephemerals": "ephemeral znodes",
}

STAYING = (
    "clients that come within their timeout go on with their sessions, unless they have seen later transactions"
    " than came along; what others owned is deleted then"
)

LEAVING = (
    "the clients of these sessions are told that they have expired, because the old server gave them no password;"
    " their ephemeral znodes stay until the sessions time out"
)


SCHEMES = frozenset({"world", "digest", "ip", "x509", "sasl", "super"})
"""Those by which a client can be somebody here."""


def warn_of_schemes(schemes: Iterable[str]) -> list[str]:
    """Their ACLs are kept, and lock their owners out."""
    return [
        f"there are ACLs of scheme {scheme}, and no client can have such an identity here: what they protect is open to"
        " a superuser only (auth.super_digest), who can give it other ACLs"
        for scheme in schemes
        if scheme not in SCHEMES
    ]


@dataclass(frozen=True, slots=True)
class Report:
    """Plain values."""

    server: str
    zxid: int
    counts: dict[str, int]
    files: list[str]
    remarks: list[str]
    sessions: list[tuple[int, int, int]]
    """(id, timeout in ms, ephemeral znodes) of the first ones that have any."""
    keeps_sessions: bool
    position: str
    reconciliation: Reconciliation
    members: dict[str, str] = field(default_factory=dict)
    """Position of every member that was read, by directory."""
    selected: str = ""
    """Directory of the member that was converted."""

    @classmethod
    def of(cls, server: str, loaded: Loaded) -> "Report":
        state = loaded.state
        counts = state.counts()
        read, expired = counts.pop("znodes_read"), counts.pop("ephemerals_expired")
        counts["system_znodes_added"] = counts["znodes"] - (read - expired)
        skipped = Counter({SERVER_METADATA: len(loaded.skipped), EXPIRED: expired})
        return cls(
            position=loaded.position.text,
            reconciliation=Reconciliation(read + len(loaded.skipped), read - expired, skipped),
            server=server,
            zxid=state.zxid,
            counts=counts,
            files=[str(path) for path in loaded.files],
            remarks=[*loaded.remarks, *warn_of_schemes(state.schemes())],
            sessions=state.ephemeral_owners(SESSIONS_NAMED_MAX),
            keeps_sessions=loaded.keeps_sessions,
        )

    def as_json(self) -> dict[str, Any]:
        return {
            "server": self.server,
            "zxid": f"0x{self.zxid:x}",
            "members": self.members,
            "selected": self.selected,
            "position": self.position,
            "reconciliation": self.reconciliation.as_json(),
            **self.counts,
            "files": self.files,
            "remarks": self.remarks,
            "keeps_sessions": self.keeps_sessions,
            "sessions_with_ephemerals": [
                {
                    "session": f"0x{session & (1 << 64) - 1:x}",
                    "timeout_ms": timeout,
                    "ephemerals": count,
                }
                for session, timeout, count in self.sessions
            ],
        }

    def as_text(self) -> str:
        lines = [f"{self.server}, up to {self.position}, from {', '.join(self.files)}"]
        lines += [f"{self.counts[name]:>12,} {title}" for name, title in TITLES.items()]
        if len(self.members) > 1:
            lines += [
                f"{directory}: {position}{' (selected)' if directory == self.selected else ''}"
                for directory, position in self.members.items()
            ]
        lines += self.reconciliation.lines()
        if self.counts["sessions"]:
            lines.append(STAYING if self.keeps_sessions else LEAVING)
        lines += [
            f"  session 0x{session & (1 << 64) - 1:x}: {count} ephemeral znodes, timeout {timeout} ms"
            for session, timeout, count in self.sessions
        ]
        return "\n".join([*lines, *self.remarks])
