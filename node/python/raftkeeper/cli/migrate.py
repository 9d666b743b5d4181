"""The `migrate` command."""

import asyncio
import os
import signal
import sys
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Annotated, NoReturn

import typer

from raftkeeper.cli.commands import Commands, JsonOption, OptionGroup, ResultFileOption
from raftkeeper.cli.connection import (
    TOKEN_VARIABLE,
    AdminCaOption,
    AdminCertificateOption,
    AdminKeyOption,
    Credentials,
    TokenFileOption,
    parse_credentials,
    parse_servers,
)
from raftkeeper.cli.output import print_result, print_text, terminal_safe, write_result_file
from raftkeeper.client.admin import Access, AdminClient, AdminError, build_tls, read_token
from raftkeeper.client.errors import ClientError
from raftkeeper.client.session import Server
from raftkeeper.migration.live import supervised
from raftkeeper.migration.live.migration import Migration, MigrationOptions
from raftkeeper.migration.live.ownership import ALREADY_COMPLETE
from raftkeeper.protocol.addresses import PORT_MAX, format_address
from raftkeeper.server.node_error import EXIT_FAILED, EXIT_OK

EXIT_RESUMABLE = 3
"""Exit code for a migration that was interrupted before the cutover."""

PROGRESS_INTERVAL_S = 30.0
"""Interval between progress lines when standard error is not a terminal."""

POLL_S = 0.1
"""Interval between reads of --cut-over-file. It is short because any delay lengthens the write pause."""

PathOption = Annotated[str, typer.Option(help="Migrate only the subtree at this path.")]

commands = Commands(errors=(AdminError, ClientError))


def _target(
    target: Annotated[
        str, typer.Argument(help="Client addresses of the target ensemble: host:port,...")
    ],
    *,
    target_auth: Annotated[
        list[str] | None,
        typer.Option(
            metavar="SCHEME:SECRET",
            help="Superuser credentials for the target. Defaults to --auth, unless you use "
            "--admin-port. Not needed if you run the command on the host of a target member.",
        ),
    ] = None,
    target_ca: Annotated[
        Path | None,
        typer.Option(help="CA certificate to verify the target's client port. Enables TLS."),
    ] = None,
    target_certificate: Annotated[
        Path | None, typer.Option(help="TLS client certificate for the target.")
    ] = None,
    target_key: Annotated[
        Path | None, typer.Option(help="Private key of --target-certificate.")
    ] = None,
    admin_port: Annotated[
        int | None,
        typer.Option(
            min=1,
            max=PORT_MAX,
            metavar="PORT",
            help="Become a superuser of the target through the admin API on this port of its members.",
        ),
    ] = None,
    token_file: TokenFileOption = None,
    ca: AdminCaOption = None,
    certificate: AdminCertificateOption = None,
    key: AdminKeyOption = None,
) -> Server:
    def fetch_token(host: str) -> bytes:
        # Read the files on every call, because they may be rotated during a migration that takes days.
        token = read_token(token_file, os.environ.get(TOKEN_VARIABLE, ""))
        client = AdminClient(Access((), token, build_tls(ca, certificate, key)))
        return client.superuser_token(format_address(host, admin_port or 0))

    tls = build_tls(target_ca, target_certificate, target_key)
    addresses, identities = parse_servers(target, "TARGET"), parse_credentials(target_auth)
    return Server(addresses, identities, tls, fetch_token if admin_port else None)


Target = Annotated[Server, OptionGroup(_target)]


@commands.add(
    "migrate", "zk-1:2181,zk-2:2181 rk-1:2181 --dry-run", "zk-1:2181 rk-1:2181 --path /app"
)
def migrate(
    source: Annotated[
        str, typer.Argument(help="Client addresses of the source ensemble: host:port,...")
    ],
    *,
    path: PathOption = "/",
    resume: Annotated[
        bool,
        typer.Option(
            "--resume",
            help="Continue the target's unfinished migration of this path, if it has one. Deletes "
            "znodes on the target that do not exist on the source. Does nothing after a complete migration.",
        ),
    ] = False,
    cut_over: Annotated[
        bool,
        typer.Option(
            "--cut-over",
            help="Cut over as soon as the initial copy is complete. Stop all writes to the source first.",
        ),
    ] = False,
    cut_over_file: Annotated[
        Path | None, typer.Option(hidden=True, help="Cut over when this file contains `true`.")
    ] = None,
    dry_run: Annotated[
        bool, typer.Option("--dry-run", help="Read and check the source without writing anything.")
    ] = False,
    skip_source_check: Annotated[
        bool,
        typer.Option(
            "--skip-source-check",
            help="Migrate from a RaftKeeper 2.x member even if clients are connected to it. The "
            "migration advances that member's zxid beyond the other members', so its clients "
            "can no longer fail over to them.",
        ),
    ] = False,
    as_json: JsonOption = False,
    result_file: ResultFileOption = None,
    credentials: Credentials,
    new: Target,
) -> None:
    """Copy the znodes of a live ensemble into RaftKeeper.

    The source can be ZooKeeper, ClickHouse Keeper or RaftKeeper. --auth, --ca, --certificate and
    --key apply to the source.

    After the initial copy, changes are replicated continuously. Once the writers have stopped,
    press Enter or send SIGUSR1 to cut over; both sides are then compared. Progress is recorded in
    the target, so --resume continues after Ctrl-C or a crash, and never repeats a complete migration.

    Exits with 0 if the target matches the source, 1 if it does not, and 3 if interrupted before the
    cutover.
    """
    old = replace(credentials, addresses=parse_servers(source, "SOURCE"))
    if not new.identities and new.fetch_token is None:
        new = replace(new, identities=old.identities)
    options = MigrationOptions(
        old, new, path, resume, dry_run, cut_over, verify_source=not skip_source_check
    )
    migration = Migration(options, log)
    outcome = migration.outcome
    try:
        summary = asyncio.run(_run(migration, cut_over_file))
    except ClientError as error:
        log(f"raftkeeper: {error}")
        _finish(
            result_file, EXIT_FAILED, str(error), cutover_failed=migration.changes.writers_stopped
        )
    if summary == ALREADY_COMPLETE:
        print_result({"done": True, "message": summary}, summary, as_json=as_json)
    else:
        print_result(outcome.as_json(), outcome.as_text(), as_json=as_json)
    findings = outcome.findings
    if summary or (
        dry_run and summary is not None and not (findings.unreadable or findings.reserved)
    ):
        _finish(result_file, EXIT_OK, summary)
    if summary is None:
        _finish(result_file, EXIT_FAILED if outcome.cutover else EXIT_RESUMABLE, "interrupted")
    _finish(result_file, EXIT_FAILED, supervised.why_unverified(outcome), cutover_failed=True)


def _finish(
    file: Path | None, code: int, message: str, *, cutover_failed: bool = False
) -> NoReturn:
    """Exit, leaving a result that is short enough for a container's termination message.

    The operator does not retry a failed cutover, which could succeed by chance while the source still has writers.
    """
    failure = {"error": message, "cutover_failed": cutover_failed}
    write_result_file(file, failure if code else {"message": message})
    raise typer.Exit(code)


async def _run(migration: Migration, cut_over_file: Path | None) -> str | None:
    """Return the result of `supervised.migrate`, or None if it was interrupted."""
    loop = asyncio.get_running_loop()
    work = asyncio.create_task(supervised.migrate(migration, log))
    for number in (signal.SIGINT, signal.SIGTERM):
        loop.add_signal_handler(number, work.cancel)
    loop.add_signal_handler(signal.SIGUSR1, migration.changes.cut_over)
    if os.isatty(0) and not migration.options.dry_run:
        loop.add_reader(0, _read_key, migration)
    helpers = [asyncio.create_task(_show_progress(migration))]
    if cut_over_file is not None:
        helpers.append(asyncio.create_task(_await_request(migration, cut_over_file)))
    with suppress(asyncio.CancelledError):  # `asyncio.run` cancels the helpers
        return await work
    return None


async def _await_request(migration: Migration, file: Path) -> None:
    def is_requested() -> bool:
        with suppress(OSError):
            return file.read_bytes().strip() == b"true"
        return False

    while not (migration.is_following and is_requested()):  # noqa: ASYNC110  a file can only be polled
        await asyncio.sleep(POLL_S)
    migration.changes.cut_over()


def _read_key(migration: Migration) -> None:
    """Start the cutover when the user presses Enter.

    Input is ignored until the initial copy is complete. Otherwise a stray key press could trigger the cutover too
    early, and later writes to the source would be lost.
    """
    if os.read(0, 1024):
        if migration.is_following:
            migration.changes.cut_over()
    else:  # the terminal was closed
        asyncio.get_running_loop().remove_reader(0)


async def _show_progress(migration: Migration) -> None:
    """Show a live status line on a terminal, and otherwise log a line periodically."""
    from rich.console import Console

    console = Console(stderr=True)
    if not console.is_terminal:
        while True:
            await asyncio.sleep(PROGRESS_INTERVAL_S)
            log(migration.state())
    with console.status(terminal_safe(migration.state(), markup=True)) as status:
        while True:
            await asyncio.sleep(0.5)
            status.update(terminal_safe(migration.state(), markup=True))


def log(line: str) -> None:
    """Print a progress message to standard error."""
    print_text(line, file=sys.stderr)
