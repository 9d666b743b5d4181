"""Pytest fixtures that provide a disposable server. Pytest loads this module through an entry point."""

from collections.abc import Iterator

import pytest

from raftkeeper.testing import DevServer


@pytest.fixture
def raftkeeper_server() -> Iterator[DevServer]:
    """Run an empty RaftKeeper server for one test. Connect to its `address`."""
    with DevServer() as server:
        yield server
        print(server.read_log())  # pytest shows this output only if the test failed


@pytest.fixture(scope="session")
def raftkeeper_session_server() -> Iterator[DevServer]:
    """Run one RaftKeeper server for all tests, which share its data. Connect to its `address`."""
    with DevServer() as server:
        yield server
