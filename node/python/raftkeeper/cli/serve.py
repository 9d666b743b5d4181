"""The server process: reads the validated configuration and runs a node.

`cli.server` starts this process through `handover`. Import only what a running node needs, because every imported
module stays in memory.
"""

import sys
from functools import partial
from typing import TYPE_CHECKING

from raftkeeper.__main__ import DEV
from raftkeeper.admin.four_letter import FourLetter
from raftkeeper.server.app import Surfaces, run
from raftkeeper.server.settings.handover import RUN_MODULE, read_config

if TYPE_CHECKING:
    from raftkeeper.server.settings.config import Config


def main() -> int:
    """Run a node and return its exit code."""
    config = read_config(int(sys.argv[2]))
    try:
        return _serve(config)
    finally:
        if sys.argv[3:4] == [DEV]:
            import shutil

            shutil.rmtree(config.storage.data_dir, ignore_errors=True)


def _serve(config: "Config") -> int:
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
    return run(
        config,
        Surfaces(commands=FourLetter, http=http, admin=admin, reconfig=reconfig, metrics=metrics),
        _reload_command(config, sys.argv[3:]),
    )


def _reload_command(config: "Config", arguments: list[str]) -> list[str]:
    """Return the command that validates the configuration on a reload.

    Return an empty list for a node that was started from a zoo.cfg.
    """
    if arguments and not arguments[0].startswith("--"):
        return []
    if DEV in arguments:
        # Development mode may have chosen the data directory and the client port at startup. Pass
        # them explicitly, so that a reload does not report them as changed.
        chosen = [
            f"--storage-data-dir={config.storage.data_dir}",
            f"--client-port={config.client.port}",
        ]
        arguments = [*arguments, *chosen]
    return [*RUN_MODULE, "raftkeeper.cli.reload", *arguments]
