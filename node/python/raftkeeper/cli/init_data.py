"""The `data init` command, which permits a data directory to found an ensemble once."""

import os
from typing import Any

from raftkeeper.cli.commands import Commands, JsonOption
from raftkeeper.cli.directory_owner import (
    check_new_directory,
    check_used_directory,
    explain_root_files,
)
from raftkeeper.cli.node_options import ConfigOption, DataDirOption
from raftkeeper.cli.output import paragraph, print_result
from raftkeeper.server.basics.node_error import NodeError
from raftkeeper.server.lifecycle.bootstrap import permit_founding
from raftkeeper.server.lifecycle.startup import lock_data
from raftkeeper.server.settings.config import Config
from raftkeeper.server.settings.sources import ConfigError, flag_name, load_config
from raftkeeper.storage import StorageError

commands = Commands(errors=(NodeError, StorageError), usage_errors=(ConfigError,))


@commands.add("data init", "--config node.toml")
def init(
    *, config: ConfigOption = None, data_dir: DataDirOption = None, as_json: JsonOption = False
) -> None:
    """Prepare an empty data directory to create a new ensemble.

    Run it once, before the first start, on the node with the lowest ID in ensemble.members. That
    node creates the ensemble when all listed nodes run. On the others, the command does nothing.

    The permission is stored in the data directory and is used only once, so members whose disks
    are lost or not mounted wait instead of serving an empty tree. Do not run the command from a
    startup script.
    """
    flags = {flag_name("storage", "data_dir"): str(data_dir)} if data_dir else {}
    settings = load_config(config, os.environ, flags)
    _check_settings(settings)
    path, founder = settings.storage.data_dir, settings.founder_id
    result: dict[str, Any] = {"initialized": settings.is_founder, "founder": founder}
    if not settings.is_founder:
        text = f"Nothing to do on member {settings.listed_member_id}. Run this command on member {founder}."
        print_result(result, paragraph(text), as_json=as_json)
        return
    check_new_directory(path)
    check_used_directory(path)
    directory = lock_data(settings)
    try:
        permit_founding(directory)
    finally:
        directory.close()
    text = f"Initialized {path}. Start all members, and member {founder} creates the ensemble."
    lines = filter(None, (paragraph(text), explain_root_files(path)))
    print_result(result, "\n".join(lines), as_json=as_json)


def _check_settings(settings: Config) -> None:
    """Raise ConfigError unless the settings describe one of the first members of a new ensemble."""
    ensemble = settings.ensemble
    if ensemble.recovery:
        problem = "ensemble.recovery is set, so an ensemble already exists; start the node and add it as a member"
    elif not ensemble.members:
        problem = (
            "ensemble.members is empty; expected the first members of the new ensemble. Pass the node's --config. "
            "A standalone node, or one that joins an ensemble, needs no initialization"
        )
    elif not settings.listed_member_id:
        problem = (
            f"peer.address is {settings.peer.address}; expected one of the addresses in ensemble.members "
            f"({', '.join(ensemble.members)})"
        )
    else:
        return
    raise ConfigError([problem])
