"""Options that select a point in the history. This module is quick to import, because `get` uses it."""

from collections.abc import Callable
from pathlib import Path
from typing import Annotated

import typer

from raftkeeper.cli.commands import OptionGroup
from raftkeeper.cli.connection import (
    AdminCaOption,
    AdminCertificateOption,
    AdminKeyOption,
    EndpointsOption,
    TokenFileOption,
)
from raftkeeper.protocol.addresses import DEFAULT_ENDPOINT
from raftkeeper.protocol.wire import Stat

TIME_FORMATS = "a time such as 2026-12-01T09:30:00Z, or an age such as 15m or 2h"

FromDataDirOption = Annotated[
    Path | None,
    typer.Option(
        help="Read the history from a stopped member's data directory instead of the admin API."
    ),
]
WorkDirOption = Annotated[
    Path | None,
    typer.Option(envvar="RAFTKEEPER_WORK_DIR", help="Directory for temporary copies of snapshots."),
]

ReadEarlier = Callable[[str], tuple[bytes | None, Stat]]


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
    from_data_dir: FromDataDirOption = None,
    work_dir: WorkDirOption = None,
    endpoints: EndpointsOption = DEFAULT_ENDPOINT,
    token_file: TokenFileOption = None,
    ca: AdminCaOption = None,
    certificate: AdminCertificateOption = None,
    key: AdminKeyOption = None,
) -> ReadEarlier | None:
    if zxid is None and moment is None and from_data_dir is None:
        return None
    if (zxid is None) == (moment is None):
        raise typer.BadParameter("to read the history, pass either --zxid or --time")
    from raftkeeper.cli.history import open_sources, read_earlier
    from raftkeeper.client.admin import AdminError

    try:
        sources = open_sources(
            from_data_dir=from_data_dir,
            work_dir=work_dir,
            endpoints=endpoints,
            token_file=token_file,
            ca=ca,
            certificate=certificate,
            key=key,
        )
    except AdminError as error:
        raise typer.BadParameter(str(error)) from error
    return lambda path: read_earlier(sources, path, zxid, moment or "")


Earlier = Annotated[ReadEarlier | None, OptionGroup(_earlier)]
