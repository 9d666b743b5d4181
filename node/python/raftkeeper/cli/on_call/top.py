"""The `top` command."""

import shutil
import sys
from functools import partial
from typing import Annotated

import typer

from raftkeeper.cli.commands import Commands, JsonOption
from raftkeeper.cli.durations import duration_option
from raftkeeper.cli.on_call.options import EnsembleWithAuth
from raftkeeper.cli.on_call.top_screen import View, draw
from raftkeeper.cli.output import print_json
from raftkeeper.client.admin import AdminError
from raftkeeper.client.health import Health
from raftkeeper.diagnostics.dashboard import collect_dashboard
from raftkeeper.diagnostics.fanout import no_response
from raftkeeper.server.basics.node_error import EXIT_FAILED

ROWS_MAX = 100
"""Number of rows that `top` requests for each list, enough to fill a tall terminal."""

commands = Commands(errors=(AdminError,))


@commands.add("top", "--endpoints zk-1:8081", "--once --view paths")
def top(
    *,
    view: Annotated[
        View,
        typer.Option(
            metavar="NAME",
            help="The view to show at startup: overview, clients, paths, slow, events or load.",
        ),
    ] = "overview",
    interval_s: Annotated[
        float, duration_option("--interval", min_s=0.5, help="Time between updates.")
    ] = 2.0,
    once: Annotated[
        bool,
        typer.Option(
            "--once",
            help="Print one screen and exit. This is the default if standard input or output is not a terminal.",
        ),
    ] = False,
    as_json: JsonOption = False,
    diagnostics: EnsembleWithAuth,
) -> None:
    """Show members, load and events live in the terminal.

    The keys 1 to 6 select a view, p pauses and q quits. The screen keeps updating while members are
    down, and shows how old the displayed data is. With --once or --json, the exit code is 1 if the ensemble
    is unavailable. Set NO_COLOR to disable colors.
    """
    refresh = partial(collect_dashboard, diagnostics, ROWS_MAX)
    dashboard = refresh()
    if dashboard.overview.summary is None:
        raise no_response(dashboard.overview.failures)
    if as_json:
        print_json(dashboard)
    elif once or not (sys.stdin.isatty() and sys.stdout.isatty()):
        width, height = shutil.get_terminal_size()
        lines = draw(dashboard, view, width, height - 1, dashboard.overview.collected_ms)
        print("\n".join(line.text for line in lines))
    else:
        from raftkeeper.cli.on_call.top_app import TopApp  # prompt_toolkit is slow to import

        TopApp(dashboard, refresh, view, interval_s).run()
        return
    if dashboard.overview.health is Health.UNAVAILABLE:
        raise typer.Exit(EXIT_FAILED)
