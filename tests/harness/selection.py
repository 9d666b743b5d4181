"""A pytest plugin that divides the tests of the node and the operator into two parts.

`make test` runs the `quick` part, and `make test-all` also runs the `rest`. tools/test.sh loads the plugin.
"""

import os
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]
QUICK = "quick"
REST = "rest"

PARTS = {
    # The suites that run real processes, simulations or models, and their samples.
    "node/tests/compat": REST,
    "node/tests/compat/clickhouse/test_server.py": QUICK,
    "node/tests/explorer": REST,
    "node/tests/faults": REST,
    "node/tests/faults/test_damaged_files.py": QUICK,
    "node/tests/faults/test_diagnosis_table.py": QUICK,
    "node/tests/faults/test_storage_crashes.py::test_durable_data_survives_an_error_in_any_io_operation": QUICK,
    "node/tests/integration": REST,
    "node/tests/integration/outcomes": QUICK,
    "node/tests/integration/test_peers.py::test_members_reconnect_after_a_flipped_bit_in_a_length": QUICK,
    "node/tests/integration/test_three_nodes.py::test_writes_continue_after_the_leader_is_killed": QUICK,
    "node/tests/model": REST,
    "node/tests/model/test_fence.py::test_superseded_tool_reports_neither_a_release_nor_a_restored_source": QUICK,
    "node/tests/sim": REST,
    "node/tests/sim/test_seeds.py::test_simulation_preserves_all_invariants": QUICK,
    "operator/tests/flow": REST,
    "operator/tests/flow/test_flow.py::test_new_version_is_rolled_out_despite_operator_crashes": QUICK,
    "operator/tests/model": REST,
    "operator/tests/model/test_lost_files.py": QUICK,
    "operator/tests/model/test_observers.py::test_spec_change_completes_despite_operator_crashes": QUICK,
    # The longest of the other tests.
    "node/tests/unit/backup/test_object_store.py": REST,
    "node/tests/unit/backup/test_workload_identity.py": REST,
    "node/tests/unit/cli/test_conventions.py::test_bash_completion_script_offers_completions": REST,
    "node/tests/unit/cli/test_shell_syntax.py::test_any_name_can_be_quoted_as_printable_text": REST,
    "node/tests/unit/migration/takeover/test_mirror.py": REST,
    "node/tests/unit/server/logs/test_background_writer.py": REST,
    "node/tests/unit/storage/test_overlap.py::test_crash_at_any_step_of_recovery_revives_no_discarded_block": REST,
    "operator/tests/act/test_effects.py": REST,
    "operator/tests/app/test_process.py": REST,
    "operator/tests/clients/test_keeper.py": REST,
    "operator/tests/packages": REST,
}
"""The part of a directory, a file or a test function. The most specific entry applies, and the default is QUICK."""


def part_of(name: str) -> str:
    """Return the part of a path or a test ID, which is relative to the repository."""
    entries = [entry for entry in PARTS if _contains(entry, name)]
    return PARTS[max(entries, key=len)] if entries else QUICK


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--part", choices=(QUICK, REST), help="run only this part of the tests")


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """Skip the paths that have no test in the selected part, because every worker would import them."""
    part = config.getoption("--part")
    if part is None:
        return None
    name = _name_of(collection_path)
    parts_inside = {PARTS[entry] for entry in PARTS if _contains(name, entry)}
    # False would override pytest's own reasons to ignore a path.
    return None if part in {part_of(name), *parts_inside} else True


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    if part := config.getoption("--part"):
        root = _name_of(config.rootpath)
        parts = {item: part_of(f"{root}/{item.nodeid}") for item in items}
        config.hook.pytest_deselected(items=[item for item in items if parts[item] != part])
        items[:] = [item for item in items if parts[item] == part]


def _name_of(path: Path) -> str:
    # `relative_to` would fail for a link that leaves the repository, as node/target may be.
    return os.path.relpath(path.resolve(), ROOT)


def _contains(outer: str, inner: str) -> bool:
    return inner == outer or inner.startswith((f"{outer}/", f"{outer}::", f"{outer}["))
