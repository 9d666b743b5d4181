"""The child process that validates the configuration for a node that has received SIGHUP.

It takes the arguments of `raftkeeper server`, and prints two lines of JSON: the configuration, and
the names of the settings that were set explicitly.
"""

import json
import sys
from collections.abc import Sequence

from raftkeeper.__main__ import DEV
from raftkeeper.cli.dev_mode import implied_flags
from raftkeeper.cli.server import CONSOLE, load_for_console, load_settings, parse_flags
from raftkeeper.server.node_error import EXIT_OK, EXIT_USAGE
from raftkeeper.server.settings.section import Section
from raftkeeper.server.settings.sources import ConfigError


def main(arguments: Sequence[str]) -> int:
    """Load the configuration and print it as JSON, or print its errors to stderr. Return the exit code."""
    try:
        file, flags = parse_flags([one for one in arguments if one not in {DEV, CONSOLE}])
        # Only a regular file can be reloaded. A pipe was already drained at startup, so reading it again would
        # block or return an empty configuration.
        if file is not None and file.exists() and not file.is_file():
            raise ConfigError([f"{file}: is not a regular file, so it cannot be reloaded"])
        if DEV in arguments:
            flags = {**implied_flags(flags), **flags}
        load = load_for_console if CONSOLE in arguments else load_settings
        config = load(file, flags)
    except ConfigError as error:
        print(error, file=sys.stderr)
        return EXIT_USAGE
    explicit = [
        f"{name}.{key}"
        for name, section in config
        if isinstance(section, Section)
        for key in section.model_fields_set
    ]
    sys.stdout.buffer.write(f"{config.model_dump_json()}\n{json.dumps(explicit)}\n".encode())
    return EXIT_OK


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
