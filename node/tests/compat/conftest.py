"""Adds the `keeper` fixture, and `--write-page`, with which `make compat` updates docs/reference/compatibility.md."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterator

import pytest
from tests.compat.compatibility_page import HERE, write_page

from harness.cluster import Keeper

OPTION = "--write-page"


@pytest.fixture
def keeper() -> Iterator[Keeper]:
    """A running ClickHouse Keeper with a new data directory."""
    with Keeper() as server:
        yield server


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption(
        OPTION, action="store_true", help="record the results in docs/reference/compatibility.md"
    )


def pytest_configure(config: pytest.Config) -> None:
    if config.getoption(OPTION):
        config.pluginmanager.register(Outcomes())


class Outcomes:
    """A pytest plugin that counts test outcomes by file and writes them to the compatibility page."""

    def __init__(self) -> None:
        self.by_file: dict[str, Counter[str]] = defaultdict(Counter)

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        if report.when == "call" or report.outcome != "passed":
            file = report.nodeid.split("::")[0]
            self.by_file[file.rpartition(f"{HERE.name}/")[2]][report.outcome] += 1

    def pytest_sessionfinish(self) -> None:
        write_page(self.by_file)
