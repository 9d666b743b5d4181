"""Support for request handlers: the console's shared state, input validation and page errors."""

import asyncio
import re
from collections.abc import Callable, Mapping
from dataclasses import replace
from typing import Final, Self

from aiohttp import web

from raftkeeper.client.admin import Access, AdminClient, AdminError
from raftkeeper.client.errors import ClientError, ZnodeError
from raftkeeper.client.outcome import Wording
from raftkeeper.console.options import ConsoleOptions
from raftkeeper.console.previews import Preview, Previews
from raftkeeper.console.sign_in import SignIn, SignIns
from raftkeeper.console.static_files import StaticFiles
from raftkeeper.console.znodes import SessionPool, Znodes
from raftkeeper.diagnostics import Diagnostics
from raftkeeper.diagnostics.reports import Overview
from raftkeeper.history.model import HistoryError
from raftkeeper.protocol import wire
from raftkeeper.protocol.admin_models.fields import PATH_CHARACTERS_MAX
from raftkeeper.protocol.plans import EnsembleRef
from raftkeeper.protocol.transactions import Seen
from raftkeeper.server.basics.clock import SystemClock
from raftkeeper.server.basics.node_error import InsufficientResources
from raftkeeper.server.basics.scheduler import Scheduler

_IDENTITY_HINT: Final = "Add an identity with the key button in the menu."
_FAILURES: Final[dict[object, tuple[int, str, str]]] = {
    "NO_NODE": (404, "The znode does not exist", ""),
    wire.NO_NODE: (404, "The znode does not exist", ""),
    "NO_AUTH": (403, "Permission denied", _IDENTITY_HINT),
    wire.NO_AUTH: (403, "Permission denied", _IDENTITY_HINT),
    wire.CONNECTION_LOSS: (
        503,
        "The ensemble is not serving clients",
        "This request needs a quorum.",
    ),
    "FORBIDDEN": (403, "This request needs an admin token", ""),
    "UNAUTHENTICATED": (502, "The members rejected the console's token", ""),
    "UNKNOWN_SESSION": (
        404,
        "Unknown session",
        "If it ended recently, the Ended tab shows the cause.",
    ),
    "UNREACHABLE": (503, "No member responds", ""),
    "NOT_SERVING": (503, "No member can answer this now", ""),
    "BAD_REQUEST": (400, "Invalid request", ""),
}


class PageError(Exception):
    """A failure to show to the user, with its HTTP status, and any `command` that the hint refers to."""

    def __init__(
        self, status: int, title: str, message: str, hint: str = "", command: str = ""
    ) -> None:
        super().__init__(message)
        self.status = status
        self.title = title
        self.message = message
        self.hint = hint
        self.command = command

    @classmethod
    def from_cause(
        cls,
        error: AdminError | ClientError | HistoryError | InsufficientResources,
        *,
        has_outcome: bool = False,
    ) -> Self:
        """Describe an error. If the request has an outcome, only that says what may have been applied."""
        code = error.error if isinstance(error, ZnodeError) else getattr(error, "code", None)
        status, title, hint = _FAILURES.get(code, (502, "The request failed", ""))
        message = error.reason if has_outcome and isinstance(error, ClientError) else str(error)
        return cls(status, title, message, hint or getattr(error, "hint", ""))


class Console:
    """The console's server-side state, shared by all signed-in users.

    Args:
        options: The console's settings.
        announce: Called with each new one-time sign-in token.
    """

    def __init__(self, options: ConsoleOptions, announce: Callable[[str], None]) -> None:
        self.options = options
        self.static_files = StaticFiles()
        self.sign_ins = SignIns(announce)
        self.scheduler = Scheduler(SystemClock())
        self.http_connections_evicted = 0
        self.diagnostics = Diagnostics(options.admin, is_shared=options.read_only)
        self.session_pool = SessionPool(options.client, self._client_addresses, self._fetch_token)
        self.previews = Previews()
        self.replay_lock = asyncio.Lock()
        self.overview: Overview | None = None
        """The most recent ensemble overview, set by `observe`."""
        self.is_read_only = options.read_only
        """Whether changes are disabled, by --read-only or because the console uses a read-only token."""
        self.is_role_known = False
        """Whether a member has reported the role of the admin token."""

    async def observe(self) -> Overview:
        """Update `self.overview` and return it. The overview may come from a short-lived cache."""
        overview = self.overview = await asyncio.to_thread(self.diagnostics.overview)
        if overview.access is not None:
            self.is_role_known = True
            self.is_read_only = self.options.read_only or overview.access == "reader"
        return overview

    @property
    def ensemble(self) -> EnsembleRef:
        """The ensemble whose znodes the console changes."""
        summary = self.overview and self.overview.summary
        return EnsembleRef(
            summary.cluster_id if summary else "", ", ".join(self._client_addresses())
        )

    def admin_access(self) -> Access:
        """Return the admin API settings, with the reachable members as the endpoints."""
        members = () if self.overview is None else self.overview.members
        endpoints = tuple(member.endpoint for member in members if member.reachable)
        return replace(self.options.admin, endpoints=endpoints or self.options.admin.endpoints)

    def _fetch_token(self, member_id: int) -> bytes | None:
        """Return a member's superuser token, or None with a reader's token. Raise AdminError if it is unreachable."""
        overview = self.diagnostics.overview()
        if overview.access == "reader":
            return None
        for member in overview.members:
            if member.id == member_id and member.reachable:
                client = AdminClient(self.options.admin)
                return client.superuser_token(member.endpoint, "the console's session")
        raise AdminError(f"the admin API of member {member_id} is not reachable")

    def _client_addresses(self) -> list[str]:
        if self.options.client.addresses:
            return self.options.client.addresses.split(",")
        members = () if self.overview is None else self.overview.members
        return [
            member.client_address
            for member in sorted(members, key=lambda member: member.in_sync is False)
            if member.client_address
            and member.reachable
            and member.summary
            and member.summary.serving
        ]


CONSOLE: Final = web.AppKey("console", Console)
SIGN_IN: Final = web.RequestKey("sign_in", SignIn)
CONFIRMED: Final = web.RequestKey("confirmed", Preview)


def begin_confirmation(request: web.Request, digest: str, wording: Wording) -> Preview:
    """Return the preview that a request confirms. From now on, any failure of the request begins with its outcome."""
    preview = request.app[CONSOLE].previews.find(request[SIGN_IN], digest, wording)
    request[CONFIRMED] = preview
    return preview


def diagnostics_of(request: web.Request) -> Diagnostics:
    """Return a blocking `Diagnostics` client that checks ACLs with the signed-in user's digest credentials."""
    console = request.app[CONSOLE]
    identities = console.options.client.identities + request[SIGN_IN].identities
    digests = [credential for scheme, credential in identities if scheme == "digest"]
    return console.diagnostics.with_credentials(digests)


def znodes_of(request: web.Request) -> Znodes:
    """Return a znode client that uses the signed-in user's identities."""
    return Znodes(request.app[CONSOLE].session_pool, request[SIGN_IN].identities)


def read_path(request: web.Request) -> str:
    """Return the znode path in the `path` query parameter, or "/" if it is absent. Raise PageError if it is invalid."""
    path = request.query.get("path") or "/"
    is_valid = path == "/" or (path[0] == "/" and path[-1] != "/" and "//" not in path)
    if not is_valid or len(path) > PATH_CHARACTERS_MAX:
        raise PageError(400, "Invalid path", "Expected an absolute path such as /app/config.")
    return path


async def read_form(request: web.Request, *names: str) -> dict[str, str]:
    """Return the submitted form's text fields. Missing fields listed in `names` default to an empty string."""
    fields = await request.post()
    return dict.fromkeys(names, "") | {
        name: value for name, value in fields.items() if isinstance(value, str)
    }


def read_seen(fields: Mapping[str, str]) -> Seen:
    """Return the czxid and the version that a form was opened with. Raise PageError if they are invalid."""
    text = fields.get("czxid", "")
    if not re.fullmatch(r"[0-9]{1,19}", text) or int(text) >= 2**63:
        raise PageError(400, "Invalid request", f"Expected a zxid for czxid, got {text!r}.")
    return Seen(int(text), read_integer(fields, "version"))


def read_integer(fields: Mapping[str, str], name: str) -> int:
    """Parse the form field `name` as a 32-bit integer. Raise PageError if it is invalid."""
    text = fields.get(name, "")
    if not re.fullmatch(r"-?[0-9]{1,10}", text) or not -(2**31) <= int(text) < 2**31 - 1:
        raise PageError(
            400, "Invalid request", f"Expected a 32-bit integer for {name}, got {text!r}."
        )
    return int(text)
