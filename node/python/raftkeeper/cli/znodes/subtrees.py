"""Commands that walk a subtree. They print results incrementally, and skip znodes that the session may not read."""

import json
import os
import re
from dataclasses import dataclass
from fnmatch import fnmatchcase
from typing import Annotated

import typer

from raftkeeper.cli.commands import JsonOption
from raftkeeper.cli.durations import size_option
from raftkeeper.cli.znodes.context import Context
from raftkeeper.cli.znodes.table import OptionalPath, ZnodeCommands
from raftkeeper.client.errors import ClientError
from raftkeeper.client.znodes.subtree import Visited, read_data

DepthOption = Annotated[
    int | None,
    typer.Option(
        "--depth",
        "-d",
        min=0,
        metavar="LEVELS",
        help="Descend at most this many levels below the znode.",
    ),
]

commands = ZnodeCommands()


@commands.define("tree", "/app", "/ --depth 2")
def tree(
    context: Context,
    path: OptionalPath = None,
    *,
    depth: DepthOption = None,
    as_json: JsonOption = False,
) -> None:
    """Draw the subtree of a znode."""
    indent = ""
    root = context.resolve_or_current(path)
    for znode in context.walk(root, depth_max=depth):
        if as_json:
            record = {"path": znode.path, "depth": znode.depth, "children": len(znode.children)}
            context.print_line(json.dumps(record))
            continue
        line = root
        if znode.depth:
            indent = indent[: 4 * (znode.depth - 1)]
            line = f"{indent}{'└── ' if znode.is_last else '├── '}{_name(znode)}"
            indent += "    " if znode.is_last else "│   "
        if znode.children and znode.depth == depth:
            line += f" (children: {len(znode.children):,})"
        context.print_line(line)


@commands.define("find", "/app --name 'lock-*' --ephemeral", "/ --data 'db-[0-9]+'")
def find(
    context: Context,
    path: OptionalPath = None,
    *,
    name: Annotated[
        str,
        typer.Option(
            "--name",
            "-name",
            metavar="GLOB",
            help="Match znodes whose name matches this glob pattern.",
        ),
    ] = "*",
    data: Annotated[
        str | None,
        typer.Option(metavar="REGEX", help="Match znodes whose data contains this pattern."),
    ] = None,
    ephemeral: Annotated[
        bool, typer.Option("--ephemeral", "-e", help="Match only ephemeral znodes.")
    ] = False,
    min_bytes: Annotated[
        int, size_option(help="Match znodes with at least this many bytes of data.")
    ] = 0,
    min_children: Annotated[
        int, typer.Option(metavar="NUMBER", help="Match znodes with at least this many children.")
    ] = 0,
    depth: DepthOption = None,
    as_json: JsonOption = False,
) -> None:
    """Print the paths in a subtree that match all conditions."""
    try:
        pattern = None if data is None else re.compile(os.fsencode(data))
    except re.error as error:
        raise ClientError(f"--data {data!r} is not a valid regular expression: {error}") from error
    root = context.resolve_or_current(path)
    matches = (
        znode.path
        for znode in context.walk(root, depth_max=depth)
        if fnmatchcase(_name(znode), name)
        and (znode.stat.is_ephemeral or not ephemeral)
        and znode.stat.data_length >= min_bytes
        and len(znode.children) >= min_children
    )
    if pattern is not None:
        values = read_data(context.client, matches, context.report)
        matches = (found for found, value in values if pattern.search(value))
    for found in matches:
        context.print_name(json.dumps({"path": found}) if as_json else found)


@dataclass(slots=True)
class _Total:
    path: str
    znodes: int = 0
    data_bytes: int = 0


@commands.define("du", "/", "/app --depth 0")
def disk_usage(
    context: Context,
    path: OptionalPath = None,
    *,
    depth: Annotated[
        int,
        typer.Option(
            "--depth",
            "-d",
            min=0,
            metavar="LEVELS",
            help="Print totals for subtrees down to this many levels below the znode.",
        ),
    ] = 1,
    as_json: JsonOption = False,
) -> None:
    """Add up the data bytes and znodes of each subtree.

    Each line has the bytes, the number of znodes and the path. The last line is the total.
    """
    open_totals: list[_Total] = []

    def finish(level: int) -> None:
        while len(open_totals) > level:
            total = open_totals.pop()
            if open_totals:
                open_totals[-1].znodes += total.znodes
                open_totals[-1].data_bytes += total.data_bytes
            record = {"path": total.path, "znodes": total.znodes, "data_bytes": total.data_bytes}
            line = f"{total.data_bytes:>12} B {total.znodes:>9} znodes  {total.path}"
            context.print_record(record, line, as_json=as_json)

    for znode in context.walk(context.resolve_or_current(path)):
        if znode.depth <= depth:
            finish(znode.depth)
            open_totals.append(_Total(znode.path))
        open_totals[-1].znodes += 1
        open_totals[-1].data_bytes += znode.stat.data_length
    finish(0)


def _name(znode: Visited) -> str:
    return znode.path.rpartition("/")[2]
