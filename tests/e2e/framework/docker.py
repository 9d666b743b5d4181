"""Provides a Docker engine, starting a temporary one if none is running.

A temporary engine has its own data directory and network namespace, so its bridge and firewall
rules do not affect the machine. Its containers cannot reach other machines.
"""

import fcntl
import os
import subprocess
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path

from e2e.framework.cache import home, progress
from e2e.framework.shell import MissingTool, require, run, search_path, succeeds
from harness.polling import wait_until

START_TIMEOUT_S = 120
STOP_TIMEOUT_S = 30
# An image build mostly copies files. If it takes this long, it is probably stuck waiting for the network.
BUILD_TIMEOUT_S = 900


class Engine:
    """Runs docker commands against one engine."""

    def __init__(self, address: str | None = None, pid: int | None = None) -> None:
        """Use the default engine, or a temporary one with this address and process ID."""
        self._pid = pid
        self.is_temporary = pid is not None
        self._environment = {} if address is None else {"DOCKER_HOST": address}
        # If buildx is not installed, fall back to the classic builder. The Dockerfile does not
        # require BuildKit.
        if not succeeds("docker", "buildx", "version"):
            self._environment["DOCKER_BUILDKIT"] = "0"

    def call(
        self, *args: str | Path, timeout_s: float = BUILD_TIMEOUT_S, stdin: str | None = None
    ) -> str:
        return run("docker", *args, timeout_s=timeout_s, environment=self._environment, stdin=stdin)

    def compose(self, *args: str | Path, environment: Mapping[str, str] | None = None) -> str:
        """Run Docker Compose, which may be a plugin or a separate program."""
        command = ["docker", "compose"]
        if not succeeds(*command, "version"):
            command = ["docker-compose"]
        variables = {**self._environment, **(environment or {})}
        return run(*command, *args, timeout_s=BUILD_TIMEOUT_S, environment=variables)

    def logs(self, container: str) -> str:
        """Return a container's standard output and standard error."""
        script = 'docker logs "$0" 2>&1'
        return run("sh", "-c", script, container, environment=self._environment)

    def port(self, container: str, port: int) -> int:
        """Return the port on 127.0.0.1 that a container's port is published on."""
        return int(self.call("port", container, str(port)).split()[0].rpartition(":")[2])

    @contextmanager
    def network(self) -> Iterator[None]:
        """Enter a temporary engine's network namespace, so that its published ports are reachable.

        This affects the calling thread, and any threads and processes started inside the context.
        """
        if self._pid is None:
            yield
            return
        with (
            Path("/proc/thread-self/ns/net").open("rb") as original,
            Path(f"/proc/{self._pid}/ns/net").open("rb") as isolated,
        ):
            os.setns(isolated.fileno())
            try:
                yield
            finally:
                os.setns(original.fileno())


@contextmanager
def engine(name: str = "engine") -> Iterator[Engine]:
    """Yield a Docker engine. A temporary one keeps its data under `name`, and is stopped on exit."""
    if succeeds("docker", "info", timeout_s=20):
        yield Engine()
        return
    if os.geteuid() != 0:
        raise MissingTool("no Docker engine is running, and starting a temporary one requires root")
    require(
        ["docker", "dockerd", "containerd", "runc", "ip", "iptables"],
        ["docker.io", "iproute2", "iptables"],
    )
    directory = home() / name
    directory.mkdir(exist_ok=True)
    address = f"unix://{directory}/socket"
    with (directory / "lock").open("w") as lock, (directory / "log").open("wb") as log:
        # Two Docker engines cannot share a data directory, so concurrent test runs wait for this
        # lock.
        fcntl.flock(lock, fcntl.LOCK_EX)
        progress("starting a Docker engine")
        process = subprocess.Popen(
            [
                *["unshare", "--net", "sh", "-c", 'ip link set lo up && exec "$0" "$@"'],
                *["dockerd", f"--data-root={directory}/data", f"--exec-root={directory}/run"],
                *[f"--pidfile={directory}/pid", f"--host={address}"],
            ],
            stdin=subprocess.DEVNULL,
            stdout=log,
            stderr=log,
            start_new_session=True,
            env={**os.environ, "PATH": search_path()},
        )
        try:
            wait_until(
                lambda: succeeds("docker", "--host", address, "info", timeout_s=20),
                f"the Docker engine to start (see {directory}/log)",
                timeout_s=START_TIMEOUT_S,
                interval_s=0.25,
                retry_on=(AssertionError,),
            )
            yield Engine(address, process.pid)
        finally:
            process.terminate()
            try:
                process.wait(STOP_TIMEOUT_S)
            except subprocess.TimeoutExpired:
                process.kill()
                process.wait()
