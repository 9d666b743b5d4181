"""Applies ACLs to the admin API: which identities a caller has, and which paths it may see."""

import asyncio
import base64
from collections.abc import Callable
from typing import TYPE_CHECKING, Any, Literal

from raftkeeper.admin.api_messages import bad_request
from raftkeeper.admin.errors import AdminApiError, Code
from raftkeeper.admin.routing import Call
from raftkeeper.protocol.admin_models.route import Role
from raftkeeper.protocol.admin_models.tree import HIDDEN, Watch
from raftkeeper.protocol.admin_routes import ZNODE_AUTH
from raftkeeper.protocol.wire import Stat, format_hex, take_stat

if TYPE_CHECKING:
    from raftkeeper._engine import Inspector, WatchInfo


SUPERUSER = ("super", "")

BUSY_RETRY_S = 0.005
BUSY_TIMEOUT_S = 5.0
"""How long an admin API query waits for the engine to finish applying a large write or loading a snapshot."""

ACL_CHECKS_MAX = 5_000
"""Maximum number of ACL checks when deciding which paths a response may reveal.

Once the limit is reached, the remaining paths are hidden.
"""

ANCESTOR_CHARACTERS_MAX = 2 << 20
"""Maximum total length of the ancestor paths that are examined for one response. The remaining paths are hidden.

Checking a path examines each of its ancestors, so the cost is about its length times its depth. Without a limit, a
client could make this very expensive by creating long, deep paths.
"""

ACL_CHECKS_PER_TURN = 10


async def when_consistent[T](query: Callable[[], T]) -> T:
    """Run an engine query, retrying while the engine is in the middle of applying a write or loading a snapshot."""
    try:
        async with asyncio.timeout(BUSY_TIMEOUT_S):
            while True:
                try:
                    return query()
                except BlockingIOError:
                    await asyncio.sleep(BUSY_RETRY_S)
    except TimeoutError as error:
        raise AdminApiError(
            Code.NOT_SERVING,
            "this member is busy applying a large write or loading a snapshot",
            "retry, or use another member",
        ) from error


class TreeAccess:
    """ACL-checked access to the znode tree on behalf of one admin API request."""

    def __init__(self, inspector: Inspector, call: Call[Any]) -> None:
        self._inspector = inspector
        self._found: dict[str, Stat | Literal["missing", "hidden"]] = {}
        self._ancestor_characters = 0
        self.identities = call.identities = _identities_of(inspector, call)

    async def read[T](self, path: str, query: Callable[[], T]) -> T:
        """Run an engine query that checks the ACL of `path`, and convert its failures to API errors."""
        try:
            return await when_consistent(query)
        except FileNotFoundError as error:
            raise AdminApiError(
                Code.NO_NODE, f"znode {path} does not exist", "check the path with `raftkeeper ls`"
            ) from error
        except PermissionError as error:
            raise AdminApiError(
                Code.NO_AUTH,
                f"the ACL of {path} does not allow the caller to read it",
                "send digest credentials in the Znode-Auth header; to bypass ACLs instead, omit "
                "the header and use an admin token",
            ) from error
        except ValueError as error:
            raise bad_request(str(error)) from error

    async def visible_path(self, path: str, since_zxid: int | None = None) -> str:
        """Return `path` with the components that the caller may not see replaced by HIDDEN.

        A component is visible if the caller can read all of its ancestors. Components below a
        deleted znode are also hidden, because that znode's ACL is no longer known.

        For the path of a request, `since_zxid` is a zxid from before it. If an ancestor was already missing
        then, the path named no znode, so it is visible.
        """
        if SUPERUSER in self.identities or len(path) <= 1:
            return path
        end, parent = 0, None
        while end >= 0:
            found = await self._look_up(path[:end] or "/")
            if isinstance(found, Stat):
                end, parent = path.find("/", end + 1), found
            elif found == "missing" and parent and _has_kept_children(parent, since_zxid):
                break
            else:
                return f"{path[:end]}/{HIDDEN}"
        return path

    async def describe_watch(self, watch: WatchInfo) -> Watch:
        return Watch(
            session=format_hex(watch["session"]),
            address=watch["address"],
            path=await self.visible_path(watch["path"]),
            kinds=tuple(watch["kinds"]),
        )

    async def _look_up(self, path: str) -> Stat | Literal["missing", "hidden"]:
        """Return the Stat of a znode that the caller may read. Beyond the limits, every znode is hidden."""
        self._ancestor_characters += len(path)
        if self._ancestor_characters > ANCESTOR_CHARACTERS_MAX:
            return "hidden"
        if path not in self._found and len(self._found) < ACL_CHECKS_MAX:
            try:
                znode = await when_consistent(lambda: self._inspector.znode(path, self.identities))
                self._found[path], _ = take_stat(znode["stat"], 0)
            except FileNotFoundError:
                self._found[path] = "missing"
            except PermissionError, ValueError:
                self._found[path] = "hidden"
            if len(self._found) % ACL_CHECKS_PER_TURN == 0:
                await asyncio.sleep(0)
        return self._found.get(path, "hidden")


def _has_kept_children(stat: Stat, since_zxid: int | None) -> bool:
    """Return whether a znode has certainly lost no child after `since_zxid`."""
    if since_zxid is None:
        return False
    # The child version counts creations and deletions, except that of the root, which starts with uncounted children.
    has_lost_none = 0 < stat.czxid <= since_zxid and stat.cversion == stat.children
    return has_lost_none or stat.pzxid <= since_zxid


def _identities_of(inspector: Inspector, call: Call[Any]) -> tuple[tuple[str, str], ...]:
    """Return the identities that a client with the caller's address and credentials would have.

    A certificate presented to the admin API does not yield an `x509` identity, because the client port may trust a
    different CA.
    """
    header = call.request.headers.get(ZNODE_AUTH.name)
    if header is None and call.caller.role is Role.ADMIN:
        return (SUPERUSER,)
    identities = [("ip", (call.request.remote or "").removeprefix("::ffff:"))]
    for item in (header or "").split(","):
        scheme, _, encoded = item.strip().partition(" ")
        if scheme == "digest":
            try:
                credentials = base64.b64decode(encoded, validate=True).decode()
            except ValueError as error:
                raise bad_request("invalid Znode-Auth header", ZNODE_AUTH.description) from error
            if ":" not in credentials:  # the audit log would record the password as a user name
                raise bad_request("invalid Znode-Auth header", ZNODE_AUTH.description)
            identities += inspector.digest_identities(credentials)
    return tuple(identities)
