"""Tests of the connection limit that a node derives from its open file limit and its memory budget."""

import resource

import pytest
from structlog.testing import capture_logs

from raftkeeper.server.basics import limits
from raftkeeper.server.basics.node_error import NodeError
from raftkeeper.server.clients.connection_limit import ConnectionLimit, establish_connection_limit
from raftkeeper.server.memory.budget import MIB, MemoryBudget
from raftkeeper.server.settings.client_sections import Client

MANY_FILES = 1_048_576


class Process:
    """Fakes the open file limit of the process."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.open_files = (0, 0)
        monkeypatch.setattr("sys.platform", "linux")
        monkeypatch.setattr(resource, "getrlimit", lambda _: self.open_files)
        monkeypatch.setattr(resource, "setrlimit", lambda _, new: setattr(self, "open_files", new))

    def start(self, memory_mib: int, hard_limit: int, **settings: int) -> ConnectionLimit:
        self.open_files = (min(1024, hard_limit), hard_limit)
        client = Client().model_copy(update=settings)
        return establish_connection_limit(client, MemoryBudget.divide(memory_mib * MIB))


@pytest.fixture
def process(monkeypatch: pytest.MonkeyPatch) -> Process:
    return Process(monkeypatch)


@pytest.mark.parametrize(
    ("memory_mib", "plaintext", "tls"),
    [(256, 3_095, 2_648), (512, 7_464, 5_296), (1024, 17_295, 10_592), (4096, 75_549, 42_367)],
)
def test_default_limit_grows_with_memory(
    process: Process, memory_mib: int, plaintext: int, tls: int
) -> None:
    """The expected connection limits must match the table in docs/operating/sizing.md."""
    assert process.start(memory_mib, MANY_FILES, tls_port=2281).total == tls
    limit = process.start(memory_mib, MANY_FILES)
    assert limit == ConnectionLimit(plaintext, plaintext // 8, plaintext * 3 // 4, "memory")
    assert process.open_files[0] == limit.total + limit.reconnect_reserve + limits.SPARE_DESCRIPTORS


def test_default_connection_limit_is_capped_by_the_open_file_limit(process: Process) -> None:
    limit = process.start(4096, 9000 + limits.SPARE_DESCRIPTORS)
    assert limit == ConnectionLimit(8000, 1000, 6000, "open_files")


def test_settings_override_the_derived_limits(process: Process) -> None:
    limit = process.start(128, MANY_FILES, connections_max=80_000, connections_per_address_max=0)
    assert limit == ConnectionLimit(80_000, 10_000, 0, "setting")


def test_low_open_file_limit_shrinks_the_reconnect_reserve_first(
    process: Process,
) -> None:
    open_files = 8100 + limits.SPARE_DESCRIPTORS
    limit = process.start(1024, open_files, connections_max=8000)
    assert limit == ConnectionLimit(8000, 100, 6000, "setting")
    limit = process.start(1024, open_files, connections_max=9000)
    assert limit == ConnectionLimit(8100, 0, 6075, "open_files")


def test_overcommitted_memory_budget_still_allows_connections(process: Process) -> None:
    assert process.start(64, MANY_FILES).total > 100


def test_open_file_limit_too_low_for_any_connection_is_an_error(process: Process) -> None:
    with pytest.raises(NodeError, match="ulimit -n"):
        process.start(1024, 200)


@pytest.mark.parametrize(
    ("memory_mib", "open_files", "warns"),
    [(1024, 4096, True), (4096, 65_536, False), (256, MANY_FILES, False)],
)
def test_warning_is_logged_if_open_files_make_the_default_limit_low(
    process: Process, memory_mib: int, open_files: int, *, warns: bool
) -> None:
    with capture_logs() as lines:
        process.start(memory_mib, open_files)
    assert any("ulimit -n" in line.get("hint", "") for line in lines) == warns
