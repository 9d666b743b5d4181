"""The program that serves: takes over the checked configuration and runs a node with its surfaces.

Started by `cli` through `handover`, never by hand. It must load nothing that a server does not
need while it runs: what is imported here stays in memory for months.
"""

import sys

from raftkeeper.admin.four_letter import FourLetter
from raftkeeper.server.app import Surfaces, run
from raftkeeper.server.settings.handover import read_config


def main() -> int:
    """Runs a node; the exit code of the process."""
    config = read_config(int(sys.argv[2]))
    http = admin = reconfig = None
    if config.http.enabled:
        from raftkeeper.admin.http_api import HttpApi

        http = HttpApi
    if config.admin.enabled:
        from raftkeeper.admin.admin_server import AdminServer

        admin = AdminServer
    if config.features.reconfig:
        from raftkeeper.admin.reconfig_command import open_reconfig

        reconfig = open_reconfig
    return run(config, Surfaces(commands=FourLetter, http=http, admin=admin, reconfig=reconfig))
