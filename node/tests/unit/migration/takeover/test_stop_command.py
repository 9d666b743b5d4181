"""Tests of the stop commands that the takeover guide and the help show. They must never succeed without evidence."""

import asyncio
import re
import shlex
import shutil
import socket
from pathlib import Path

import pytest

from harness.guides import DOCUMENTS, takeover_stop_command
from raftkeeper.cli.migrate import commands
from raftkeeper.client.errors import ClientError
from raftkeeper.migration.config.members import Member
from raftkeeper.migration.takeover.control import ShellControl

SS = shutil.which("ss")
PROGRAMS = {
    "ssh": 'shift; exec /bin/sh -c "$*"',
    "sudo": 'exec "$@"',
    "systemctl": "echo Removed zookeeper.service >&2",
    "ss": f'exec {SS} "$@"' if SS else "true",
}
"""The scripts that a stop command finds. Like the real one, `systemctl` succeeds for a server that it did not start."""


def example_stop_command() -> str:
    words = shlex.split(commands.by_name["migrate"].examples[0])
    return words[words.index("--stop-command") + 1]


def run_stop_command(command: str, directory: Path, port: int, **programs: str | None) -> None:
    """Run a stop command as `migrate` does, for a local server with this election port. Raise ClientError if it fails.

    `programs` replaces scripts in `PROGRAMS`, or removes them with None.
    """
    for name, script in (PROGRAMS | programs).items():
        if script is not None:
            (directory / name).write_text(f"#!/bin/sh\n{script}\n")
            (directory / name).chmod(0o755)
    line = f"PATH={shlex.quote(str(directory))}; {command.replace(':3888', f':{port}')}"
    asyncio.run(ShellControl(line, "").stop([Member(1, "zookeeper-1", 2888)]))


@pytest.fixture(params=[takeover_stop_command, example_stop_command], ids=["guide", "help"])
def command(request: pytest.FixtureRequest) -> str:
    return request.param()


@pytest.mark.skipif(not SS, reason="needs ss, from iproute2")
@pytest.mark.parametrize("address", ["127.0.0.1", "127.0.0.2", "0.0.0.0", "::1", "::"])
def test_stop_command_fails_until_the_election_port_is_closed(
    command: str, tmp_path: Path, address: str
) -> None:
    family = socket.AF_INET6 if ":" in address else socket.AF_INET
    try:
        listener = socket.create_server((address, 0), family=family)
    except OSError as error:
        pytest.skip(f"cannot listen on {address}: {error}")
    port = listener.getsockname()[1]
    with listener, pytest.raises(ClientError, match="exited with code 1"):
        run_stop_command(command, tmp_path, port)
    run_stop_command(command, tmp_path, port)


@pytest.mark.parametrize(
    ("program", "script"),
    [
        ("ss", None),
        ("ss", "exit 1"),
        ("ss", "kill -KILL $$"),
        ("ss", "echo Cannot open netlink socket >&2"),  # ss exits with 0 after this error
        ("ssh", None),
        ("ssh", "exit 255"),
        ("systemctl", "exit 1"),
    ],
)
def test_stop_command_fails_if_a_step_cannot_run(
    command: str, tmp_path: Path, program: str, script: str | None
) -> None:
    (tmp_path / "working").mkdir()
    run_stop_command(command, tmp_path / "working", 3888, ss="true")
    with pytest.raises(ClientError, match="exited with code"):
        run_stop_command(command, tmp_path, 3888, **{"ss": "true", program: script})


def test_documentation_shows_no_other_stop_command() -> None:
    pages = [*DOCUMENTS.rglob("*.md"), DOCUMENTS.parent / "README.md"]
    shown = {
        command
        for page in pages
        for command in re.findall(r"--stop-command[ =]'([^']*)'", page.read_text())
    }
    tested = takeover_stop_command(), example_stop_command()
    assert {tuple(one.split()) for one in shown} == {tuple(one.split()) for one in tested}
