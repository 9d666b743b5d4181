"""Dispatches to `server` or to the other commands, importing only what the selected one needs."""

import sys
from collections.abc import Sequence


def main(arguments: Sequence[str] | None = None) -> int:
    """Run a command and return its exit code."""
    arguments = list(sys.argv[1:] if arguments is None else arguments)
    if arguments[:1] == ["server"]:
        from raftkeeper.cli.server import run_server

        return run_server(arguments[1:])
    from raftkeeper.cli.app import run_command

    return run_command(arguments)
