"""The launcher for a fleet of idle clients, which resume their sessions after a failure as the Java client does."""

import json
import subprocess
from collections.abc import Sequence
from dataclasses import astuple, dataclass
from functools import cache
from pathlib import Path
from typing import Any

from harness.cluster.process import InteractiveProcess
from raftkeeper._engine import DEBUG_BUILD

WORKSPACE = Path(__file__).resolve().parents[2] / "node"
BUILD_TIMEOUT_S = 800


@dataclass(frozen=True, slots=True, kw_only=True)
class FleetPlan:
    """The arguments of the program, in order. node/crates/load/examples/fleet/main.rs describes them."""

    servers: str
    first_server: int
    source: str
    clients: int
    session_timeout_s: int
    parent: str
    watches: int
    seed: int


class Fleet(InteractiveProcess):
    """A process with many clients. Stopping it closes their connections, but not their sessions."""

    kind = "fleet"
    # With autogroups, Linux shares the CPUs equally among sessions, whatever their niceness. In a session of its own,
    # each fleet could take as much CPU time as all members together.
    new_session = False

    def __init__(self, plan: FleetPlan) -> None:
        super().__init__()
        self._plan = plan

    def command(self) -> Sequence[str]:
        return [build_fleet(), *map(str, astuple(self._plan))]

    def status(self) -> dict[str, Any]:
        """Return the counters that the program's `FleetStatus` describes."""
        status: dict[str, Any] = json.loads(self.exchange("status"))
        return status | {"outages": dict(status["outages"])}


@cache
def build_fleet() -> str:
    """Compile the program with the profile of the installed engine, and return its path."""
    command = ["cargo", "build", "--quiet", "--locked", "--message-format=json-render-diagnostics"]
    command += ["--package=raftkeeper-load", "--example=fleet"]
    command += [] if DEBUG_BUILD else ["--release"]
    messages = subprocess.check_output(command, cwd=WORKSPACE, timeout=BUILD_TIMEOUT_S).splitlines()
    return str(next(filter(None, (json.loads(line).get("executable") for line in messages))))
