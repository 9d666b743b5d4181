"""Commands that manage quotas."""

from collections.abc import Mapping
from typing import Annotated, Final

import typer

from raftkeeper.cli.commands import JsonOption
from raftkeeper.cli.durations import size_option
from raftkeeper.cli.output import format_fields, print_json, print_result
from raftkeeper.cli.znodes.context import Context
from raftkeeper.cli.znodes.table import PathArgument, ZnodeCommands
from raftkeeper.client.errors import ClientError, InvalidArgument
from raftkeeper.client.znodes import quotas
from raftkeeper.client.znodes.quotas import BYTES, BYTES_HARD, COUNT, COUNT_HARD, UNLIMITED
from raftkeeper.protocol.failures import Failure

LIMIT_FIELDS: Final = {
    COUNT: "soft_znodes",
    BYTES: "soft_bytes",
    COUNT_HARD: "hard_znodes",
    BYTES_HARD: "hard_bytes",
}
LIMIT_MAX: Final = (1 << 63) - 1
NOT_ENFORCED: Final = (
    "hard limits have no effect, because features.enforce_quotas is off on this member"
)
ENFORCE_HINT: Final = (
    "turn it on for every member; see docs/operating/confining-applications.md#limit-its-size"
)

commands = ZnodeCommands()


@commands.define("listquota", "/app", subcommand="quota show")
def show_quota(context: Context, path: PathArgument, *, as_json: JsonOption = False) -> None:
    """Show the limits and the usage of a quota."""
    path = context.resolve(path)
    found = quotas.read_quota(context.client, path)
    if found and not context.is_zkcli and _is_ignored(context, found[0]):
        context.notify(f"warning: {NOT_ENFORCED}")
    if as_json or not context.in_shell:
        fields = _describe(path, found)
        print_result(fields, format_fields(fields), as_json=as_json)
        return
    context.notify(f"absolute path is {quotas.limits_path(path)}")
    if found is None:
        context.notify(f"quota for {path} does not exist.")
        return
    for label, amounts in zip(("quota", "stat"), found, strict=True):
        context.print_line(f"Output {label} for {path} {quotas.format_amounts(amounts)}")


@commands.define("setquota", "/app --hard-znodes 100000", subcommand="quota set")
def set_quota(
    context: Context,
    path: PathArgument,
    *,
    soft_znodes: Annotated[
        int | None,
        typer.Option(
            "--soft-znodes", "-n", help="Record a limit on znodes. Exceeding it has no effect."
        ),
    ] = None,
    soft_bytes: Annotated[
        int | None,
        size_option(
            "--soft-bytes",
            "-b",
            help="Record a limit on data bytes. Exceeding it has no effect.",
        ),
    ] = None,
    hard_znodes: Annotated[
        int | None,
        typer.Option(
            "--hard-znodes",
            "-N",
            help="Reject writes that would take the subtree over this many znodes.",
        ),
    ] = None,
    hard_bytes: Annotated[
        int | None,
        size_option(
            "--hard-bytes",
            "-B",
            help="Reject writes that would take the subtree over this many bytes of data.",
        ),
    ] = None,
    as_json: JsonOption = False,
) -> None:
    """Limit the znode count or the data bytes of a subtree.

    Hard limits need features.enforce_quotas, or enforceQuota on ZooKeeper. As in ZooKeeper,
    everyone can change a new quota until you set the ACLs of its znodes under /zookeeper/quota.
    """
    path = context.resolve(path)
    given = zip(LIMIT_FIELDS, (soft_znodes, soft_bytes, hard_znodes, hard_bytes), strict=True)
    limits = {name: value for name, value in given if value is not None}
    if not limits:
        raise InvalidArgument("no limit was given; pass at least one of -n, -b, -N and -B")
    for name, value in limits.items():
        lowest = 1 if name in {COUNT, COUNT_HARD} else 0
        if not lowest <= value <= LIMIT_MAX:
            raise InvalidArgument(f"invalid limit {value}; expected {lowest} to {LIMIT_MAX}")
    is_ignored = _is_ignored(context, limits)
    # Scripts that were written for ZooKeeper's shell must keep running.
    if is_ignored and not context.in_shell:
        raise ClientError(NOT_ENFORCED, ENFORCE_HINT, Failure.REJECTED)
    quotas.set_quota(context.client, path, limits)
    if is_ignored:
        context.notify(f"warning: {NOT_ENFORCED}")
    found = quotas.read_quota(context.client, path)
    current, usage = found or ({}, {})
    for used, hard in ((COUNT, COUNT_HARD), (BYTES, BYTES_HARD)):
        if any(0 <= current.get(name, UNLIMITED) < usage.get(used, 0) for name in (used, hard)):
            context.notify(f"[Warning]: {path} already exceeds its {used} quota: {usage[used]}")
    if as_json:
        print_json(_describe(path, found))


@commands.define("delquota", "/app", "/app --hard-znodes", subcommand="quota delete")
def delete_quota(
    context: Context,
    path: PathArgument,
    *,
    soft_znodes: Annotated[
        bool, typer.Option("--soft-znodes", "-n", help="Remove only the soft limit on znodes.")
    ] = False,
    soft_bytes: Annotated[
        bool, typer.Option("--soft-bytes", "-b", help="Remove only the soft limit on data bytes.")
    ] = False,
    hard_znodes: Annotated[
        bool, typer.Option("--hard-znodes", "-N", help="Remove only the hard limit on znodes.")
    ] = False,
    hard_bytes: Annotated[
        bool, typer.Option("--hard-bytes", "-B", help="Remove only the hard limit on data bytes.")
    ] = False,
    as_json: JsonOption = False,
) -> None:
    """Remove a quota, or some of its limits."""
    path = context.resolve(path)
    given = zip(LIMIT_FIELDS, (soft_znodes, soft_bytes, hard_znodes, hard_bytes), strict=True)
    if quotas.read_quota(context.client, path) is None:
        context.notify(f"Quota does not exist for {path}")
    elif removed := {name: UNLIMITED for name, is_set in given if is_set}:
        quotas.change_limits(context.client, path, removed)
    else:
        quotas.delete_quota(context.client, path)
    if as_json:
        print_json(_describe(path, quotas.read_quota(context.client, path)))


def _is_ignored(context: Context, limits: Mapping[str, int]) -> bool:
    """Return whether there is a hard limit, and the server says that it enforces none. ZooKeeper does not say."""
    is_hard = any(limits.get(name, UNLIMITED) != UNLIMITED for name in (COUNT_HARD, BYTES_HARD))
    return is_hard and context.client.describe_server().enforces_quotas is False


def _describe(path: str, quota: tuple[quotas.Amounts, quotas.Amounts] | None) -> dict[str, object]:
    limits, usage = quota or ({}, {})
    return {
        "path": path,
        "znodes": usage.get(COUNT),
        "bytes": usage.get(BYTES),
        **{
            field: None if limits.get(name, UNLIMITED) == UNLIMITED else limits[name]
            for name, field in LIMIT_FIELDS.items()
        },
    }
