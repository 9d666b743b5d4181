"""Tests for parsing and formatting durations and sizes."""

import pytest

from raftkeeper_operator.api.scalars import format_duration, parse_duration_ms, parse_quantity


@pytest.mark.parametrize(
    ("text", "milliseconds"),
    [("250ms", 250), ("30s", 30_000), ("1h30m", 5_400_000), ("0s", 0), ("1s500ms", 1_500)],
)
def test_duration_round_trips(text: str, milliseconds: int) -> None:
    assert parse_duration_ms(text) == milliseconds
    assert format_duration(milliseconds) == text


@pytest.mark.parametrize("text", ["", "10", "m", "1d", "-1s", "1.5h", "1 h"])
def test_invalid_duration_is_rejected(text: str) -> None:
    with pytest.raises(ValueError, match=r"invalid duration .* expected a value such as"):
        parse_duration_ms(text)


@pytest.mark.parametrize(
    ("text", "size"),
    [
        ("10Gi", 10 * 1024**3),
        ("1G", 10**9),
        ("512", 512),
        ("1.5Ki", 1536),
        ("0.3k", 300),
        ("1.0001", 2),
    ],
)
def test_quantity_is_parsed_as_bytes_and_rounded_up(text: str, size: int) -> None:
    assert parse_quantity(text) == size


@pytest.mark.parametrize("text", ["", "10GB", "-1Gi", "Gi", "1e3"])
def test_invalid_quantity_is_rejected(text: str) -> None:
    with pytest.raises(ValueError, match="invalid size"):
        parse_quantity(text)
