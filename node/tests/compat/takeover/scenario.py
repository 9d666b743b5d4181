"""Follows docs/migrating/takeover.md while Curator and kazoo write, from the workstation and from a server.

Arguments: an empty directory, and a suffix for the `server.N` lines that may contain `{host}`. This is a program,
because it moves into new namespaces, in which it plays the workstation.
"""

from __future__ import annotations

import logging
import re
import shlex
import sys
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path

from tests.compat.java import curator_client
from tests.compat.java.compiler import compile_into
from tests.compat.learner.deployment import JAVA_OPTIONS
from tests.compat.takeover.servers import HERE, NAMES, servers
from tests.compat.takeover.writer import FOREVER

from harness.cluster.process import InteractiveProcess, Process
from harness.cluster.zookeeper import java
from harness.faults.ensemble.testbed import EXIT_UNSUPPORTED, Testbed, UnsupportedError, enter
from harness.guides import shell_blocks
from harness.kazoo_client import kazoo_client
from harness.polling import wait_until

PAGE = "migrating/takeover.md"
ENSEMBLE = ",".join(f"{name}:2181" for name in NAMES.values())
SESSION_TIMEOUT_S = 180
"""Long enough for the way back on a busy machine."""
ZOO_CFG = f"""tickTime=2000
initLimit=10
syncLimit=5
dataDir=/var/lib/zookeeper
clientPort=2181
maxSessionTimeout={SESSION_TIMEOUT_S * 1000}
"""


class Writer(Process):
    """A client that runs writer.py or Writer.java."""

    kind = "writer"

    def __init__(self, directory: Path, program: Sequence[str], hosts: str) -> None:
        super().__init__(directory)
        self._command = [*program, hosts, directory.name, str(SESSION_TIMEOUT_S)]

    def command(self) -> Sequence[str]:
        return self._command

    def acknowledged(self) -> dict[str, str]:
        """Return the session that wrote each znode. Raise ProcessError if the client has failed."""
        self.check_ready()
        return dict(re.findall(r"acknowledged (\S+) (\S+)\n", self.log_path.read_text()))

    def wait_for_writes(self) -> None:
        """Wait for more writes than fit into one turn with the lock."""
        count = len(self.acknowledged())
        wait_until(lambda: len(self.acknowledged()) > count + 5, f"{self.directory.name} writes")


class Workstation(InteractiveProcess):
    """The administrator's shell, which ends at the first command that fails."""

    kind = "workstation"

    def command(self) -> Sequence[str]:
        return ["bash", "-e", "-o", "pipefail"]

    def follow(self, block: str) -> None:
        """Run a block where its first line says."""
        if block.startswith("# on each server"):
            remote = shlex.quote(f"bash -e -o pipefail -c {shlex.quote(block)}")
            block = "".join(f"ssh {name} {remote}\n" for name in NAMES.values())
        elif block.endswith("\ntakeover\n"):
            # `script` provides the terminal on which the confirmation is typed.
            block = f"""export -f takeover
                (until grep -q 'following changes' {self.log_path}; do sleep 0.2; done; echo cutover) |
                  SHELL=$BASH COLUMNS=400 script -qefc {shlex.quote(block)} /dev/null
            """
        self.exchange(f"{{\n{block}}} >&2 < /dev/null; echo done")


def check(writers: Sequence[Writer], *, is_raftkeeper: bool) -> None:
    """Check that all clients write in their first session, and that every server has every acknowledged write."""
    expected: set[str] = set()
    for writer in writers:
        writer.wait_for_writes()
        written = writer.acknowledged()
        assert len(set(written.values())) == 1, f"{writer.directory.name} lost its session"
        expected.update(written)
    for name in NAMES.values():
        with kazoo_client(name, connection_retry=FOREVER) as client:
            assert (client.exists("/keeper/api_version") is not None) == is_raftkeeper
            client.sync("/writes")
            missing = expected - set(client.get_children("/writes"))
        assert not missing, f"{name} lacks {sorted(missing)}"
    print(f"all servers have the {len(expected)} acknowledged writes", flush=True)


def create_writers(testbed: Testbed, own_host: str) -> list[Writer]:
    directory, jars = testbed.directory, curator_client.jars()
    compile_into(directory / "classes", HERE, jars)
    curator = [java(), *JAVA_OPTIONS.split(), "-cp", f"{directory}/classes:{jars}/*"]
    curator += ["raftkeeper.compat.Writer"]
    kazoo = [sys.executable, str(HERE / "writer.py")]
    return [
        Writer(directory / "remote-curator", curator, ENSEMBLE),
        Writer(directory / "remote-kazoo", kazoo, ENSEMBLE),
        Writer(directory / "local-curator", [*testbed.inside(2), *curator], ENSEMBLE),
        Writer(directory / "local-kazoo", [*testbed.inside(3), *kazoo], own_host),
    ]


def main(directory: Path, suffix: str) -> None:
    logging.getLogger("kazoo").setLevel(logging.ERROR)
    testbed = Testbed(directory, list(NAMES))
    testbed.build()
    members = "".join(
        f"server.{slot}={name}:2888:3888{suffix.format(host=name)}\n"
        for slot, name in NAMES.items()
    )
    # A server whose line has a client address does not listen on loopback.
    writers = create_writers(testbed, NAMES[3] if suffix else "localhost")
    with servers(testbed, ZOO_CFG + members), ExitStack() as stack:
        with kazoo_client(ENSEMBLE, connection_retry=FOREVER) as client:
            client.create("/writes")
        for writer in writers:
            stack.enter_context(writer)
        workstation = Workstation(directory / "workstation")
        workstation.environment["TMPDIR"] = str(workstation.directory)
        stack.enter_context(workstation)
        *preparations, cutover, rolling_restart = shell_blocks(PAGE, "Migrate")
        check(writers, is_raftkeeper=False)
        for blocks, is_raftkeeper in (
            (preparations, False),
            ([cutover], True),
            ([rolling_restart], True),
            (shell_blocks(PAGE, "The way back"), False),
        ):
            for block in blocks:
                workstation.follow(block)
            check(writers, is_raftkeeper=is_raftkeeper)
        assert "4 of 4 sessions resumed" in workstation.log_path.read_text()


if __name__ == "__main__":
    try:
        enter()
    except UnsupportedError as error:
        print(error, file=sys.stderr)
        sys.exit(EXIT_UNSUPPORTED)
    main(Path(sys.argv[1]), sys.argv[2])
