"""The `server` command: validates the configuration, then replaces this process with one that runs `cli.serve`.

The flags come from the settings schema and are parsed without Typer, so that a node starts faster.
"""

import os
import sys
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from raftkeeper.__main__ import DEV, SERVES
from raftkeeper.cli.settings_help import build_help
from raftkeeper.server.node_error import EXIT_OK, EXIT_USAGE
from raftkeeper.server.settings.config import Config
from raftkeeper.server.settings.handover import exec_with
from raftkeeper.server.settings.sources import (
    ConfigError,
    load_config,
    settings_by_flag,
)

CONSOLE = "--console"


def run_server(arguments: Sequence[str]) -> int:
    """Replace this process with a running node. Return an exit code only for --help or an invalid configuration."""
    if "--help" in arguments or "-h" in arguments:
        with suppress(BrokenPipeError):  # stdout may be piped to `head`
            print(build_help(), flush=True)
        return EXIT_OK
    try:
        others = [argument for argument in arguments if argument not in {DEV, CONSOLE}]
        file, flags = parse_flags(others)
        load = _load_with_console if CONSOLE in arguments else load_settings
        if DEV in arguments:
            from raftkeeper.cli.dev_mode import dev_flags

            with dev_flags(flags) as flags:
                exec_with(
                    load(file, flags), SERVES, [DEV, *(one for one in arguments if one != DEV)]
                )
        config = load(file, flags)
    except ConfigError as error:
        for problem in error.problems:
            print(f"raftkeeper: {problem}", file=sys.stderr)
        return EXIT_USAGE
    return exec_with(config, SERVES, arguments)


def load_settings(file: Path | None, flags: dict[str, str]) -> Config:
    """Load the configuration from the file, the environment and the flags."""
    return load_config(file, os.environ, flags)


def load_for_console(file: Path | None, flags: dict[str, str]) -> Config:
    """Load the configuration with the admin API enabled, ignoring the console's own flags."""
    from raftkeeper.cli import console_process

    flags = {name: value for name, value in flags.items() if name not in console_process.FLAGS}
    return load_settings(file, flags | console_process.enable_admin_api(load_settings(file, flags)))


def _load_with_console(file: Path | None, flags: dict[str, str]) -> Config:
    """Load the configuration with the admin API enabled, and start the console for it."""
    from raftkeeper.cli import console_process

    config = load_for_console(file, flags)
    console_flags = {name: flags[name] for name in console_process.FLAGS if name in flags}
    console_process.start_console(config, console_flags)
    return config


def parse_flags(arguments: Sequence[str]) -> tuple[Path | None, dict[str, str]]:
    """Parse `--flag value` and `--flag=value`. Return the --config file and the other flags by name."""
    file: Path | None = None
    flags: dict[str, str] = {}
    rest = list(arguments)
    while rest:
        name, equals, value = rest.pop(0).partition("=")
        if not name.startswith("--"):
            raise ConfigError(
                [f"{name!r} is not a flag{_suggestion(name)}; see raftkeeper server --help"]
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


def _suggestion(name: str) -> str:
    return f"; did you mean --{name}?" if f"--{name}" in settings_by_flag() else ""
