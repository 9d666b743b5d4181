"""The `raftkeeper` command. `server` starts at once; the other verbs load their libraries first: see `commands`.

`raftkeeper server` reads and checks the configuration, then becomes the process that serves. Its few flags are parsed
by hand, from the schema: the library that makes the other commands pleasant takes longer to load than all of this. It
must not run a node itself: see `handover` and `serve`.
"""

import os
import sys
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from raftkeeper.__main__ import SERVES
from raftkeeper.cli.settings_help import build_help
from raftkeeper.server.node_error import EXIT_OK, EXIT_USAGE
from raftkeeper.server.settings.handover import exec_with
from raftkeeper.server.settings.sources import (
    ConfigError,
    load_config,
    settings_by_flag,
)


def main(arguments: Sequence[str] | None = None) -> int:
    """Runs a verb; the exit code of the process."""
    given = list(sys.argv[1:] if arguments is None else arguments)
    if given and given[0] == "server":
        return run_server(given[1:])
    from raftkeeper.cli.app import run_command

    return run_command(given)


def run_server(arguments: Sequence[str]) -> int:
    """Runs a node with these arguments; returns, with an exit code, only when it cannot."""
    if "--help" in arguments or "-h" in arguments:
        with suppress(BrokenPipeError):  # `| head` has seen enough
            print(build_help(), flush=True)
        return EXIT_OK
    try:
        file, flags = parse_flags(arguments)
        config = load_config(file, os.environ, flags)
    except ConfigError as error:
        for problem in error.problems:
            print(f"raftkeeper: {problem}", file=sys.stderr)
        return EXIT_USAGE
    return exec_with(config, SERVES, arguments)


def parse_flags(arguments: Sequence[str]) -> tuple[Path | None, dict[str, str]]:
    """`--flag value` and `--flag=value`; the file of `--config`, and the others by name."""
    file: Path | None = None
    flags: dict[str, str] = {}
    rest = list(arguments)
    while rest:
        name, equals, value = rest.pop(0).partition("=")
        if not name.startswith("--"):
            raise ConfigError(
                [f"{name!r} is not a flag{_meant(name)}; see raftkeeper server --help"]
            )
        if not equals:
            if not rest:
                raise ConfigError([f"flag {name} needs a value"])
            value = rest.pop(0)
        if name == "--config":
            file = Path(value)
        else:
            flags[name] = value
    return file, flags


def _meant(name: str) -> str:
    return f"; did you mean --{name}?" if f"--{name}" in settings_by_flag() else ""
