"""The launcher for a fleet of idle clients, which resume their sessions after a failure as the Java client does."""

import json
import socket
import subprocess
import threading
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import astuple, dataclass
from functools import cache
from pathlib import Path
from typing import Any

from harness.cluster.process import InteractiveProcess
from raftkeeper._engine import DEBUG_BUILD
from raftkeeper.client.sasl import PasswordLogin

WORKSPACE = Path(__file__).resolve().parents[2] / "node"
BUILD_TIMEOUT_S = 800


@dataclass(frozen=True, slots=True, kw_only=True)
class FleetPlan:
    """The first arguments of the program, in order. node/crates/load/examples/fleet/main.rs describes them."""

    servers: str
    first_server: int
    source: str
    clients: int
    session_timeout_s: int
    parent: str
    watches: int
    seed: int
    tls_ca: str = ""


class Fleet(InteractiveProcess):
    """A process with many clients. Stopping it closes their connections, but not their sessions."""

    kind = "fleet"
    # With autogroups, Linux shares the CPUs equally among sessions, whatever their niceness. In a session of its own,
    # each fleet could take as much CPU time as all members together.
    new_session = False

    def __init__(self, plan: FleetPlan, *, login: str = "") -> None:
        """Configure the fleet. If `login` is a `user:password` pair, its clients log in with DIGEST-MD5."""
        super().__init__()
        self._plan = plan
        self._prover = ""
        if login:
            self._prover = str(self.directory / "prover")
            listener = socket.create_server(self._prover, family=socket.AF_UNIX)
            threading.Thread(target=_prove, args=(listener, login), daemon=True).start()

    def command(self) -> Sequence[str]:
        return [build_fleet(), *map(str, astuple(self._plan)), self._prover]

    def status(self) -> dict[str, Any]:
        """Return the counters that the program's `FleetStatus` describes."""
        status: dict[str, Any] = json.loads(self.exchange("status"))
        return status | {"outages": dict(status["outages"])}


def _prove(listener: socket.socket, login: str) -> None:
    """Respond to the DIGEST-MD5 challenges that a fleet passes on, one per line, until it exits."""
    with listener:
        fleet, _ = listener.accept()
    with fleet, fleet.makefile("rb") as challenges, suppress(ConnectionError):
        for challenge in challenges:
            fleet.sendall(PasswordLogin(login).respond(challenge.rstrip()) + b"\n")


@cache
def build_fleet() -> str:
    """Compile the program with the profile of the installed engine, and return its path."""
    command = ["cargo", "build", "--quiet", "--locked", "--message-format=json-render-diagnostics"]
    command += ["--package=raftkeeper-load", "--example=fleet"]
    command += [] if DEBUG_BUILD else ["--release"]
    messages = subprocess.check_output(command, cwd=WORKSPACE, timeout=BUILD_TIMEOUT_S).splitlines()
    return str(next(filter(None, (json.loads(line).get("executable") for line in messages))))
