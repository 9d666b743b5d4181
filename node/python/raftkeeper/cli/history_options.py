"""Options that select a point in the history. This module is quick to import, because `get` uses it."""

from dataclasses import dataclass
from pathlib import Path
from typing import Annotated

import typer

from raftkeeper.cli.commands import OptionGroup
from raftkeeper.cli.connection import AdminFilesGroup, EndpointsOption
from raftkeeper.protocol.addresses import DEFAULT_ENDPOINT

TIME_FORMATS = "a time such as 2026-12-01T09:30:00Z, or an age such as 15m or 2h"


@dataclass(frozen=True, slots=True, kw_only=True)
class SourceOptions:
    """The options that say where the history is."""

    from_data_dir: Annotated[
        Path | None,
        typer.Option(
            help="Read the history from a stopped member's data directory instead of the admin API."
        ),
    ] = None
    work_dir: Annotated[
        Path | None,
        typer.Option(
            envvar="RAFTKEEPER_WORK_DIR", help="Directory for temporary copies of snapshots."
        ),
    ] = None
    endpoints: EndpointsOption = DEFAULT_ENDPOINT
    admin_files: AdminFilesGroup


SourceOptionsGroup = Annotated[SourceOptions, OptionGroup(SourceOptions)]
EarlierPoint = tuple[SourceOptions, str | None, str]
"""The source of the history, and the values of --zxid and --time."""


def _earlier(
    *,
    zxid: Annotated[
        str | None,
        typer.Option(
            "--zxid", metavar="ZXID", help="Read the value just after the write with this zxid."
        ),
    ] = None,
    moment: Annotated[
        str | None,
        typer.Option(
            "--time",
            metavar="TIME",
            help=f"Read the value as of this time. Accepts {TIME_FORMATS}.",
        ),
    ] = None,
    options: SourceOptionsGroup,
) -> EarlierPoint | None:
    if zxid is None and moment is None and options.from_data_dir is None:
        return None
    if (zxid is None) == (moment is None):
        raise typer.BadParameter("to read the history, pass either --zxid or --time")
    return options, zxid, moment or ""


Earlier = Annotated[EarlierPoint | None, OptionGroup(_earlier)]
