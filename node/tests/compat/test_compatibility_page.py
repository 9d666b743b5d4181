"""The page of compatibility tells all that was tried, and of the versions that are tried now."""

from __future__ import annotations

from tests.compat.compatibility_page import HERE, PAGE, list_rows, make_page, read_seen

NOT_ABOUT_SOFTWARE = {
    "test_authentication.py",
    "test_audit_log.py",
    "test_translation.py",
    "test_compatibility_page.py",
}
"""The first three compare what settings do."""


def test_page_is_what_the_tests_have_written() -> None:
    """Whoever changes a version or a row runs its tests with `--write-page`."""
    seen = read_seen()
    assert PAGE.read_text() == make_page(seen)
    assert {seen.get(row, "not yet").split(",")[0].split()[-1] for *_, row in list_rows()} == {
        "passed"
    }


def test_all_software_of_others_has_a_row() -> None:
    """Each file of tests that needs some is in the list."""
    files = {str(path.relative_to(HERE)): path.read_text() for path in HERE.rglob("test_*.py")}
    needing = {name for name, text in files.items() if "pytest.mark.compat" in text}
    assert needing - NOT_ABOUT_SOFTWARE == {tests for _, tests, _ in list_rows()}
