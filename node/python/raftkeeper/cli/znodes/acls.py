"""Commands that read and replace ACLs."""

from typing import Annotated

import typer

from raftkeeper.cli.commands import JsonOption
from raftkeeper.cli.failures import reporting_outcome
from raftkeeper.cli.output import print_json, terminal_safe
from raftkeeper.cli.znodes.context import Context
from raftkeeper.cli.znodes.table import PathArgument, StatOption, VersionOption, ZnodeCommands
from raftkeeper.client.outcome import ACL_CHANGES
from raftkeeper.client.znodes.client import ANY_VERSION
from raftkeeper.client.znodes.subtree import list_subtree
from raftkeeper.client.znodes.subtree_writes import set_all_acls
from raftkeeper.protocol.wire import format_permissions

commands = ZnodeCommands()


@commands.define("getAcl", "/app", subcommand="acl get", shell_only=("with_stat",))
def get_acl(
    context: Context,
    path: PathArgument,
    *,
    with_stat: StatOption = False,
    as_json: JsonOption = False,
) -> None:
    """Print the ACL of a znode."""
    path = context.resolve(path)
    acl, stat = context.client.get_acl(path)
    entries = [(item.scheme, item.identity, format_permissions(item.permissions)) for item in acl]
    if as_json:
        listed = [dict(zip(("scheme", "id", "permissions"), item, strict=True)) for item in entries]
        print_json({"path": path, "acl": listed, "acl_version": stat.aversion})
        return
    for scheme, name, letters in entries:
        identity = terminal_safe(name)  # also in a pipe, which `kubectl exec` copies to a terminal
        if context.in_shell:
            context.print_line(f"'{scheme},'{identity}")
            context.print_line(f": {letters}")
        else:
            context.print_line(f"{scheme}:{identity}:{letters}")
    if with_stat:
        context.print_stat(stat)


@commands.define(
    "setAcl", "/app sasl:app:cdrwa,world:anyone:r", subcommand="acl set", shell_only=("with_stat",)
)
def set_acl(
    context: Context,
    path: PathArgument,
    acl: Annotated[
        str, typer.Argument(help="Comma-separated ACL entries, each scheme:id:permissions.")
    ],
    *,
    version: VersionOption = ANY_VERSION,
    recursive: Annotated[
        bool,
        typer.Option("--recursive", "-r", "-R", help="Also replace the ACLs of all descendants."),
    ] = False,
    with_stat: StatOption = False,
    as_json: JsonOption = False,
) -> None:
    """Replace the ACL of a znode.

    The permissions are c (create), d (delete), r (read), w (write) and a (admin). --version refers to
    the ACL's version.
    """
    changed = 1
    if recursive:
        with reporting_outcome(ACL_CHANGES) as outcome:
            path, entries = context.resolve(path), context.parse_acl(acl)
            # List the whole subtree before changing any ACL, because the new ACL may deny read access.
            paths = list_subtree(context.client, path)
            set_all_acls(context.client, paths, entries, version, outcome)
        changed = outcome.made
    else:
        path, entries = context.resolve(path), context.parse_acl(acl)
        stat = context.client.set_acl(path, entries, version)
        if with_stat and not as_json:
            context.print_stat(stat)
    if as_json:
        print_json({"path": path, "znodes": changed})
