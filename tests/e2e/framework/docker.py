"""Provides a Docker engine for image builds, starting a temporary one if none is running.

The temporary engine has its own data directory and creates no bridge or firewall rules.
"""

import fcntl
import os
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from e2e.framework.cache import home, progress
from e2e.framework.shell import MissingTool, require, run, search_path, succeeds
from harness.polling import wait_until

START_TIMEOUT_S = 60
STOP_TIMEOUT_S = 30
# A build mostly copies files, so one that takes this long is waiting for the network.
BUILD_TIMEOUT_S = 900


class Engine:
    """Runs docker commands against one engine."""

    def __init__(self, address: str | None) -> None:
        self._environment = {} if address is None else {"DOCKER_HOST": address}
        # The Dockerfile does not require BuildKit.
        if not succeeds("docker", "buildx", "version"):
            self._environment["DOCKER_BUILDKIT"] = "0"

    def call(self, *args: str | Path, timeout_s: float = BUILD_TIMEOUT_S) -> str:
        return run("docker", *args, timeout_s=timeout_s, environment=self._environment)


@contextmanager
def engine() -> Iterator[Engine]:
    """Yield a Docker engine. A temporary one is stopped on exit."""
    if succeeds("docker", "info", timeout_s=20):
        yield Engine(None)
        return
    if os.geteuid() != 0:
        raise MissingTool("no Docker engine is running, and starting a temporary one requires root")
    require(["docker", "dockerd", "containerd", "runc"], ["docker.io"])
    directory = home() / "engine"
    directory.mkdir(exist_ok=True)
    address = f"unix://{directory}/socket"
    with (directory / "lock").open("w") as lock, (directory / "log").open("wb") as log:
        # Two engines cannot share a data directory, so concurrent builds wait here.
        fcntl.flock(lock, fcntl.LOCK_EX)
        progress("starting a Docker engine for the build")
        process = subprocess.Popen(
            [
                *["dockerd", f"--data-root={directory}/data", f"--exec-root={directory}/run"],
                *[f"--pidfile={directory}/pid", f"--host={address}", "--bridge=none"],
                *["--iptables=false", "--ip6tables=false", "--ip-forward=false"],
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
            yield Engine(address)
        finally:
            process.terminate()
            try:
                process.wait(STOP_TIMEOUT_S)
            except subprocess.TimeoutExpired:
                process.kill()
                process.wait()
