"""`raftkeeper migrate`: from a live ensemble into a running one, until somebody says that the writers have stopped.

For people and scripts. The work is `raftkeeper.migration.live`'s.
"""

import asyncio
import gc
import json
import os
import signal
import sys
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Annotated

import typer

from raftkeeper.cli.znode import AUTH_VARIABLE
from raftkeeper.client.admin import AdminError, build_tls
from raftkeeper.client.session import MigrationError, Server
from raftkeeper.migration.live.findings import Outcome
from raftkeeper.migration.live.migration import Migration, Plan
from raftkeeper.server.node_error import EXIT_FAILED, EXIT_OK

EXIT_RESUMABLE = 3
"""It was interrupted before the cut-over."""

LINE_S = 30.0
"""Between two lines of progress where nobody looks at a terminal."""

GC_ALLOCATIONS = 50_000
"""Allocations between garbage collections. With the default of 700, they take a quarter of the CPU time."""

SkipCheckOption = Annotated[
    bool,
    typer.Option(
        "--skip-source-check",
        help="Read a RaftKeeper 2.x member even if it has clients. They can then no longer fail over.",
    ),
]


def migrate(
    source: Annotated[str, typer.Argument(help="The old ensemble: host:port,host:port.")],
    target: Annotated[str, typer.Argument(help="The new one: host:port,host:port.")],
    *,
    path: Annotated[str, typer.Option(help="Only this znode and what is below it.")] = "/",
    auth: Annotated[
        list[str] | None,
        typer.Option(
            envvar=AUTH_VARIABLE,
            help="scheme:credential, such as digest:super:password. For both sides.",
        ),
    ] = None,
    target_auth: Annotated[
        list[str] | None,
        typer.Option(help="A superuser of the new ensemble. Not needed on a member's host."),
    ] = None,
    ca: Annotated[Path | None, typer.Option(help="CA of the old servers: TLS.")] = None,
    certificate: Annotated[Path | None, typer.Option(help="A certificate for them.")] = None,
    key: Annotated[Path | None, typer.Option(help="Its key.")] = None,
    target_ca: Annotated[Path | None, typer.Option(help="CA of the new servers: TLS.")] = None,
    target_certificate: Annotated[
        Path | None, typer.Option(help="A certificate for the new ones.")
    ] = None,
    target_key: Annotated[Path | None, typer.Option(help="Its key.")] = None,
    resume: Annotated[
        bool,
        typer.Option(
            "--resume",
            help="Go on. What the target has and the source has not is deleted.",
        ),
    ] = False,
    cut_over: Annotated[
        bool,
        typer.Option("--cut-over", help="The writers have stopped: end as soon as all is copied."),
    ] = False,
    dry_run: Annotated[
        bool, typer.Option("--dry-run", help="Read the source, write nothing.")
    ] = False,
    skip_source_check: SkipCheckOption = False,
    as_json: Annotated[bool, typer.Option("--json", help="The report as JSON.")] = False,
) -> None:
    """Copy the znodes of a live ZooKeeper, ClickHouse Keeper or RaftKeeper into a running RaftKeeper.

    Changes are followed until the writers have stopped and you say so: press Enter, send SIGUSR1, or begin with
    --cut-over. Then both sides are compared. Before that, Ctrl-C leaves off and --resume goes on.
    Exit codes: 0 all is there and the same; 1 it is not; 3 left off before the cut-over.
    """
    try:
        old = Server(source, identities_of(auth), build_tls(ca, certificate, key))
        identities = identities_of(auth if target_auth is None else target_auth)
        target_tls = build_tls(target_ca, target_certificate, target_key)
        new = Server(target, identities, target_tls)
        plan = Plan(old, new, path, is_resumed=resume, is_dry=dry_run, cuts_over=cut_over)
        outcome = asyncio.run(_run(replace(plan, checks_source=not skip_source_check)))
    except (AdminError, MigrationError) as error:
        print(f"raftkeeper: {error}", file=sys.stderr)
        raise typer.Exit(EXIT_FAILED) from error
    print(json.dumps(outcome.as_json()) if as_json else outcome.as_text())
    raise typer.Exit(_exit_code(outcome))


def identities_of(given: list[str] | None) -> tuple[tuple[str, str], ...]:
    """`scheme:credential`, as ZooKeeper's addauth takes them apart."""
    pairs = []
    for item in given or ():
        scheme, colon, credential = item.partition(":")
        if not colon:
            raise typer.BadParameter(f"{item!r} is not scheme:credential")
        pairs.append((scheme, credential))
    return tuple(pairs)


def _exit_code(outcome: Outcome) -> int:
    if outcome.is_dry:
        return EXIT_FAILED if outcome.findings.unreadable or outcome.findings.reserved else EXIT_OK
    if outcome.verdict is None:
        return EXIT_RESUMABLE
    return EXIT_OK if outcome.is_done else EXIT_FAILED


async def _run(plan: Plan) -> Outcome:
    loop = asyncio.get_running_loop()
    migration = Migration(plan, _say)
    work = asyncio.create_task(migration.run())
    for number in (signal.SIGINT, signal.SIGTERM):
        loop.add_signal_handler(number, work.cancel)
    loop.add_signal_handler(signal.SIGUSR1, migration.changes.cut_over)
    reads_keys = os.isatty(0) and not plan.is_dry
    if reads_keys:
        loop.add_reader(0, _read_key, migration)
    lines = asyncio.create_task(_show(migration))
    thresholds = gc.get_threshold()
    gc.set_threshold(GC_ALLOCATIONS)
    try:
        with suppress(asyncio.CancelledError):
            await work
    finally:
        gc.set_threshold(*thresholds)
        lines.cancel()
        if reads_keys:
            loop.remove_reader(0)
    return migration.outcome


def _read_key(migration: Migration) -> None:
    """Enter counts only when it was asked for: writers that go on would lose what they write."""
    if os.read(0, 1024):
        if migration.is_following:
            migration.changes.cut_over()
    else:  # the terminal has gone
        asyncio.get_running_loop().remove_reader(0)


async def _show(migration: Migration) -> None:
    """What it does: a line that changes for a person, one now and then for a log."""
    from rich.console import Console

    console = Console(stderr=True)
    if not console.is_terminal:
        while True:
            await asyncio.sleep(LINE_S)
            _say(migration.state())
    with console.status(migration.state()) as status:
        while True:
            await asyncio.sleep(0.5)
            status.update(migration.state())


def _say(line: str) -> None:
    print(line, file=sys.stderr, flush=True)
