"""Handover of the validated configuration to the serving process.

pydantic costs 18 MB of memory for the life of the process. To avoid that, the CLI validates the
configuration, writes it to an anonymous file and re-executes itself. The new program reads plain
values and never imports pydantic.
"""

import json
import os
import signal
import sys
from collections.abc import Sequence
from pathlib import Path
from types import SimpleNamespace
from typing import TYPE_CHECKING, NoReturn, cast

if TYPE_CHECKING:
    from raftkeeper.server.settings.config import Config

ALLOCATOR = {
    "MALLOC_ARENA_MAX": "2",
    "MALLOC_MMAP_THRESHOLD_": str(256 * 1024),
    "MALLOC_TRIM_THRESHOLD_": str(1024 * 1024),
}
"""Environment variables that make glibc's malloc return large buffers to the operating system.

This saves 10 MB with a million znodes, at no CPU cost. The variables take effect only at exec, and those already
set in the environment take precedence.
"""

RUN_MODULE = (sys.executable, "-P", "-m")
"""The command prefix for running a Python module in a new interpreter.

Without -P, a file such as `secrets.py` in the current directory would be imported instead of the
standard module.
"""


def exec_with(config: "Config", verb: str, arguments: Sequence[str]) -> NoReturn:
    """Replace this process with one that receives the configuration through `read_config`.

    Args:
        config: The validated configuration.
        verb: The internal command that the new program runs.
        arguments: The original arguments. They are passed only so that `ps` shows them.
    """
    fd = _create_anonymous_file()
    os.write(fd, config.model_dump_json().encode())
    os.lseek(fd, 0, os.SEEK_SET)
    os.set_inheritable(fd, True)
    command = [*RUN_MODULE, "raftkeeper", verb, str(fd), *arguments]
    # Block these signals until the new program has installed their handlers (see
    # `raftkeeper.__main__` and `reloading`).
    signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGINT, signal.SIGHUP})
    environment = {**ALLOCATOR, **os.environ}
    os.execve(sys.executable, command, environment)  # noqa: S606  our own interpreter, no shell


def read_config(fd: int) -> "Config":
    """Read the configuration that `exec_with` wrote to the file descriptor, and close it."""
    with open(fd, "rb") as file:
        return parse_config(file.read())


def parse_config(text: bytes) -> "Config":
    """Parse a serialized configuration into plain namespaces, restoring paths and tuples."""
    plain = json.loads(text, object_hook=lambda fields: SimpleNamespace(**fields))
    plain.storage.data_dir = Path(plain.storage.data_dir)
    plain.four_letter.whitelist = tuple(plain.four_letter.whitelist)
    plain.http.allowed_hosts = tuple(plain.http.allowed_hosts)
    plain.admin.tls_admin_names = tuple(plain.admin.tls_admin_names)
    plain.ensemble.members = tuple(plain.ensemble.members)
    plain.ensemble.preferred_zones = tuple(plain.ensemble.preferred_zones)
    plain.auth.required_schemes = tuple(plain.auth.required_schemes)
    plain.auth.ensemble_names = tuple(plain.auth.ensemble_names)
    plain.peer.tls_names = tuple(plain.peer.tls_names)
    plain.peer.kerberos_members = tuple(plain.peer.kerberos_members)
    plain.open_addresses = vars(plain.open_addresses)
    return cast("Config", plain)


def _create_anonymous_file() -> int:
    """Create an anonymous file and return its descriptor. Prefer a memfd, which needs no writable directory."""
    if hasattr(os, "memfd_create"):
        return os.memfd_create("raftkeeper-config", 0)
    import tempfile

    with tempfile.TemporaryFile() as file:
        return os.dup(file.fileno())
