"""The command line of `kubectl raftkeeper`. Errors are one line, never a stack trace."""

import argparse
import sys
from collections.abc import Sequence
from typing import IO

from rich.console import Console

from raftkeeper_operator.plugin import commands
from raftkeeper_operator.plugin.commands import CommandContext, TimedOut
from raftkeeper_operator.plugin.resources_api import KubeconfigApi, Object, RequestFailed

FAILED, TIMED_OUT = 1, 3
PIPE_WIDTH = 100_000
"""In characters; more than all messages in a cluster's status together."""
TRANSFER_TIMEOUT_S = 60.0
PLAN_TIMEOUT_S = 1_800.0
BACKUP_TIMEOUT_S = 3_600.0


def main(arguments: Sequence[str] | None = None) -> int:
    """Runs a command. The exit code is 1 when it was refused, and 3 when it was not finished in time."""
    parsed = build_parser().parse_args(arguments)
    try:
        api = KubeconfigApi(parsed.kubeconfig, parsed.context, parsed.namespace)
        run(parsed, CommandContext(api, open_console()))
    except RequestFailed as error:
        sys.stderr.write(f"kubectl raftkeeper: {error}\n")
        return FAILED
    except TimedOut as error:
        sys.stderr.write(f"kubectl raftkeeper: {error}\n")
        return TIMED_OUT
    except KeyboardInterrupt:
        return 130
    return 0


def open_console(file: IO[str] | None = None) -> Console:
    """As wide as the terminal. Lines in a pipe are never cut, because another program reads them."""
    console = Console(highlight=False, file=file)
    return console if console.is_terminal else Console(highlight=False, file=file, width=PIPE_WIDTH)


def build_parser() -> argparse.ArgumentParser:
    """All commands and flags."""
    parser = argparse.ArgumentParser(
        prog="kubectl raftkeeper",
        description="Shows RaftKeeper clusters, and sends requests to their operator.",
    )
    _add_access(parser, None)
    commands_of = parser.add_subparsers(dest="command", required=True, metavar="COMMAND")

    def add(name: str, text: str) -> argparse.ArgumentParser:
        command = commands_of.add_parser(name, help=text)
        # As with kubectl, these flags may also follow the command.
        _add_access(command, argparse.SUPPRESS)
        return command

    status = add("status", "show one cluster in full, or all clusters in a table")
    status.add_argument("name", nargs="?")

    members = add("members", "show the members of a cluster")
    members.add_argument("name")

    plan = add("plan", "show what the operator does next, or what it waits for")
    plan.add_argument("name")
    plan.add_argument(
        "-w", "--watch", action="store_true", help="show every step until nothing is left to do"
    )
    plan.add_argument("--timeout", type=float, default=PLAN_TIMEOUT_S, help="seconds")

    transfer = add("transfer", "make another member the leader")
    transfer.add_argument("name")
    transfer.add_argument("--to", help="pod or member id of the new leader; default: the best one")
    transfer.add_argument("--timeout", type=float, default=TRANSFER_TIMEOUT_S, help="seconds")

    restart = add("restart", "restart all members, one at a time")
    restart.add_argument("name")

    _add_backup(add("backup", "make a backup now"))
    return parser


def _add_access(parser: argparse.ArgumentParser, default: str | None) -> None:
    parser.add_argument(
        "-n", "--namespace", default=default, help="default: the namespace of the context"
    )
    parser.add_argument("--context", default=default, help="context of the kubeconfig")
    parser.add_argument(
        "--kubeconfig", default=default, help="path of the kubeconfig; default: KUBECONFIG"
    )


def _add_backup(backup: argparse.ArgumentParser) -> None:
    backup.add_argument("name", help="name of the cluster")
    where = backup.add_mutually_exclusive_group(required=True)
    where.add_argument("--to-claim", metavar="CLAIM", help="store it in this PersistentVolumeClaim")
    where.add_argument("--to-bucket", metavar="BUCKET", help="store it in this S3 bucket")
    where.add_argument(
        "--from-schedule",
        metavar="SCHEDULE",
        help="store it where this schedule stores its backups",
    )
    backup.add_argument("--path", default="", help="folder in the volume")
    backup.add_argument("--prefix", default="", help="prefix of the keys in the bucket")
    backup.add_argument("--endpoint", help="URL of the S3 service; default: Amazon S3")
    backup.add_argument("--region")
    backup.add_argument("--credentials-secret", metavar="SECRET")
    backup.add_argument("--no-wait", action="store_true", help="do not wait until the backup ends")
    backup.add_argument("--timeout", type=float, default=BACKUP_TIMEOUT_S, help="seconds")


def run(parsed: argparse.Namespace, context: CommandContext) -> None:
    """Runs the command that the user has typed."""
    match parsed.command:
        case "status":
            commands.status(context, parsed.name)
        case "members":
            commands.members(context, parsed.name)
        case "plan":
            commands.plan(context, parsed.name, watch=parsed.watch, timeout_s=parsed.timeout)
        case "transfer":
            commands.transfer(context, parsed.name, parsed.to, parsed.timeout)
        case "restart":
            commands.restart(context, parsed.name)
        case "backup":
            destination = _destination(parsed, context)
            commands.backup(
                context,
                parsed.name,
                destination,
                wait=not parsed.no_wait,
                timeout_s=parsed.timeout,
            )
        case _:
            raise RequestFailed(f"{parsed.command} is not a command")


def _destination(parsed: argparse.Namespace, context: CommandContext) -> Object:
    if parsed.from_schedule:
        return commands.destination_of_schedule(context, parsed.from_schedule)
    if parsed.to_claim:
        return {"volume": {"claimName": parsed.to_claim, "path": parsed.path}}
    if not parsed.credentials_secret:
        raise RequestFailed(
            "--to-bucket needs --credentials-secret: a Secret with AWS_ACCESS_KEY_ID"
        )
    given = {
        "bucket": parsed.to_bucket,
        "prefix": parsed.prefix,
        "endpoint": parsed.endpoint,
        "region": parsed.region,
        "credentialsSecret": parsed.credentials_secret,
    }
    return {"s3": {key: value for key, value in given.items() if value is not None}}


if __name__ == "__main__":
    sys.exit(main())
