"""Tests for the throughput chart of a fault-injection run."""

from pathlib import Path
from xml.etree import ElementTree as ET

from harness.faults.ensemble.chart import ROW_S_MAX, Mark, draw, save


def test_chart_plots_data_series_and_fault_intervals(tmp_path: Path) -> None:
    marks = [Mark("a < b", 1.0, 2.0), Mark("other", 3.0, 5.0)]
    figure = draw("title", [10, 0, 40, 20, 5], [1, 2, 3, 4, 5], marks)
    (axes,) = figure.axes
    assert [list(line.get_ydata()) for line in axes.lines] == [[10, 0, 40, 20, 5], [1, 2, 3, 4, 5]]
    assert [(band.get_x(), band.get_width()) for band in axes.patches] == [(1, 1), (3, 2)]
    save(figure, tmp_path / "chart.svg")
    assert "a < b" in ET.parse(tmp_path / "chart.svg").getroot().itertext()


def test_saved_chart_has_no_trailing_whitespace(tmp_path: Path) -> None:
    save(draw("title", [1, 2], [3, 4], []), tmp_path / "chart.svg")
    lines = (tmp_path / "chart.svg").read_text().splitlines()
    assert [line for line in lines if line != line.rstrip()] == []


def test_fault_spanning_two_chart_rows_is_labeled_once() -> None:
    half = ROW_S_MAX // 2 + 10
    counts = list(range(2 * half))
    rows = draw("title", counts, counts, [Mark("spanning", half - 5.0, half + 5.0)]).axes
    assert [len(row.lines[0].get_ydata()) for row in rows] == [half, half]
    assert [len(row.patches) for row in rows] == [1, 1]
    assert [text.get_text() for row in rows for text in row.texts] == ["spanning"]
