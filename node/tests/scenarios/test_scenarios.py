"""Check that the core reproduces each transcript in scenarios/ exactly.

`REWRITE=1 pytest tests/scenarios` regenerates the transcripts. Review the diff before committing
it.
"""

import os
from pathlib import Path

import pytest

from harness.scenarios.scenario_runner import replay

SCENARIOS = sorted((Path(__file__).parent / "scenarios").glob("*.txt"))


@pytest.mark.parametrize("path", SCENARIOS, ids=lambda path: path.stem)
def test_scenario_matches_transcript(path: Path) -> None:
    expected, actual = replay(path)
    if os.environ.get("REWRITE"):
        path.write_text(actual)
        return
    assert actual == expected


def test_scenario_files_are_discovered() -> None:
    assert len(SCENARIOS) >= 5
