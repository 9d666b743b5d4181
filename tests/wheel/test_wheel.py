"""A smoke test of the installed wheel. It does not use the test harness, which the wheel does not include."""

import importlib
import importlib.metadata
import os
import pkgutil
import shutil
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from kazoo.client import KazooClient

import raftkeeper
from raftkeeper.cli.dev_mode import reserve_port
from raftkeeper.testing import DevServer

TIMEOUT_S = 300  # long enough for running under QEMU
NEED_GSSAPI = {"raftkeeper.server.clients.sasl.kerberos", "raftkeeper.server.peers.member_tickets"}


@contextmanager
def connected(address: str) -> Iterator[KazooClient]:
    client = KazooClient(address, connection_retry={"max_tries": -1, "max_delay": 0.5})
    client.start(TIMEOUT_S)
    try:
        yield client
    finally:
        client.stop()
        client.close()


@contextmanager
def served(directory: Path) -> Iterator[KazooClient]:
    """Run `raftkeeper server` in a directory, and kill it afterward."""
    port = reserve_port()
    command = ["raftkeeper", "server", f"--client-port={port}", f"--http-port={reserve_port()}"]
    with subprocess.Popen(command, cwd=directory) as process:
        try:
            with connected(f"127.0.0.1:{port}") as client:
                yield client
        finally:
            process.kill()


def test_wheel_installs_without_a_compiler() -> None:
    assert Path(raftkeeper.__file__).is_relative_to(sys.prefix)
    assert [name for name in ("cc", "gcc", "clang", "cargo") if shutil.which(name)] == []


def test_wheel_has_the_notice_of_every_linked_crate() -> None:
    package = importlib.metadata.distribution("raftkeeper")
    notices = package.read_text("licenses/THIRD-PARTY-NOTICES")
    assert notices
    linked_crates = set(os.environ["LINKED_CRATES"].splitlines())
    assert linked_crates - set(map(str.strip, notices.splitlines())) == set()


def test_every_module_imports_with_the_declared_dependencies() -> None:
    names = {module.name for module in pkgutil.walk_packages(raftkeeper.__path__, "raftkeeper.")}
    assert "raftkeeper._engine" in names
    for name in sorted(names - NEED_GSSAPI):
        importlib.import_module(name)


def test_write_survives_a_server_crash_and_restart(tmp_path: Path) -> None:
    with served(tmp_path) as client:
        client.create("/greeting", b"hello")
    with served(tmp_path) as client:
        assert client.get("/greeting")[0] == b"hello"


def test_cli_works_against_the_pytest_fixture_server(
    raftkeeper_server: DevServer,
) -> None:
    with connected(raftkeeper_server.address) as client:
        client.create("/greeting", b"hello")
    command = ["raftkeeper", "get", "/greeting", "--server", raftkeeper_server.address]
    assert subprocess.check_output(command, text=True, timeout=TIMEOUT_S).strip() == "hello"


def test_bench_runs_against_the_pytest_fixture_server(raftkeeper_server: DevServer) -> None:
    command = ["raftkeeper", "bench", "--duration", "0.2", "--warm-up", "0"]
    command += ["--server", raftkeeper_server.address]
    assert "achieved" in subprocess.check_output(command, text=True, timeout=TIMEOUT_S)
