"""Commands that create, change and delete znodes."""

import asyncio
import base64
import sys
from collections.abc import Iterable, Iterator
from typing import Annotated, Final, TypeVar

import typer

from raftkeeper.cli.commands import JsonOption
from raftkeeper.cli.durations import parse_duration_ms
from raftkeeper.cli.output import print_json, progress_bar
from raftkeeper.cli.plans import DryRunOption, PlanOption, YesOption, ask, format_plan
from raftkeeper.cli.znodes.context import INPUT_BYTES_MAX, Context, FrontEnd
from raftkeeper.cli.znodes.formats import parse_acl
from raftkeeper.cli.znodes.table import PathArgument, StatOption, VersionOption, ZnodeCommands
from raftkeeper.client.errors import ClientError, ListError, ZnodeError
from raftkeeper.client.znodes import subtree
from raftkeeper.client.znodes.client import ANY_VERSION, OPEN_ACL, CreateMode
from raftkeeper.local_input import read_stream
from raftkeeper.progress import Progress
from raftkeeper.protocol import wire
from raftkeeper.protocol.paths import describe_missing_parent, parent_of
from raftkeeper.protocol.plans import EnsembleRef, Plan, plan_deletion, versions_to_delete
from raftkeeper.transfer.importer import identify
from raftkeeper.wording import count

TTL_MS_MAX: Final = (1 << 40) - 1
UNDELETABLE: Final = frozenset({"/", "/zookeeper", "/zookeeper/config", "/zookeeper/quota"})
PARTLY_DELETED: Final = "The deletion did not finish: {path} may be partly deleted"
DELETING: Final = "Deleting znodes"
DATA_HELP: Final = (
    "Data to store in the znode. Outside the shell, pass - to read the data from standard input."
)

T = TypeVar("T")

commands = ZnodeCommands()


@commands.define("create", "--parents /app/config enabled", "--sequential /queue/item-")
def create(
    context: Context,
    path: PathArgument,
    data: Annotated[str | None, typer.Argument(help=DATA_HELP)] = None,
    acl: Annotated[
        str | None,
        typer.Argument(help="ACL entries, as scheme:id:permissions,... Default: open to anyone."),
    ] = None,
    *,
    parents: Annotated[
        bool,
        typer.Option("--parents", "-p", help="Create missing parent znodes, with an open ACL."),
    ] = False,
    sequential: Annotated[
        bool, typer.Option("--sequential", "-s", help="Append a sequence number to the name.")
    ] = False,
    ephemeral: Annotated[
        bool,
        typer.Option(
            "--ephemeral",
            "-e",
            help="Create an ephemeral znode. It exists until this command is interrupted, or until "
            "the shell exits.",
        ),
    ] = False,
    container: Annotated[
        bool,
        typer.Option(
            "--container",
            "-c",
            help="Create a container znode, which the server deletes once its last child is deleted.",
        ),
    ] = False,
    ttl_ms: Annotated[
        int | None,
        typer.Option(
            "--ttl",
            "-t",
            metavar="DURATION",
            parser=lambda text: parse_duration_ms(text, unit="ms"),
            help="Time to live: the server deletes the znode once it has no children and has not been modified"
            " for this long. A number without a unit is in milliseconds.",
        ),
    ] = None,
    as_json: JsonOption = False,
) -> None:
    """Create a znode and print its path."""
    mode = _create_mode(ttl_ms, sequential=sequential, ephemeral=ephemeral, container=container)
    path = context.resolve(path, is_prefix=sequential)
    entries = OPEN_ACL if acl is None else parse_acl(acl)
    value = None if data is None and context.in_shell else _read_data(context, data or "")
    try:
        if parents:
            context.client.ensure_path(path.rpartition("/")[0])
        created = context.client.create(path, value, entries, mode, ttl_ms or 0)
    except ZnodeError as error:
        if error.error != wire.NO_NODE or context.is_zkcli:
            raise
        raise ClientError(
            f"cannot create {path}: {_explain_missing(context, error.path)}"
        ) from error

    def print_path() -> None:
        if as_json:
            print_json({"path": created})
        else:
            context.print_name(f"Created {created}" if context.in_shell else created)

    if context.in_shell or not ephemeral:
        print_path()
        return
    with context.until_interrupted():
        print_path()
        sys.stdout.flush()
        context.expired.wait()
        raise ClientError(f"{created}: the session expired, so the znode was deleted")


def _explain_missing(context: Context, path: str) -> str:
    """Say which znode is missing after creating `path` failed with NONODE, and how to create it."""
    if parent_of(path) == "/":
        # The real root always exists, so this is a chroot. --parents creates nothing above it.
        chroot = context.client.server_path("/")
        return f"the chroot {chroot} does not exist; connect without it, and create it"
    return f"{describe_missing_parent(path)}; use --parents to create it too"


def _create_mode(
    ttl_ms: int | None, *, sequential: bool, ephemeral: bool, container: bool
) -> CreateMode:
    if container and (ephemeral or sequential):
        raise ClientError("a container (-c) cannot be ephemeral (-e) or sequential (-s)")
    if ttl_ms is not None:
        if ephemeral or container:
            raise ClientError("a TTL (-t) cannot be combined with ephemeral (-e) or container (-c)")
        if not 0 < ttl_ms <= TTL_MS_MAX:
            raise ClientError(f"invalid TTL {ttl_ms}; expected 1 to {TTL_MS_MAX} milliseconds")
        return CreateMode.TTL_SEQUENTIAL if sequential else CreateMode.TTL
    if ephemeral:
        return CreateMode.EPHEMERAL_SEQUENTIAL if sequential else CreateMode.EPHEMERAL
    if container:
        return CreateMode.CONTAINER
    return CreateMode.PERSISTENT_SEQUENTIAL if sequential else CreateMode.PERSISTENT


@commands.define(
    "set",
    "/app/config enabled",
    "/app/config - --version 3 < config.json",
    shell_only=("with_stat",),
)
def set_data(
    context: Context,
    path: PathArgument,
    data: Annotated[str, typer.Argument(help=DATA_HELP)],
    *,
    version: VersionOption = ANY_VERSION,
    is_base64: Annotated[
        bool, typer.Option("--base64", "-b", help="Decode the data from Base64.")
    ] = False,
    with_stat: StatOption = False,
    as_json: JsonOption = False,
) -> None:
    """Replace the data of a znode."""
    path, value = context.resolve(path), _read_data(context, data)
    if is_base64:
        try:
            value = base64.b64decode(b"".join(value.split()), validate=True)
        except ValueError as error:
            raise ClientError(f"the data is not valid Base64: {error}") from error
    stat = context.client.set(path, value, version)
    result = {"path": path, "version": stat.version}
    context.print_result(result, as_json=as_json, plain=f"version {stat.version}", in_shell="")
    if with_stat and not as_json:
        context.print_stat(stat)


@commands.define("delete", "/app/config", "--recursive /app")
def delete(
    context: Context,
    path: PathArgument,
    *,
    version: VersionOption = ANY_VERSION,
    recursive: Annotated[
        bool,
        typer.Option(
            "--recursive",
            "-r",
            help="Also delete all descendants. On a terminal, shows the plan and asks for "
            "confirmation.",
        ),
    ] = False,
    yes: YesOption = False,
    dry_run: DryRunOption = False,
    digest: PlanOption = "",
) -> None:
    """Delete a znode."""
    if recursive:
        _delete_subtree(context, path, version, subtree.BATCH, digest, yes=yes, dry_run=dry_run)
    elif dry_run or digest:
        raise ClientError(f"{'--dry-run' if dry_run else '--plan'} requires --recursive")
    else:
        context.client.delete(context.resolve(path), version)


@commands.define("deleteall")
def delete_all(
    context: Context,
    path: PathArgument,
    *,
    batch: Annotated[
        int,
        typer.Option("--batch", "-b", min=0, help="Number of delete requests to send at a time."),
    ] = subtree.BATCH,
    yes: YesOption = False,
    dry_run: DryRunOption = False,
    digest: PlanOption = "",
) -> None:
    """Delete a znode and all its descendants."""
    _delete_subtree(context, path, ANY_VERSION, max(batch, 1), digest, yes=yes, dry_run=dry_run)


def _delete_subtree(
    context: Context,
    argument: str,
    version: int,
    batch: int,
    digest: str,
    *,
    yes: bool,
    dry_run: bool,
) -> None:
    """Delete a subtree, asking for confirmation unless `yes` or `digest` is set.

    Only the znodes of the plan are deleted, so znodes that are created or changed later survive. A subtree that
    is too wide to list has no plan, and requires `yes`.
    """
    path, client = context.resolve(argument), context.client
    if client.server_path(path) in UNDELETABLE:
        raise ClientError(f"{path} cannot be deleted; delete the subtrees under it instead")
    # Except in the interactive shell, reject an empty path component. Otherwise "/app/$NAME" with an unset variable
    # would delete all of /app.
    if context.front_end is not FrontEnd.PROMPT and (argument.endswith("/") or "//" in argument):
        raise ClientError(
            f"{argument} contains an empty znode name, so nothing was deleted; "
            f"if you mean {path}, pass exactly that path"
        )

    asks = context.is_attended and not (yes or digest)
    cluster_id = asyncio.run(identify(context.options)) if asks or dry_run or digest else ""

    def make_plan(stage: str) -> Plan:
        with progress_bar(stage) as progress:
            found = _counted(subtree.walk_all(client, path), progress, stage)
            znodes = ((znode.path, znode.stat) for znode in found)
            return plan_deletion(path, EnsembleRef(cluster_id, context.options.addresses), znodes)

    try:
        plan = make_plan("Listing znodes")
    except ListError as error:
        if not error.is_too_large:
            raise
        if not yes or dry_run or digest:
            children = client.stat(error.path).children
            raise ClientError(
                f"nothing was deleted, because {error.path} has too many children to list ({children:,}) within "
                f"the server's client.unsent_bytes_max; to delete {path} without a plan, pass --yes, "
                "and neither --dry-run nor --plan"
            ) from error
        _delete_without_plan(context, path, version, batch)
        return
    versions = dict(versions_to_delete(plan))
    if version not in {ANY_VERSION, versions[path]}:
        raise ZnodeError(wire.BAD_VERSION, path)
    if dry_run:
        print(format_plan(plan, in_full=True))
        return
    what = f"{count(len(plan.steps), 'znode')} at {path}"
    if digest and digest != plan.digest:
        raise ClientError(
            f"nothing was deleted, because the plan is now {plan.digest}, not {digest}; review it with --dry-run"
        )
    if asks:
        print(format_plan(plan), file=sys.stderr)
        if not ask(f"Delete {what}?"):
            raise ClientError("canceled; nothing was deleted")
        # A delete request can check only the version, which does not reveal that a znode was recreated.
        if changed := set(make_plan("Checking for changes").steps).difference(plan.steps):
            raise ClientError(
                f"nothing was deleted, because {min(changed).subject} was created or changed after the plan was made"
            )
    is_zkcli = context.front_end is FrontEnd.ZKCLI_SCRIPT
    if not is_zkcli:
        context.notify(f"Deleting {what}")
    try:
        with progress_bar(DELETING) as progress:
            paths = _counted(versions, progress, DELETING, len(versions))
            # ZooKeeper's deleteall ignores versions, and scripts rely on it to delete subtrees that are in use.
            subtree.delete_all(client, paths, batch, None if is_zkcli else versions)
    except (ClientError, KeyboardInterrupt) as error:
        context.notify(PARTLY_DELETED.format(path=path))
        if isinstance(error, ZnodeError) and error.error in {wire.NOT_EMPTY, wire.BAD_VERSION}:
            change = "gained children" if error.error == wire.NOT_EMPTY else "changed"
            raise ClientError(
                f"{error.path} {change} during the deletion; repeat the command to delete the rest"
            ) from error
        raise
    if not is_zkcli:
        context.notify(f"Deleted {what}")


def _delete_without_plan(context: Context, path: str, version: int, batch: int) -> None:
    """Delete a subtree of any width, including the znodes that are created or changed meanwhile."""
    if version not in {ANY_VERSION, context.client.stat(path).version}:
        raise ZnodeError(wire.BAD_VERSION, path)
    context.notify(f"Deleting {path} without a plan, because it is too large to list")
    try:
        with progress_bar(DELETING) as progress:
            paths = subtree.delete_unlisted(context.client, path, batch)
            deleted = sum(1 for _ in _counted(paths, progress, DELETING))
    except (ClientError, KeyboardInterrupt):
        context.notify(PARTLY_DELETED.format(path=path))
        raise
    context.notify(f"Deleted {count(deleted, 'znode')} at {path}")


def _counted(znodes: Iterable[T], progress: Progress, stage: str, total: int = 0) -> Iterator[T]:
    """Yield the znodes, and report their number after each batch."""
    for done, znode in enumerate(znodes, 1):
        if done % subtree.BATCH == 0:
            progress(stage, done, total)
        yield znode


def _read_data(context: Context, argument: str) -> bytes:
    if argument == "-" and not context.in_shell:
        try:
            return read_stream(sys.stdin.buffer, "standard input", INPUT_BYTES_MAX)
        except OSError as error:
            raise ClientError(f"cannot read standard input: {error.strerror}") from error
    return argument.encode(errors="surrogateescape")
