"""Evaluates the CRDs' CEL validation rules without an API server."""

import json
import re
from collections.abc import Iterable
from decimal import Decimal
from functools import cache
from typing import Any

import celpy
from celpy.celtypes import BoolType, IntType, StringType

from raftkeeper_operator.api.model import ApiModel, Rule
from raftkeeper_operator.api.scalars import parse_quantity


def _duration(text: str) -> IntType:
    """Return milliseconds. Like the API server, and unlike celpy, reject days."""
    units = {"ms": 1, "s": 1_000, "m": 60_000, "h": 3_600_000}
    parts = re.findall("([0-9.]+)([a-z]*)", text)
    if any(unit not in units for _, unit in parts):
        raise ValueError(f"invalid duration {text}")
    return IntType(int(sum(Decimal(number) * units[unit] for number, unit in parts)))


# Implementations of the Kubernetes-specific CEL functions used by the validation rules.
FUNCTIONS = {
    "duration": _duration,
    "getMilliseconds": lambda milliseconds: milliseconds,
    "replace": lambda text, old, new: StringType(str(text).replace(old, new)),
    "split": lambda text, separator: celpy.json_to_cel(str(text).split(separator)),
    "quantity": lambda text: IntType(parse_quantity(str(text))),
    "compareTo": lambda left, right: IntType((left > right) - (left < right)),
}


def violations(
    rules: Iterable[Rule], model: type[ApiModel], after: dict[str, Any], before: dict[str, Any]
) -> list[str]:
    """Return the messages of the rules that an update from `before` to `after` violates."""
    variables = {"self": _with_defaults(model, after), "oldSelf": _with_defaults(model, before)}
    messages = []
    for rule in rules:
        result = _compile(rule.expression).evaluate(variables)
        assert isinstance(result, BoolType | bool), f"{rule.expression}: {result!r}"
        if not result:
            messages.append(rule.message)
    return messages


def evaluate(expression: str, fields: dict[str, Any]) -> Any:
    """Evaluate an expression on fields exactly as they are written, whereas a model would normalize them."""
    return _compile(expression).evaluate({"self": celpy.json_to_cel(fields)})


def _with_defaults(model: type[ApiModel], given: dict[str, Any]) -> Any:
    dumped = model.model_validate(given).model_dump(mode="json", by_alias=True, exclude_none=True)
    # Escape `import`, as the API server does for property names that are reserved words.
    return celpy.json_to_cel(json.loads(json.dumps(dumped).replace('"import":', '"__import__":')))


@cache
def _compile(expression: str) -> celpy.Runner:
    environment = celpy.Environment()
    return environment.program(environment.compile(expression), functions=FUNCTIONS)
