"""The route table of the admin API.

The node serves these routes and enforces their roles, `AdminClient.call` sends requests to them, and
the OpenAPI document is generated from them. After a change, run `make generate`.
"""

from typing import Any

from raftkeeper.protocol.admin_models import ensemble, history, member, sessions, tree
from raftkeeper.protocol.admin_models.route import Header, NoParameters, Role, Route

CONFIG_INDEX = Header(
    "If-Config-Index",
    "The `config_index` of the membership that the change is based on.",
    "[0-9]{1,19}",
    required=True,
)
OPERATION_ID = Header(
    "Op-Id", "An idempotency key. A retry with the same key returns the first result.", ".{0,200}"
)
FOLLOWER_READ = Header(
    "Follower-Read",
    "With `true`, any member accepts `linearizable`. It responds once it has applied everything that was committed "
    "before the request.",
    "true",
)
RANGE = Header("Range", "Resume a download at byte N, as `bytes=N-`.", "bytes=[0-9]{1,19}-")
REPORT_PROGRESS = Header(
    "Report-Progress",
    "With `true`, the response is preceded by `102 Processing` responses while the work advances. Each has the "
    "header `Progress: DONE/TOTAL STAGE`, where a total of 0 is unknown.",
    "true",
)
ZNODE_AUTH = Header(
    "Znode-Auth",
    "Check ACLs as a client would: `anonymous`, or comma-separated `digest <user:password in base64>`. Without "
    "this header, a reader token is treated as anonymous and an admin token bypasses ACLs.",
    "anonymous|digest [A-Za-z0-9+/=]{1,1024}(, ?digest [A-Za-z0-9+/=]{1,1024}){0,15}",
)
_CHANGE = (CONFIG_INDEX, OPERATION_ID)
_READER, _ADMIN = Role.READER, Role.ADMIN

# fmt: off

# API description
OPENAPI = Route("GET", "/v1/openapi.json", NoParameters, dict, _READER, "Get the OpenAPI document of this API.")

# Member status, history and log level
STATUS = Route("GET", "/v1/status", NoParameters, ensemble.Status, _READER, "Get the detailed status of this node.")
SUMMARY = Route(
    "GET", "/v1/summary", NoParameters, member.Summary, _READER,
    "Get this member's health, and the zone, lag and admin address of every member.",
)
SERIES = Route(
    "GET", "/v1/series", member.SeriesQuery, member.Series, _READER,
    "Get this member's load samples from the last ten minutes.",
)
EVENTS = Route("GET", "/v1/events", member.EventsQuery, member.Events, _READER, "List this member's recent events.")
SETTINGS = Route("GET", "/v1/settings", NoParameters, member.Settings, _READER, "Get the settings, without secrets.")
METRICS = Route("GET", "/v1/metrics", NoParameters, member.Metrics, _READER, "Get this member's metrics.")
LOG_LEVEL = Route("GET", "/v1/log-level", NoParameters, member.LogLevel, _READER, "Get this member's log level.")
SET_LOG_LEVEL = Route(
    "PUT", "/v1/log-level", member.SetLogLevel, member.LogLevel, _ADMIN, "Set this member's log level.",
)

# Znode tree
ZNODE = Route(
    "GET", "/v1/znode", tree.ZnodeQuery, tree.Znode, _READER,
    "Get a znode's Stat, ACL and watches.", (ZNODE_AUTH,), audited=True,
)
CHILDREN = Route(
    "GET", "/v1/children", tree.ChildrenQuery, tree.Children, _READER,
    "List a page of a znode's children with their Stats.", (ZNODE_AUTH,), audited=True,
)
USAGE = Route(
    "GET", "/v1/usage", tree.UsageQuery, tree.Usage, _READER,
    "Find the largest subtrees and child lists.", (ZNODE_AUTH, REPORT_PROGRESS), audited=True,
)

# Sessions and their load
SESSIONS = Route(
    "GET", "/v1/sessions", sessions.SessionsQuery, sessions.Sessions, _READER,
    "List sessions, sorted by ID or by load.",
)
SESSION = Route(
    "GET", "/v1/sessions/{id}", sessions.SessionQuery, sessions.SessionDetail, _READER,
    "Get a session with its ephemeral znodes and watches.", (ZNODE_AUTH,), audited=True,
)
CLOSE_SESSION = Route(
    "DELETE", "/v1/sessions/{id}", sessions.CloseSession, sessions.ClosedSession, _ADMIN,
    "Close a session and delete its ephemeral znodes. Works on any member, but requires a quorum.",
)
ENDED_SESSIONS = Route(
    "GET", "/v1/ended-sessions", sessions.EndedSessionsQuery, sessions.EndedSessions, _READER,
    "List recently ended sessions and why they ended.",
)
HOT_PATHS = Route(
    "GET", "/v1/hot-paths", sessions.ActivityQuery, sessions.HotPaths, _READER,
    "List the paths that this member's clients request most.", (ZNODE_AUTH,),
)
SLOW_REQUESTS = Route(
    "GET", "/v1/slow-requests", sessions.ActivityQuery, sessions.SlowRequests, _READER,
    "List the latest slow requests on this member.", (ZNODE_AUTH,),
)
THROTTLES = Route("GET", "/v1/throttles", NoParameters, sessions.Throttles, _READER, "List this member's throttles.")
SET_THROTTLE = Route(
    "PUT", "/v1/throttles/{target}", sessions.SetThrottle, sessions.Throttles, _ADMIN,
    "Limit the request rate of a session or an IP address on this member.",
)
REMOVE_THROTTLE = Route(
    "DELETE", "/v1/throttles/{target}", sessions.ThrottleTarget, sessions.Throttles, _ADMIN,
    "Remove a throttle from this member.",
)

# Membership and leadership
MEMBERS = Route(
    "GET", "/v1/members", ensemble.MembersQuery, ensemble.Members, _READER, "List the members.", (FOLLOWER_READ,),
)
ADD_MEMBER = Route(
    "POST", "/v1/members", ensemble.AddMember, ensemble.ChangeResult, _ADMIN,
    "Add a node as a learner and assign it a new member ID.", _CHANGE,
)
REPLACE_MEMBER = Route(
    "POST", "/v1/members/replace", ensemble.ReplaceMember, ensemble.ChangeResult, _ADMIN,
    "Atomically replace a voter with a caught-up learner.", _CHANGE,
)
PROMOTE_MEMBER = Route(
    "POST", "/v1/members/{id}/promote", ensemble.ChangeMember, ensemble.ChangeResult, _ADMIN,
    "Promote a caught-up learner to a voter.", _CHANGE,
)
REMOVE_MEMBER = Route(
    "DELETE", "/v1/members/{id}", ensemble.ChangeMember, ensemble.ChangeResult, _ADMIN,
    "Remove a member permanently.", _CHANGE, also_in_query=("force",),
)
UPDATE_MEMBER = Route(
    "PATCH", "/v1/members/{id}", ensemble.UpdateMember, ensemble.ChangeResult, _ADMIN,
    "Update a member's addresses, zone or priority.", _CHANGE,
)
REQUEST_GRANT = Route(
    "PUT", "/v1/members/{id}/grant", ensemble.GrantRequest, ensemble.ChangeResult, _ADMIN,
    "Request the ensemble's one permission to stop or remove a member.", _CHANGE,
)
REVOKE_GRANT = Route(
    "DELETE", "/v1/members/{id}/grant", ensemble.GrantTarget, ensemble.ChangeResult, _ADMIN,
    "End a member's disruption grant, whoever holds it.", _CHANGE,
)
FINALIZE_UPGRADE = Route(
    "POST", "/v1/upgrade/finalize", ensemble.FinalizeUpgrade, ensemble.ChangeResult, _ADMIN,
    "Raise the feature level, after which the previous release can no longer run.", _CHANGE,
)
TRANSFER_LEADERSHIP = Route(
    "POST", "/v1/leader/transfer", ensemble.Transfer, ensemble.TransferResult, _ADMIN,
    "Transfer leadership to another voter.", (OPERATION_ID,),
)

# Client connections
DRAIN = Route(
    "POST", "/v1/drain", ensemble.Drain, ensemble.DrainResult, _ADMIN,
    "Disconnect this member's clients and reject new ones.",
)
UNDRAIN = Route(
    "DELETE", "/v1/drain", ensemble.Operation, ensemble.UndrainResult, _ADMIN,
    "End a drain, so that this member accepts clients again.",
)
SHED = Route(
    "POST", "/v1/shed", ensemble.Shed, ensemble.ShedResult, _ADMIN,
    "Disconnect some clients, so that they resume their sessions on other members.",
)
SUPERUSER_TOKEN = Route(
    "POST", "/v1/superuser-token", ensemble.TokenRequest, ensemble.SuperuserToken, _ADMIN,
    "Get the token that makes a client of this member a superuser.",
)

# Snapshots
SNAPSHOTS = Route("GET", "/v1/snapshot", NoParameters, ensemble.Snapshots, _READER, "List the retained snapshots.")
TAKE_SNAPSHOT = Route(
    "POST", "/v1/snapshot", ensemble.TakeSnapshot, ensemble.TakenSnapshot, _ADMIN,
    "Take a snapshot on this member.", (REPORT_PROGRESS,),
)
DOWNLOAD_SNAPSHOT = Route(
    "GET", "/v1/snapshot/{id}", ensemble.SnapshotQuery, bytes, _ADMIN,
    "Download a snapshot.", (RANGE, REPORT_PROGRESS), audited=True,
)

# Raft log history
HISTORY = Route(
    "GET", "/v1/history", NoParameters, history.RetainedHistory, _READER,
    "Get the range of states that this member's snapshots and log can restore.",
)
DOWNLOAD_LOG = Route(
    "GET", "/v1/history/log", history.LogQuery, bytes, _ADMIN, "Download committed log entries.", audited=True,
)

# fmt: on

ROUTES: dict[str, Route[Any, Any]] = {
    name.lower(): value for name, value in list(globals().items()) if isinstance(value, Route)
}
"""All routes above, by their OpenAPI operation ID."""
