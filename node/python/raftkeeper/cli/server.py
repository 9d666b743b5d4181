"""The `server` command, which runs a node in this process.

The flags come from the settings schema and are parsed without Typer. Import only what a running node needs, because
every imported module stays in memory.
"""

import os
import sys
from collections.abc import Awaitable, Callable, Sequence
from contextlib import ExitStack, suppress
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

from raftkeeper.cli.directory_owner import check_used_directory
from raftkeeper.cli.settings_help import build_help
from raftkeeper.server.basics.node_error import EXIT_FAILED, EXIT_OK, EXIT_USAGE, WrongUser
from raftkeeper.server.memory.system import tune_allocator
from raftkeeper.server.settings.config import Config
from raftkeeper.server.settings.sources import ConfigError, load_config, settings_by_flag

if TYPE_CHECKING:
    from raftkeeper.server.lifecycle.app import PendingJoin
    from raftkeeper.server.lifecycle.view import NodeView

CONSOLE = "--console"
DEV = "--dev"


def run_server(arguments: Sequence[str]) -> int:
    """Run a node with the given command-line arguments, and return its exit code."""
    if "--help" in arguments or "-h" in arguments:
        with suppress(BrokenPipeError):  # stdout may be piped to `head`
            print(build_help(), flush=True)
        return EXIT_OK
    with ExitStack() as cleanup:
        try:
            file, flags = parse_flags([one for one in arguments if one not in {DEV, CONSOLE}])
            if DEV in arguments:
                from raftkeeper.cli.dev_mode import dev_flags

                flags = cleanup.enter_context(dev_flags(flags))
            console_flags = _take_console_flags(flags) if CONSOLE in arguments else None
            config = load_config(file, os.environ, flags)
            check_used_directory(config.storage.data_dir)
            tasks = []
            if console_flags is not None:
                from raftkeeper.cli.console_process import enable_admin_api, prepare_console

                flags |= enable_admin_api(config)
                config = load_config(file, os.environ, flags)
                tasks.append(prepare_console(config, console_flags))
        except ConfigError as error:
            for problem in error.problems:
                print(f"raftkeeper: {problem}", file=sys.stderr)
            return EXIT_USAGE
        except WrongUser as error:
            print(f"raftkeeper: {error}\nhint: {error.hint}", file=sys.stderr)
            return EXIT_FAILED
        return serve(config, partial(_reload, file, flags), tasks=tasks)


def serve(
    config: Config,
    reload: Callable[[], Config] | None = None,
    *,
    tasks: Sequence[Callable[[NodeView], Awaitable[None]]] = (),
    joining: PendingJoin | None = None,
) -> int:
    """Run a node until it stops, and return its exit code.

    `reload` reads the configuration again after SIGHUP. `Surfaces` describes the other arguments.
    """
    tune_allocator()
    from raftkeeper.admin.four_letter import FourLetter
    from raftkeeper.server.lifecycle.app import Surfaces, run

    http = metrics = admin = reconfig = None
    if config.http.enabled:
        from raftkeeper.admin.http_api import HttpApi

        http, metrics = HttpApi, partial(HttpApi, metrics_only=True)
    if config.admin.enabled:
        from raftkeeper.admin.admin_server import AdminServer

        admin = AdminServer
    if config.features.reconfig:
        from raftkeeper.admin.reconfig_command import open_reconfig

        reconfig = open_reconfig
    surfaces = Surfaces(
        commands=FourLetter,
        http=http,
        admin=admin,
        reconfig=reconfig,
        metrics=metrics,
        tasks=tasks,
        joining=joining,
    )
    return run(config, surfaces, reload)


def _reload(file: Path | None, flags: dict[str, str]) -> Config:
    # A pipe was already drained at startup, so reading it again would block or return an empty configuration.
    if file is not None and file.exists() and not file.is_file():
        raise ConfigError([f"{file}: is not a regular file, so it cannot be reloaded"])
    return load_config(file, os.environ, flags)


def _take_console_flags(flags: dict[str, str]) -> dict[str, str]:
    """Remove the console's own flags from `flags`, and return them."""
    from raftkeeper.cli.console_process import FLAGS

    return {name: flags.pop(name) for name in FLAGS if name in flags}


def parse_flags(arguments: Sequence[str]) -> tuple[Path | None, dict[str, str]]:
    """Parse `--flag value` and `--flag=value`. Return the --config file and the other flags by name."""
    file: Path | None = None
    flags: dict[str, str] = {}
    rest = list(arguments)
    while rest:
        name, equals, value = rest.pop(0).partition("=")
        if not name.startswith("--"):
            raise ConfigError(
                [f"{name!r} is not a flag{_suggestion(name)}; see raftkeeper config reference"]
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
