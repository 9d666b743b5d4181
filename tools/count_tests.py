"""Prints the totals of `make test`, from the directory with its JUnit reports and the output of `cargo test`."""

import re
import sys
from pathlib import Path

from ci_runner import Result, read_reports

CARGO_RESULT = re.compile(r"(?m)^test result: .* (\d+) passed; (\d+) failed; (\d+) ignored")


def totals(directory: Path) -> str:
    """Return the numbers of passed, failed and skipped tests, as text."""
    python = Result(stage="", commit="", directory=str(directory))
    read_reports(directory, python)
    rows = [(python.passed, len(python.failures), python.skipped)]
    if (log := directory / "cargo.log").exists():
        rows += CARGO_RESULT.findall(log.read_text(encoding="utf-8", errors="replace"))
    passed, failed, skipped = (sum(map(int, column)) for column in zip(*rows, strict=True))
    return f"{passed} passed, {failed} failed, {skipped} skipped"


if __name__ == "__main__":
    print(totals(Path(sys.argv[1])))
