"""Tests that the published figures are those of the recorded runs."""

import json
import shutil
from pathlib import Path

import pytest
import results

from . import text


def test_page_and_readme_show_the_newest_runs() -> None:
    assert text.README_TABLE.search(text.README.read_text("utf-8"))
    for path, expected in text.render(text.load_runs()).items():
        assert path.read_text("utf-8") == expected, "run `make bench NAME=page`"


def test_runs_of_different_commits_are_not_published_together(tmp_path: Path) -> None:
    runs = shutil.copytree(results.RUNS, tmp_path / "runs")
    newer = {**results.latest("zones"), "commit": "0123abcd"}
    (runs / "zones/9999-0123abcd.json").write_text(json.dumps(newer))
    with pytest.raises(ValueError, match="zones at 0123abcd"):
        text.load_runs(runs)
