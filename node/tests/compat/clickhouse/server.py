"""One ClickHouse server of the machine's own package (Debian's 18.16), in a directory of its own.

It is a client of the keeper under test; everything about it that matters here stands in config.xml,
which the end-to-end tests fill in for theirs.
"""

from __future__ import annotations

import contextlib
import shutil
import urllib.error
import urllib.parse
import urllib.request
from collections.abc import Sequence
from pathlib import Path

from harness.cluster.ports import HOST, free_port
from harness.cluster.process import Process, ProcessError
from harness.polling import wait_until

MISSING = "clickhouse-server is missing; `apt-get install -y clickhouse-server` brings it (root)"

QUERY_DEADLINE_S = 30.0
RETRY_DEADLINE_S = 90.0
"""After a restart of the keeper: a session may have to expire before the tables can be written again."""

KEEPER_SESSION_TIMEOUT_MS = 15_000

HERE = Path(__file__).parent
CONFIGURATION = (HERE / "config.xml").read_text()
USERS = (HERE / "users.xml").read_text()


class QueryError(Exception):
    """ClickHouse refused a query; the message is its own."""


class ClickHouse(Process):
    """`with ClickHouse(...) as server:` starts one; `server.query("SELECT 1")` asks it."""

    kind = "clickhouse"

    def __init__(self, name: str, directory: Path, keeper_port: int) -> None:
        self.name = name
        super().__init__(directory)
        self.environment["TZ"] = "UTC"
        self._keeper_port = keeper_port
        self._http_port = free_port()

    @staticmethod
    def installed() -> bool:
        return shutil.which("clickhouse-server") is not None

    def command(self) -> Sequence[str]:
        data = self.directory / "data"
        for folder in (data, data / "tmp", data / "schemas"):
            folder.mkdir(parents=True)
        (self.directory / "users.xml").write_text(USERS)
        configuration = self.directory / "config.xml"
        configuration.write_text(
            CONFIGURATION.format(
                listen_host=HOST,
                own_host=HOST,
                tcp_port=free_port(),
                http_port=self._http_port,
                interserver_port=free_port(),
                data=data,
                keeper_host=HOST,
                keeper_port=self._keeper_port,
                session_timeout_ms=KEEPER_SESSION_TIMEOUT_MS,
                replica=self.name,
            )
        )
        return ["clickhouse-server", f"--config-file={configuration}"]

    def close(self) -> None:
        # A server whose keeper is gone may hang during shutdown. It is killed, which does not fail the test.
        with contextlib.suppress(ProcessError):
            super().close()

    def query(self, text: str) -> list[list[str]]:
        """One query; its result as rows of columns. QueryError with ClickHouse's own words."""
        request = urllib.request.Request(
            f"http://{HOST}:{self._http_port}/", data=text.encode(), method="POST"
        )
        try:
            with urllib.request.urlopen(request, timeout=QUERY_DEADLINE_S) as answer:
                lines = answer.read().decode().splitlines()
        except TimeoutError as late:
            raise QueryError(f"{self.name}: {text}: no answer") from late
        except urllib.error.HTTPError as refused:
            raise QueryError(f"{self.name}: {text}: {refused.read().decode().strip()}") from refused
        return [line.split("\t") for line in lines]

    def query_until_accepted(self, text: str) -> None:
        """Repeats a query that may be refused while the connection to the keeper is renewed."""
        wait_until(
            lambda: self.query(text) is not None,
            f"{self.name} accepts {text}",
            timeout_s=RETRY_DEADLINE_S,
            interval_s=0.2,
            retry_on=(QueryError,),
        )

    def wait_for_result(self, text: str, expected: Sequence[Sequence[object]]) -> None:
        """Waits until a query answers with these rows."""
        wanted = [[str(value) for value in row] for row in expected]

        def matches() -> bool:
            rows = self.query(text)
            assert rows == wanted, f"got {rows}"
            return True

        wait_until(
            matches,
            f"{text} on {self.name} returns {wanted}",
            timeout_s=RETRY_DEADLINE_S,
            retry_on=(QueryError, AssertionError),
        )

    def is_ready(self) -> bool:
        try:
            return self.query("SELECT 1") == [["1"]]
        except (urllib.error.URLError, ConnectionError):
            return False
