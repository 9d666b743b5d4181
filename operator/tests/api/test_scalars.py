"""Tests for parsing and formatting durations and sizes."""

from contextlib import suppress
from typing import Annotated, Any

import pytest
from make_crds import RESOURCES
from pydantic import StringConstraints, TypeAdapter, ValidationError
from tests.api.cel import evaluate
from tests.api.test_crd import nodes, schema_of

from harness.units import DURATIONS_MS, INVALID_DURATIONS, INVALID_SIZES, SIZES_BYTES
from raftkeeper_operator.api.scalars import (
    cel_ms,
    format_duration,
    parse_duration_ms,
    parse_quantity,
    parse_seconds_ms,
)

FIELDS = {
    f"{resource.kind}{path}": field
    for resource in RESOURCES
    for path, field in nodes(schema_of(resource)["properties"]["spec"])
}
DURATION_NAMES = (
    "timeout",
    "interval",
    "deadline",
    "seconds",
    "after",
    "for",
    "maxage",
    "history.retention",
)


def accepted(field: dict[str, Any], texts: list[str]) -> list[str]:
    """Return the texts that match a field's schema. Unlike `re`, pydantic treats `$` as the API server does."""
    constraints = StringConstraints(pattern=field["pattern"], max_length=field["maxLength"])
    adapter, found = TypeAdapter(Annotated[str, constraints]), []
    for text in texts:
        with suppress(ValidationError):
            found.append(adapter.validate_python(text))
    return found


@pytest.mark.parametrize(
    ("text", "milliseconds"),
    [("250ms", 250), ("30s", 30_000), ("1h30m", 5_400_000), ("0s", 0), ("1s500ms", 1_500)],
)
def test_duration_round_trips(text: str, milliseconds: int) -> None:
    assert parse_duration_ms(text) == milliseconds
    assert format_duration(milliseconds) == text


def test_parsers_agree_with_the_shared_table() -> None:
    assert {text: parse_duration_ms(text) for text in DURATIONS_MS} == DURATIONS_MS
    assert {text: parse_quantity(text) for text in SIZES_BYTES} == SIZES_BYTES
    for text in ("10", *INVALID_DURATIONS):
        with pytest.raises(ValueError, match=r"invalid duration .* expected a value such as"):
            parse_duration_ms(text)
    for text in INVALID_SIZES:
        with pytest.raises(ValueError, match=r"invalid size .* expected a value such as"):
            parse_quantity(text)


def test_seconds_may_be_a_number_or_a_duration() -> None:
    assert [parse_seconds_ms(value) for value in (15, "0.5", "2m")] == [15_000, 500, 120_000]


@pytest.mark.parametrize("path", [path for path in FIELDS if path.lower().endswith(DURATION_NAMES)])
def test_duration_field_agrees_with_the_shared_table(path: str) -> None:
    assert accepted(FIELDS[path], [*DURATIONS_MS, *INVALID_DURATIONS]) == list(DURATIONS_MS)


@pytest.mark.parametrize(
    "path", [path for path in FIELDS if path.lower().endswith(("size", "bytes"))]
)
def test_size_field_agrees_with_the_shared_table(path: str) -> None:
    assert accepted(FIELDS[path], [*SIZES_BYTES, *INVALID_SIZES]) == list(SIZES_BYTES)


def test_cel_agrees_with_the_shared_table() -> None:
    assert {text: evaluate(cel_ms("age"), {"age": text}) for text in DURATIONS_MS} == DURATIONS_MS


@pytest.mark.parametrize(
    ("section", "name", "valid", "invalid", "message"),
    [
        ("history", "retention", "366d", "366d1ms", "366 days"),
        ("keeper", "maxSessionTimeout", "1d", "1d1ms", "between 100ms and 24h"),
        ("keeper", "minSessionTimeout", "0d40s", "0.001d", "must not exceed"),
        ("raft", "heartbeatInterval", "0d0.25s", "1d", "between 5ms and 1s"),
        ("raft", "electionTimeout", "0d5s", "0.001d", "4 to 100 times"),
        ("raft", "outageTolerance", "10m", "10m1ms", "between 1s and 10m"),
        ("raft", "outageTolerance", "1s", "999ms", "between 1s and 10m"),
        ("upgrade", "minHealthySeconds", "0.041d", "0.042d", "between 0 and 3600"),
        ("upgrade", "minHealthySeconds", 3600, 3601, "between 0 and 3600"),
    ],
)
def test_rules_compare_durations_in_any_unit(
    section: str, name: str, valid: object, invalid: object, message: str
) -> None:
    schema = FIELDS[f"RaftKeeperCluster.{section}"]

    def violated(value: object) -> str:
        fields, rules = schema["default"] | {name: value}, schema["x-kubernetes-validations"]
        return " ".join(rule["message"] for rule in rules if not evaluate(rule["rule"], fields))

    assert violated(valid) == ""
    assert message in violated(invalid)
