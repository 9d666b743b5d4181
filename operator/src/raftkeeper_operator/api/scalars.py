"""Scalar API types: durations, quantities and names.

Each type includes a JSON schema, so that the API server rejects values that the operator could not
parse. The node has the same grammar, and both parsers are tested against `tests/harness/units.py`.
"""

import math
import re
from decimal import Decimal
from typing import Annotated, Any, Final

from pydantic import BeforeValidator, Field, PlainSerializer, StringConstraints, WithJsonSchema

# With at most three decimals, every duration is a whole number of milliseconds. Days must come first, for `cel_ms`.
_NUMBER: Final = r"([0-9]{1,9}|[0-9]{0,9}\.[0-9]{1,3})"
_DURATION: Final = f"({_NUMBER}[dhms]|[0-9]{{1,15}}ms)({_NUMBER}[hms]|[0-9]{{1,15}}ms)*"
DURATION_PATTERN: Final = f"^{_DURATION}$"
DURATION_OR_NEVER_PATTERN: Final = f"^(Never|{_DURATION})$"
_UNIT_MS: Final = {"ms": 1, "s": 1_000, "m": 60_000, "h": 3_600_000, "d": 86_400_000}
CHARACTERS_MAX: Final = 24
"""Maximum length of a duration or a size. The API server needs a limit to estimate the cost of CEL validation rules."""

NEVER: Final = "Never"

QUANTITY_PATTERN: Final = r"^([0-9]+|([0-9]+(?:\.[0-9]+)?)([KMGTP]i|[kMGTP]))$"
_AMOUNT: Final = re.compile(
    r"([+-]?(?:[0-9]+\.?[0-9]*|\.[0-9]+)(?:[eE][+-]?[0-9]{1,3})?)(?:([KMGTPE])i|([numkMGTPE]))?"
)


def parse_duration_ms(value: object) -> int:
    """Parse a duration such as `250ms`, `1h30m` or `1d` into milliseconds."""
    if isinstance(value, int):
        return value
    text = str(value)
    if len(text) > CHARACTERS_MAX or not re.fullmatch(_DURATION, text):
        raise ValueError(f"invalid duration {text!r}: expected a value such as 30s, 1h30m or 1d")
    parts = re.findall("([0-9.]+)([a-z]+)", text)
    return sum(int(Decimal(number) * _UNIT_MS[unit]) for number, unit in parts)


def parse_seconds_ms(value: int | str) -> int:
    """Parse a duration, or a number of seconds, into milliseconds."""
    return parse_duration_ms(f"{value}s" if re.fullmatch("[0-9.]+", str(value)) else value)


def cel_ms(field: str) -> str:
    """Return a CEL expression for the milliseconds in a duration field of `self`.

    CEL's `duration` does not know days, so they are read as hours, and then added 23 more times.
    """
    days = f"duration(self.{field}.split('d')[0] + 'h').getMilliseconds()"
    return (
        f"(duration(self.{field}.replace('d', 'h')).getMilliseconds() + "
        f"(self.{field}.contains('d') ? 23 * {days} : 0))"
    )


def format_duration(milliseconds: int) -> str:
    """Format milliseconds in hours and smaller units, for example 5400000 as `1h30m`."""
    if milliseconds == 0:
        return "0s"
    text = ""
    for unit in ("h", "m", "s", "ms"):
        count, milliseconds = divmod(milliseconds, _UNIT_MS[unit])
        text += f"{count}{unit}" if count else ""
    return text


def _parse_duration_or_never(text: object) -> int | None:
    return None if text is None or text == NEVER else parse_duration_ms(text)


def parse_quantity(text: str) -> int:
    """Parse a quantity such as `10Gi` into bytes, rounding up."""
    match = re.fullmatch(QUANTITY_PATTERN, text)
    if match is None or len(text) > CHARACTERS_MAX:
        raise ValueError(f"invalid size {text!r}: expected a value such as 10Gi or 500Mi")
    _, number, unit = match.groups()
    if not unit:
        return int(text)
    base = Decimal(1024 if unit.endswith("i") else 1000)
    return math.ceil(Decimal(number) * base ** ("KMGTP".index(unit[0].upper()) + 1))


def parse_amount(text: str) -> Decimal:
    """Parse any Kubernetes quantity, such as `250m`, `1.5Gi` or `1e3`. Raise ValueError if it is invalid."""
    match = _AMOUNT.fullmatch(text)
    if match is None:
        raise ValueError(f"invalid quantity {text!r}: expected a value such as 250m or 1Gi")
    number, binary_unit, decimal_unit = match.groups()
    if binary_unit:
        return Decimal(number) * Decimal(1024) ** ("KMGTPE".index(binary_unit) + 1)
    return Decimal(number) * Decimal(1000) ** ("num kMGTPE".index(decimal_unit or " ") - 3)


def _check_quantity(text: str) -> str:
    parse_quantity(text)
    return text


DurationMs = Annotated[
    int,
    BeforeValidator(parse_duration_ms),
    PlainSerializer(format_duration, return_type=str),
    WithJsonSchema({"type": "string", "pattern": DURATION_PATTERN, "maxLength": CHARACTERS_MAX}),
]
"""A duration: a string such as `10m` in the API, and milliseconds in Python."""

DurationMsOrNever = Annotated[
    int | None,
    BeforeValidator(_parse_duration_or_never),
    PlainSerializer(lambda ms: NEVER if ms is None else format_duration(ms), return_type=str),
    WithJsonSchema(
        {"type": "string", "pattern": DURATION_OR_NEVER_PATTERN, "maxLength": CHARACTERS_MAX}
    ),
]
"""A duration or `Never`, which is None in Python."""

SecondsOrDuration = Annotated[
    Annotated[int, Field(ge=0)] | Annotated[str, Field(pattern=DURATION_PATTERN)],
    WithJsonSchema(
        {
            "x-kubernetes-int-or-string": True,
            "pattern": DURATION_PATTERN,
            "maxLength": CHARACTERS_MAX,
        }
    ),
]
"""The type of a field whose name ends in `Seconds`. Use `parse_seconds_ms` to convert it."""

Quantity = Annotated[
    str,
    BeforeValidator(str),
    BeforeValidator(_check_quantity),
    WithJsonSchema({"type": "string", "pattern": QUANTITY_PATTERN, "maxLength": CHARACTERS_MAX}),
]
"""A size in Kubernetes quantity notation. Use `parse_quantity` to convert it to bytes."""

Amount = Annotated[
    str,
    BeforeValidator(str),
    WithJsonSchema(
        {
            "anyOf": [{"type": "integer"}, {"type": "string"}],
            "x-kubernetes-int-or-string": True,
            "pattern": r"^([+-]?[0-9.]+)([eEinumkKMGTP]*[-+]?[0-9]*)$",
            "maxLength": CHARACTERS_MAX,
        }
    ),
]
"""A resource quantity (`250m`, `1Gi`, `2`), passed to Kubernetes unchanged."""

Text = Annotated[str, Field(max_length=1024)]
"""Free-form text of bounded length."""

ObjectName = Annotated[
    str,
    StringConstraints(pattern=r"^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$", min_length=1, max_length=253),
]
"""Name of an object in the same namespace."""

SecretKey = Annotated[
    str, StringConstraints(pattern=r"^[-._a-zA-Z0-9]+$", min_length=1, max_length=253)
]

Zone = Annotated[
    str, StringConstraints(pattern=r"^[a-z0-9]([-a-z0-9]*[a-z0-9])?$", min_length=1, max_length=40)
]
"""A zone name. The character set is restricted because it is used in pod names."""

LabelKey = Annotated[
    str, StringConstraints(pattern=r"^([a-zA-Z0-9.-]+/)?[-._a-zA-Z0-9]+$", max_length=317)
]

StringMap = Annotated[
    dict[str, Annotated[str, Field(max_length=1024)]],
    Field(max_length=64),
]
"""Labels or annotations."""

RawObject = Annotated[
    dict[str, Any],
    WithJsonSchema({"type": "object", "x-kubernetes-preserve-unknown-fields": True}),
]
"""Part of a Kubernetes object, passed through unchanged and validated by the API server when it is used."""
