"""Tests that the compatibility page lists all tested software at the currently pinned versions."""

from __future__ import annotations

from tests.compat.compatibility_page import HERE, PAGE, list_rows, make_page, read_results

NOT_ABOUT_SOFTWARE = {
    "test_authentication.py",
    "test_audit_log.py",
    "test_bench.py",
    "test_translation.py",
    "test_java_files.py",
    "test_image_reverted.py",
    "java/test_curator_console.py",
    "takeover/test_logins.py",
    "test_compatibility_page.py",
}
"""Test files that need no row on the compatibility page."""


def test_compatibility_page_is_up_to_date() -> None:
    """If this fails after you change a version or a table row, rerun the row's tests with `--write-page`."""
    results = read_results()
    assert PAGE.read_text() == make_page(results)
    assert {results.get(row, "not yet").split(",")[0].split()[-1] for *_, row in list_rows()} == {
        "passed"
    }


def test_compatibility_page_lists_every_third_party_test_file() -> None:
    files = {str(path.relative_to(HERE)): path.read_text() for path in HERE.rglob("test_*.py")}
    needing = {name for name, text in files.items() if "pytest.mark.compat" in text}
    assert needing - NOT_ABOUT_SOFTWARE == {tests for _, tests, _ in list_rows()}
