"""A current ClickHouse, by way of the library chDB, as a client of the keeper under test."""

from __future__ import annotations

import json
import platform
import re
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Self

from tests.compat.clickhouse.server import QueryError

from harness.cluster.environments import environment
from harness.cluster.lifetime import Lifetime
from harness.cluster.ports import free_port
from harness.cluster.process import HOST

HERE = Path(__file__).parent
STOP_DEADLINE_S = 60.0

CONFIGURATION = """
<clickhouse>
  <logger><level>information</level><console>1</console></logger>
  <zookeeper>{nodes}<session_timeout_ms>15000</session_timeout_ms></zookeeper>
  <keeper_map_path_prefix>/keeper_map</keeper_map_path_prefix>
  <allow_experimental_transactions>1</allow_experimental_transactions>
</clickhouse>
"""
KEEPER_ERROR = re.compile(r"Coordination::Exception|KEEPER_EXCEPTION|Finalizing session")
NODE = "<node><host>{host}</host><port>{port}</port></node>"


class Engine(Lifetime):
    """`with Engine(directory, ports) as engine:`; `engine.query("SELECT 1")` asks it."""

    def __init__(self, directory: Path, keeper_ports: Sequence[int]) -> None:
        self._directory = directory
        self._keeper_ports = keeper_ports
        self._process: subprocess.Popen[str] | None = None

    @staticmethod
    def runs_here() -> bool:
        """A part of its code is replaced, which is known for one kind of machine."""
        return sys.platform == "linux" and platform.machine() == "x86_64"

    def start(self) -> Self:
        self._directory.mkdir(exist_ok=True)
        configuration = self._directory / "config.xml"
        nodes = "".join(NODE.format(host=HOST, port=port) for port in self._keeper_ports)
        configuration.write_text(CONFIGURATION.format(nodes=nodes))
        python = environment("clickhouse", HERE / "requirements.txt") / "bin" / "python"
        arguments = [self._directory / "data", configuration, free_port()]
        with (self._directory / "log").open("wb") as log:
            self._process = subprocess.Popen(
                [python, HERE / "engine_process.py", *map(str, arguments)],
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=log,
                text=True,
            )
        return self

    def close(self) -> None:
        process, self._process = self._process, None
        if process is None:
            return
        try:
            process.communicate(timeout=STOP_DEADLINE_S)
        except subprocess.TimeoutExpired:
            process.kill()
            process.wait()

    def query(self, text: str) -> list[list[str]]:
        """One query; its result as rows of columns. QueryError with ClickHouse's own words."""
        assert self._process
        assert self._process.stdin
        assert self._process.stdout
        print(json.dumps(text), file=self._process.stdin, flush=True)
        line = self._process.stdout.readline()
        if not line:
            log = (self._directory / "log").read_text(errors="replace")
            raise QueryError(f"the engine ended at {text}:\n{log[-4000:]}")
        is_good, answer = json.loads(line)
        if not is_good:
            raise QueryError(f"{text}: {answer}")
        return [line.split("\t") for line in answer.splitlines()]

    def keeper_errors(self) -> list[str]:
        """Return the log lines, at any level, that report a failed Keeper request or a lost session."""
        lines = (self._directory / "log").read_text(errors="replace").splitlines()
        return [line[:500] for line in lines if KEEPER_ERROR.search(line)]

    def count(self, event: str) -> int:
        """How often something happened in it, by its own name for that."""
        rows = self.query(f"SELECT value FROM system.events WHERE event = '{event}'")
        return int(rows[0][0]) if rows else 0
