"""Checks that the two parts of `make test-all` contain every test exactly once, and that CI runs both."""

import os
import subprocess
import sys
from pathlib import Path

import ci_stages
import count_tests
from tree import ROOT

from harness.selection import PARTS

SAMPLE_PARTS = {
    "node/long": "rest",
    "node/long/test_b.py::test_one": "quick",
    "node/longer/test_c.py::test_one": "rest",
}
SAMPLE_TESTS = """
import pytest

@pytest.mark.parametrize("number", [1])
def test_one(number): ...
def test_one_more(): ...
"""


def collect(root: Path, *flags: str) -> list[str]:
    """Return the IDs of the tests that pytest selects in `root`, with SAMPLE_PARTS."""
    program = f"""
import pathlib, pytest, harness.selection as selection
selection.ROOT = pathlib.Path.cwd().parent
selection.PARTS = {SAMPLE_PARTS}
raise SystemExit(pytest.main(plugins=[selection]))
"""
    output = subprocess.check_output(
        [sys.executable, "-c", program, "--collect-only", "--quiet", "--rootdir=.", *flags],
        cwd=root,
        env=os.environ | {"PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1", "PYTEST_ADDOPTS": ""},
        text=True,
    )
    return [line for line in output.splitlines() if "::" in line]


def test_each_test_is_in_exactly_one_part(tmp_path: Path) -> None:
    root = tmp_path / "node"
    for name in ("long/test_a.py", "long/test_b.py", "longer/test_c.py"):
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(SAMPLE_TESTS)
    quick = collect(root, "--part=quick")
    assert quick == ["long/test_b.py::test_one[1]", "longer/test_c.py::test_one_more"]
    assert sorted(quick + collect(root, "--part=rest")) == sorted(collect(root))


def test_listed_tests_exist() -> None:
    """A sample that is renamed would otherwise leave `make test` unnoticed."""
    for entry in PARTS:
        path, _, function = entry.partition("::")
        assert (ROOT / path).exists(), entry
        if function:
            assert f"def {function}(" in (ROOT / path).read_text(encoding="utf-8"), entry


def test_ci_runs_both_parts_and_the_slow_tests() -> None:
    commands = [command for stage in ci_stages.EVERY_CHANGE for command in stage.commands]
    for selection in (" test", " test-all PART=rest", " test MARK=slow"):
        assert sum(command.endswith(selection) for command in commands) == 1, selection


def test_totals_include_python_and_rust(tmp_path: Path) -> None:
    cases = "<testcase/><testcase><failure/></testcase><testcase><skipped/></testcase>"
    (tmp_path / "node.xml").write_text(f"<testsuite>{cases}</testsuite>")
    (tmp_path / "cargo.log").write_text(
        "test result: ok. 100 passed; 0 failed; 0 ignored; 0 measured\n"
        "test result: FAILED. 10 passed; 2 failed; 3 ignored; 0 measured\n"
    )
    assert count_tests.totals(tmp_path) == "111 passed, 3 failed, 4 skipped"
