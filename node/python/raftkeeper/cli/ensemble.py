"""The `member`, `grant`, `leader` and `snapshot` commands, which use the admin API.

With --json, the API's response is validated and printed.
"""

import socket
import sys
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Annotated, Any

import typer

from raftkeeper.cli.commands import Commands, JsonOption, OptionGroup
from raftkeeper.cli.connection import (
    AdminFiles,
    AdminFilesGroup,
    EndpointsOption,
    ProgressTimeoutOption,
    TimeoutOption,
)
from raftkeeper.cli.ensemble_tables import format_members, format_statuses
from raftkeeper.cli.output import format_fields, paragraph, print_result, progress_bar
from raftkeeper.client.admin import Access, AdminError, split_endpoint
from raftkeeper.diagnostics import Diagnostics
from raftkeeper.diagnostics.fanout import Fanout, no_response, to_failure
from raftkeeper.diagnostics.leader import LeaderClient
from raftkeeper.protocol import admin_routes as routes
from raftkeeper.protocol.addresses import DEFAULT_ENDPOINT
from raftkeeper.protocol.admin_models import ensemble as models
from raftkeeper.protocol.admin_models.route import NoParameters, Route


def open_admin_client(endpoints: str, files: AdminFiles, timeout_s: float) -> LeaderClient:
    """Build an admin client from the values of the admin API options."""
    addresses = tuple(part.strip() for part in endpoints.split(",") if part.strip())
    if not addresses:
        raise typer.BadParameter("expected at least one address", param_hint="--endpoints")
    for address in addresses:
        split_endpoint(address)  # or a mistyped endpoint would look like a member that is down
    return LeaderClient(Access(addresses, *files.load(), timeout_s))


def admin_options(default_timeout_s: float) -> OptionGroup:
    """Return the group of command-line options from which an admin client is built."""

    def build_client(
        *,
        endpoints: EndpointsOption = DEFAULT_ENDPOINT,
        admin_files: AdminFilesGroup,
        timeout_s: TimeoutOption = default_timeout_s,
    ) -> LeaderClient:
        return open_admin_client(endpoints, admin_files, timeout_s)

    return OptionGroup(build_client)


def _build_snapshot_client(
    *,
    endpoints: EndpointsOption = DEFAULT_ENDPOINT,
    admin_files: AdminFilesGroup,
    timeout_s: ProgressTimeoutOption = 60.0,
) -> LeaderClient:
    return open_admin_client(endpoints, admin_files, timeout_s)


Admin = Annotated[LeaderClient, admin_options(10.0)]
SnapshotAdmin = Annotated[LeaderClient, OptionGroup(_build_snapshot_client)]
"""The client of a command that waits for a snapshot, in which one sync of a busy disk can take long."""
MemberArgument = Annotated[int, typer.Argument(help="ID of the member.", min=1)]
TARGET_HELP = "ID of the member. Required unless --endpoints has only that member's address."
TargetArgument = Annotated[int | None, typer.Argument(help=TARGET_HELP, min=1)]
ForceOption = Annotated[
    bool,
    typer.Option(
        "--force", help="Proceed even if a majority of the resulting voters is not reachable."
    ),
]
ZoneOption = Annotated[str | None, typer.Option(help="Availability zone of the member.")]
PriorityOption = Annotated[
    int | None, typer.Option(help="Leadership priority. Members with higher values are preferred.")
]


@dataclass(frozen=True, slots=True, kw_only=True)
class ChangeOptions:
    """The options that all membership changes share."""

    config_index: Annotated[
        int | None,
        typer.Option(
            help="Fail unless the current config index (shown by `member list`) equals this value.",
            min=0,
        ),
    ] = None
    as_json: JsonOption = False
    client: Admin

    def submit[OperationT: models.Operation](
        self, route: Route[OperationT, Any], request: OperationT
    ) -> None:
        _print(self.client.change(route, request, self.config_index), as_json=self.as_json)


Change = Annotated[ChangeOptions, OptionGroup(ChangeOptions)]

commands = Commands(errors=(AdminError,))


@commands.add("member list", "--endpoints zk-1:8081,zk-2:8081,zk-3:8081")
def list_members(*, as_json: JsonOption = False, client: Admin) -> None:
    """List the members, their lag and their Raft state.

    Only the leader knows the lag. Without a leader, the command shows what the other members
    know, and exits with 1.
    """
    fanout = Fanout(client.access)
    statuses = fanout.ask(client.access.endpoints, routes.STATUS, NoParameters())
    failures = [to_failure(None, e, s) for e, s in statuses.items() if isinstance(s, AdminError)]
    if len(failures) == len(statuses):
        raise no_response(failures)
    source, members, problem = client.best_members(fanout)
    views = {
        endpoint: _error_json(state) if isinstance(state, AdminError) else state
        for endpoint, state in statuses.items()
    }
    tables = [format_members(source, members)] if members else []
    text = "\n\n".join([*tables, format_statuses(statuses)])
    print_result({**(members or {}), "endpoints": views}, text, as_json=as_json)
    if problem:
        raise problem


@commands.add("member add", "zk-4:2888")
def add(
    address: Annotated[str, typer.Argument(help="Peer address (host:port) of the new node.")],
    *,
    incarnation: Annotated[
        str | None,
        typer.Option(
            help="Unique ID of the new node's data directory, as shown by the node's /v1/status endpoint."
        ),
    ] = None,
    zone: ZoneOption = None,
    priority: PriorityOption = None,
    change: Change,
) -> None:
    """Add a node as a learner, which replicates but does not vote.

    The node must be running with an empty data directory. The incarnation, zone and priority
    default to the values that it reports. Once it has caught up, run `member promote` to make it a
    voter.
    """
    request = models.AddMember(
        address=address, incarnation=incarnation or "", zone=zone, priority=priority
    )
    change.submit(routes.ADD_MEMBER, request)


@commands.add("member promote", "4")
def promote(member: MemberArgument, *, force: ForceOption = False, change: Change) -> None:
    """Make a learner a voter. The learner must have caught up with the leader."""
    change.submit(routes.PROMOTE_MEMBER, models.ChangeMember(id=member, force=force))


@commands.add("member remove", "2")
def remove(member: MemberArgument, *, force: ForceOption = False, change: Change) -> None:
    """Remove a member permanently."""
    change.submit(routes.REMOVE_MEMBER, models.ChangeMember(id=member, force=force))


@commands.add("member replace", "2 4")
def replace(
    old: Annotated[int, typer.Argument(help="ID of the voter to remove.", min=1)],
    new: Annotated[int, typer.Argument(help="ID of the learner to promote.", min=1)],
    *,
    force: ForceOption = False,
    change: Change,
) -> None:
    """Atomically replace a voter with a caught-up learner."""
    change.submit(routes.REPLACE_MEMBER, models.ReplaceMember(old=old, new=new, force=force))


@commands.add("member update", "3 --zone eu-west-1b --priority 2")
def update(
    member: MemberArgument,
    *,
    address: Annotated[str | None, typer.Option(help="New peer address (host:port).")] = None,
    zone: ZoneOption = None,
    priority: PriorityOption = None,
    change: Change,
) -> None:
    """Change the address, zone or priority of a member."""
    request = models.UpdateMember(id=member, address=address or None, zone=zone, priority=priority)
    change.submit(routes.UPDATE_MEMBER, request)


@commands.add("member drain", "2")
def drain(
    member: TargetArgument = None,
    *,
    leadership: Annotated[
        bool, typer.Option(help="Transfer leadership first if the member is the leader.")
    ] = True,
    as_json: JsonOption = False,
    client: Admin,
) -> None:
    """Move clients off a member before stopping it."""
    diagnostics = Diagnostics(client.access)
    endpoint = _endpoint_of(client, member, diagnostics)
    if member is not None:
        others = (one.state for one in diagnostics.overview().members if one.id != member)
        if not any(state and state.is_serving for state in others):
            warning = (
                f"no other member is known to accept clients; undo with `member undrain {member}`"
            )
            print(paragraph(warning, "warning: "), file=sys.stderr)
    request = client.with_timeout(models.Drain(leadership=leadership))
    _print(client.call(endpoint, routes.DRAIN, request), as_json=as_json)


@commands.add("member undrain", "2")
def undrain(member: TargetArgument = None, *, as_json: JsonOption = False, client: Admin) -> None:
    """Let a drained member accept clients again."""
    endpoint = _endpoint_of(client, member)
    _print(client.call(endpoint, routes.UNDRAIN, models.Operation()), as_json=as_json)


@commands.add("member shed", "20 --member 2")
def shed(
    count: Annotated[int, typer.Argument(help="Maximum number of clients to disconnect.")],
    *,
    member: Annotated[int | None, typer.Option(help=TARGET_HELP, min=1)] = None,
    as_json: JsonOption = False,
    client: Admin,
) -> None:
    """Disconnect some clients from an overloaded member. They keep their sessions.

    ClickHouse clients stay connected, because they cannot resume their sessions on another member.
    """
    endpoint = _endpoint_of(client, member)
    _print(client.call(endpoint, routes.SHED, models.Shed(count=count)), as_json=as_json)


@commands.add("grant request", "2", "2 --holder kernel-update")
def request_grant(
    member: MemberArgument,
    *,
    holder: Annotated[
        str | None,
        typer.Option(help="Who holds the grant, as shown to others. Default: this host's name."),
    ] = None,
    as_json: JsonOption = False,
    client: Admin,
) -> None:
    """Reserve the permission to stop a member.

    The leader grants it if `member can-stop` answers yes, and then refuses it for every other voter.
    Run `grant revoke` when the member is healthy again. A grant never expires.
    """
    request = models.GrantRequest(id=member, holder=holder or socket.gethostname())
    _print(client.change(routes.REQUEST_GRANT, request, None), as_json=as_json)


@commands.add("grant revoke", "2")
def revoke_grant(member: MemberArgument, *, as_json: JsonOption = False, client: Admin) -> None:
    """End a member's grant, so that another member may be stopped.

    `member list` shows the holder. Before you revoke the grant of another holder, make sure that it
    will not stop the member.
    """
    request = models.GrantTarget(id=member)
    _print(client.change(routes.REVOKE_GRANT, request, None), as_json=as_json)


@commands.add("upgrade finalize", "--endpoints zk-1:8081")
def finalize_upgrade(*, as_json: JsonOption = False, client: Admin) -> None:
    """Enable the new release's formats. This cannot be undone.

    Afterward, releases with a lower feature level cannot start. Run it when all members are upgraded
    and the release has proved itself, and at the latest before the next upgrade.
    """
    _print(client.change(routes.FINALIZE_UPGRADE, models.FinalizeUpgrade(), None), as_json=as_json)


@commands.add("leader transfer", "3")
def transfer(
    member: Annotated[
        int | None, typer.Argument(help="ID of the new leader. Default: chosen automatically.")
    ] = None,
    *,
    as_json: JsonOption = False,
    client: Admin,
) -> None:
    """Transfer leadership to another voter."""
    _print(client.transfer(member or 0), as_json=as_json)


@commands.add("snapshot create", "--endpoints zk-2:8081")
def create_snapshot(*, as_json: JsonOption = False, client: SnapshotAdmin) -> None:
    """Take a snapshot on a member.

    Acts on the first address in --endpoints. The command waits as long as the snapshot advances: --timeout limits
    only the time without progress.
    """
    with progress_bar("Requesting a snapshot") as progress:
        snapshot = client.take_snapshot(client.access.endpoints[0], progress)
    _print(snapshot, as_json=as_json)


def _endpoint_of(
    client: LeaderClient, member: int | None, diagnostics: Diagnostics | None = None
) -> str:
    """Return the admin address of the member that a command disconnects clients from. Never guess among several."""
    if member is not None:
        return (diagnostics or Diagnostics(client.access)).endpoint_of(member)
    if len(endpoints := client.access.endpoints) > 1:
        raise typer.BadParameter(
            f"pass a member ID, because --endpoints has {len(endpoints)} addresses"
        )
    return endpoints[0]


def _print(response: Mapping[str, object], *, as_json: bool) -> None:
    print_result(response, format_fields(response), as_json=as_json)


def _error_json(error: AdminError) -> dict[str, Any]:
    fields = {"code": error.code, "message": str(error), "hint": error.hint}
    return {"error": {**fields, **error.details}}
