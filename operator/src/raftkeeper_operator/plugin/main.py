"""Argument parsing and entry point of `kubectl raftkeeper`."""

import argparse
import os
import re
import signal
import sys
from collections.abc import Sequence
from typing import IO

from rich.console import Console

from raftkeeper_operator.api.scalars import parse_seconds_ms
from raftkeeper_operator.plugin import commands
from raftkeeper_operator.plugin.commands import CommandContext, TimedOut
from raftkeeper_operator.plugin.kubectl import Kubectl
from raftkeeper_operator.plugin.recover import RecoverOptions, recover
from raftkeeper_operator.plugin.resources_api import KubeconfigApi, Object, RequestFailed
from raftkeeper_operator.plugin.web_console import ConsoleOptions, run_console

FAILED, TIMED_OUT = 1, 3
PIPE_WIDTH = 100_000
"""Console width for piped output, large enough that no line is wrapped."""
TRANSFER_TIMEOUT_S = 60.0
PLAN_TIMEOUT_S = 1_800.0
BACKUP_TIMEOUT_S = 3_600.0
CUTOVER_TIMEOUT_S = 1_800.0


def main(arguments: Sequence[str] | None = None) -> int:
    """Run a command and return the exit status: 0 on success, 1 on failure, 3 on timeout."""
    parser, words = build_parser(), sys.argv[1:] if arguments is None else arguments
    # An unset variable must not select the default namespace, survivor or destination.
    for previous, word in zip(("", *words), words, strict=False):
        if not word or re.fullmatch("--[a-z-]+=", word):
            parser.error(f"the value after {word or previous or parser.prog} is empty")
    parsed = parser.parse_args(words)
    if parsed.command == "console":
        # Treat these signals like Ctrl-C, so that the console pod is deleted when the terminal closes.
        for name in ("SIGINT", "SIGTERM", "SIGHUP"):
            if hasattr(signal, name):
                signal.signal(getattr(signal, name), signal.default_int_handler)
    try:
        api = KubeconfigApi(parsed.kubeconfig, parsed.context, parsed.namespace)
        given = {"kubeconfig": parsed.kubeconfig, "context": parsed.context}
        flags = tuple(f"--{key}={value}" for key, value in given.items() if value)
        kubectl = Kubectl(["kubectl", *flags, f"--namespace={api.namespace}"])
        run(parsed, CommandContext(api, open_console(), kubectl=kubectl, kubeconfig_flags=flags))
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
    """Create a console that wraps at the terminal width, and never wraps piped output."""
    console = Console(highlight=False, file=file)
    return console if console.is_terminal else Console(highlight=False, file=file, width=PIPE_WIDTH)


def build_parser() -> argparse.ArgumentParser:
    """Build the parser for all subcommands."""
    parser = argparse.ArgumentParser(
        prog="kubectl raftkeeper",
        description="Inspect and manage RaftKeeper clusters.",
    )
    _add_kubeconfig_flags(parser, None)
    subparsers = parser.add_subparsers(dest="command", required=True, metavar="COMMAND")

    def add(name: str, text: str) -> argparse.ArgumentParser:
        command = subparsers.add_parser(name, help=text)
        # As in kubectl, accept the kubeconfig flags after the subcommand as well as before it.
        _add_kubeconfig_flags(command, argparse.SUPPRESS)
        return command

    status = add("status", "show the status of one cluster, or list all clusters")
    status.add_argument("name", nargs="?", help="cluster name; omit to list all clusters")

    members = add("members", "list the members of a cluster")
    members.add_argument("name", help="cluster name")

    plan = add("plan", "show the operator's next action, or what is blocking it")
    plan.add_argument("name", help="cluster name")
    plan.add_argument(
        "-w",
        "--watch",
        action="store_true",
        help="keep printing the operator's next action until the cluster is reconciled",
    )
    _add_timeout(plan, PLAN_TIMEOUT_S)

    transfer = add("transfer", "transfer leadership to another member")
    transfer.add_argument("name", help="cluster name")
    transfer.add_argument(
        "--to", help="pod name or member ID of the new leader (default: chosen by the operator)"
    )
    _add_timeout(transfer, TRANSFER_TIMEOUT_S)

    restart = add("restart", "restart all members, one at a time")
    restart.add_argument("name", help="cluster name")

    cutover = add("cutover", "finish an import; unless it is a takeover, stop the writers first")
    cutover.add_argument("name", help="cluster name")
    cutover.add_argument(
        "--cancel", action="store_true", help="cancel a cutover that has not completed"
    )
    _add_timeout(cutover, CUTOVER_TIMEOUT_S)

    _add_recover(add("recover", "force a recovery from one member's data; writes may be lost"))
    _add_backup(add("backup", "create an on-demand backup"))
    _add_console(add("console", "open the web console, which runs in a temporary pod"))
    return parser


def _add_timeout(parser: argparse.ArgumentParser, default_s: float) -> None:
    def parse(text: str) -> float:
        try:
            return parse_seconds_ms(text) / 1000
        except ValueError as error:
            raise argparse.ArgumentTypeError(str(error)) from None

    parser.add_argument(
        "--timeout",
        type=parse,
        default=default_s,
        metavar="DURATION",
        help="maximum time to wait, such as 90s or 5m (default: %(default)gs)",
    )


def _add_kubeconfig_flags(parser: argparse.ArgumentParser, default: str | None) -> None:
    parser.add_argument(
        "-n",
        "--namespace",
        default=default,
        help="namespace of the cluster (default: from the kubeconfig context)",
    )
    parser.add_argument("--context", default=default, help="kubeconfig context to use")
    parser.add_argument(
        "--kubeconfig", default=default, help="path to the kubeconfig file (default: $KUBECONFIG)"
    )


def _add_recover(parser: argparse.ArgumentParser) -> None:
    parser.description = (
        "Create a new ensemble from one member's data, after a majority is lost or the volumes "
        "were restored or moved. Shows every copy and what will be lost, and asks first."
    )
    parser.add_argument("name", help="cluster name")
    parser.add_argument(
        "--restored",
        action="store_true",
        help="the volumes are restored from earlier copies: first stop serving clients, even if "
        "there is a leader; only a recovery ends that",
    )
    parser.add_argument(
        "--survivor",
        metavar="POD",
        default="",
        help="keep this pod's data, without waiting for the other pods (default: the most recent copy)",
    )
    parser.add_argument(
        "-y", "--yes", action="store_true", help="accept the loss of writes without asking"
    )
    parser.add_argument(
        "--accept-older-copy",
        action="store_true",
        help="do not ask if another copy is, or may be, more recent than the survivor's; --yes "
        "does not cover that",
    )
    _add_timeout(parser, RecoverOptions().timeout_s)


def _add_backup(backup: argparse.ArgumentParser) -> None:
    backup.add_argument("name", help="cluster name")
    destination = backup.add_mutually_exclusive_group(required=True)
    destination.add_argument(
        "--to-claim", metavar="CLAIM", help="write the backup to this PersistentVolumeClaim"
    )
    destination.add_argument(
        "--to-bucket", metavar="BUCKET", help="write the backup to this S3 bucket"
    )
    destination.add_argument(
        "--from-schedule",
        metavar="SCHEDULE",
        help="write the backup to the destination of this RaftKeeperBackupSchedule",
    )
    backup.add_argument(
        "--path",
        default="",
        help="directory on the volume to write the backup to (with --to-claim)",
    )
    backup.add_argument(
        "--prefix",
        default="",
        help="prefix of the backup's object keys in the bucket (with --to-bucket)",
    )
    backup.add_argument("--endpoint", help="URL of the S3 endpoint (default: Amazon S3)")
    backup.add_argument("--region", help="region of the S3 bucket")
    backup.add_argument(
        "--credentials-secret",
        metavar="SECRET",
        help="Secret with S3 credentials (default: the backup pod's IAM role)",
    )
    backup.add_argument(
        "--no-wait", action="store_true", help="do not wait for the backup to finish"
    )
    _add_timeout(backup, BACKUP_TIMEOUT_S)


def _add_console(console: argparse.ArgumentParser) -> None:
    defaults = ConsoleOptions()
    console.epilog = (
        "To access znodes with credentials, set RAFTKEEPER_AUTH to digest:USER:PASSWORD or "
        "sasl:USER:PASSWORD."
    )
    console.add_argument("name", help="cluster name")
    console.add_argument(
        "--port",
        type=int,
        default=0,
        help="local port to serve the console on (default: any free port)",
    )
    console.add_argument(
        "--read-only",
        action="store_true",
        help="prevent changes to znodes and the ensemble from the console",
    )
    console.add_argument(
        "--no-browser",
        action="store_true",
        help="print the console's sign-in link without opening a browser",
    )
    console.add_argument(
        "--client-secret",
        metavar="SECRET",
        help="kubernetes.io/tls Secret with the client certificate that the console presents to the members",
    )
    console.add_argument(
        "--server",
        metavar="HOST:PORT",
        help="address that the console uses to read and edit znodes (default: the member pods; "
        "with TLS, the client Service)",
    )
    console.add_argument(
        "--memory",
        default=defaults.memory,
        help="memory limit of the console's pod (default: %(default)s)",
    )
    _add_timeout(console, defaults.timeout_s)


def _open_browser(url: str) -> None:
    # The URL works only once. Without a display, `webbrowser` would use it up by opening a text browser, so open a
    # browser only if there is a display.
    has_display = sys.platform != "linux" or bool(
        {"DISPLAY", "WAYLAND_DISPLAY"} & os.environ.keys()
    )
    if has_display and sys.stdout.isatty():
        import webbrowser

        webbrowser.open(url)


def run(parsed: argparse.Namespace, context: CommandContext) -> None:
    """Dispatch to the selected command."""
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
        case "cutover":
            commands.cut_over(context, parsed.name, cancel=parsed.cancel, timeout_s=parsed.timeout)
        case "recover":
            choices = RecoverOptions(
                restored=parsed.restored,
                survivor=parsed.survivor,
                yes=parsed.yes,
                accept_older_copy=parsed.accept_older_copy,
                timeout_s=parsed.timeout,
            )
            recover(context, parsed.name, choices)
        case "backup":
            destination = _destination(parsed, context)
            commands.backup(
                context,
                parsed.name,
                destination,
                wait=not parsed.no_wait,
                timeout_s=parsed.timeout,
            )
        case "console":
            options = ConsoleOptions(
                port=parsed.port,
                read_only=parsed.read_only,
                memory=parsed.memory,
                servers=parsed.server,
                client_secret=parsed.client_secret,
                auth=" ".join(os.environ.get("RAFTKEEPER_AUTH", "").split()),
                timeout_s=parsed.timeout,
            )
            open_link = (lambda _: None) if parsed.no_browser else _open_browser
            run_console(context, parsed.name, options, open_link)
        case _:
            raise RequestFailed(f"unknown command {parsed.command!r}")


def _destination(parsed: argparse.Namespace, context: CommandContext) -> Object:
    if parsed.from_schedule:
        return commands.destination_of_schedule(context, parsed.from_schedule)
    if parsed.to_claim:
        return {"volume": {"claimName": parsed.to_claim, "path": parsed.path}}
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
