"""Runs the system's ClickHouse server (Debian's 18.16) as a client of the server under test.

Its configuration template, config.xml, is shared with the end-to-end tests.
"""

from __future__ import annotations

import contextlib
import shutil
import textwrap
import urllib.error
import urllib.parse
import urllib.request
from collections.abc import Sequence
from pathlib import Path

from harness.cluster.ports import HOST, free_port
from harness.cluster.process import Process, ProcessError
from harness.guides import clickhouse_session_timeout_ms
from harness.polling import wait_until

MISSING = "clickhouse-server not found. Install it with: apt-get install -y clickhouse-server"

QUERY_DEADLINE_S = 30.0
RETRY_DEADLINE_S = 90.0
"""How long to retry a query. After a Keeper restart, tables stay read-only until ClickHouse's old session expires."""
QUERY_SHOWN_MAX = 120
"""How much of a query an error repeats, so that the rows of an insert do not hide the reason."""

HERE = Path(__file__).parent
CONFIGURATION = (HERE / "config.xml").read_text()
USERS = (HERE / "users.xml").read_text()
NODE = "<node><host>{host}</host><port>{port}</port></node>"


class QueryError(Exception):
    """A query failed. The message comes from ClickHouse."""


class ClickHouse(Process):
    """A ClickHouse server process. Use it as a context manager and call `query`."""

    kind = "clickhouse"

    def __init__(self, name: str, directory: Path, keeper_ports: Sequence[int]) -> None:
        self.name = name
        super().__init__(directory)
        self.environment["TZ"] = "UTC"
        # Otherwise a current server runs as the child of a watchdog, and the signals would not go to it directly.
        self.environment["CLICKHOUSE_WATCHDOG_ENABLE"] = "0"
        self._keeper_ports = keeper_ports
        self._http_port = free_port()

    @staticmethod
    def installed() -> bool:
        return shutil.which("clickhouse-server") is not None

    def command(self) -> Sequence[str]:
        data = self.directory / "data"
        for directory in (data, data / "tmp", data / "schemas"):
            directory.mkdir(parents=True)
        (self.directory / "users.xml").write_text(USERS)
        nodes = (NODE.format(host=HOST, port=port) for port in self._keeper_ports)
        configuration = self.directory / "config.xml"
        configuration.write_text(
            CONFIGURATION.format(
                listen_host=HOST,
                own_host=HOST,
                tcp_port=free_port(),
                http_port=self._http_port,
                interserver_port=free_port(),
                data=data,
                keeper_nodes="".join(nodes),
                session_timeout_ms=clickhouse_session_timeout_ms(),
                replica=self.name,
            )
        )
        return ["clickhouse-server", f"--config-file={configuration}"]

    def close(self) -> None:
        # If ZooKeeper has already stopped, ClickHouse may hang during shutdown. The base class then kills it and
        # raises ProcessError, which should not fail the test.
        with contextlib.suppress(ProcessError):
            super().close()

    def query(self, text: str) -> list[list[str]]:
        """Run a query and return its rows. Raises QueryError with ClickHouse's message."""
        request = urllib.request.Request(
            f"http://{HOST}:{self._http_port}/", data=text.encode(), method="POST"
        )
        try:
            with urllib.request.urlopen(request, timeout=QUERY_DEADLINE_S) as response:
                lines = response.read().decode().splitlines()
        except TimeoutError as error:
            raise QueryError(f"{self.name}: {_shorten(text)}: timed out") from error
        except urllib.error.HTTPError as error:
            with error:
                reason = error.read().decode().strip()
            raise QueryError(f"{self.name}: {_shorten(text)}: {reason}") from error
        return [line.split("\t") for line in lines]

    def query_until_accepted(self, text: str) -> None:
        """Retry a query until it succeeds, for example while ClickHouse reconnects to ZooKeeper or RaftKeeper."""
        wait_until(
            lambda: self.query(text) is not None,
            f"{self.name} accepts {_shorten(text)}",
            timeout_s=RETRY_DEADLINE_S,
            interval_s=0.2,
            retry_on=(QueryError,),
        )

    def wait_for_result(self, text: str, expected: Sequence[Sequence[object]]) -> None:
        """Wait until a query returns the expected rows."""
        expected_rows = [[str(value) for value in row] for row in expected]

        def matches() -> bool:
            rows = self.query(text)
            assert rows == expected_rows, f"got {rows}"
            return True

        wait_until(
            matches,
            f"{text} on {self.name} returns {expected_rows}",
            timeout_s=RETRY_DEADLINE_S,
            retry_on=(QueryError, AssertionError),
        )

    def is_ready(self) -> bool:
        try:
            return self.query("SELECT 1") == [["1"]]
        except (urllib.error.URLError, ConnectionError):
            return False


def _shorten(query: str) -> str:
    return textwrap.shorten(query, QUERY_SHOWN_MAX)
