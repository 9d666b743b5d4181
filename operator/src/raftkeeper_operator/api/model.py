"""Base class and CEL validation rules for the resource models.

Fields are snake_case in Python and camelCase in the API. A field's docstring becomes its
description in the CRD. Unknown fields are ignored, so that an operator keeps working with a newer
CRD.
"""

from dataclasses import dataclass
from typing import Any, ClassVar

from pydantic import BaseModel, ConfigDict, Field
from pydantic.alias_generators import to_camel


@dataclass(frozen=True, slots=True)
class Rule:
    """A CEL validation rule and its error message.

    A rule that uses `oldSelf` is a transition rule. The API server skips it when the object, or the
    optional field that the rule is attached to, is first created.
    """

    expression: str
    message: str
    path: str = ""
    """Relative path of the field that the error is reported on, such as `.name`. Empty for the model itself."""


class ApiModel(BaseModel):
    """Base class of all resource models."""

    model_config = ConfigDict(
        alias_generator=to_camel,
        populate_by_name=True,
        frozen=True,
        extra="ignore",
        use_attribute_docstrings=True,
    )

    rules: ClassVar[tuple[Rule, ...]] = ()
    """Validation rules that the API server enforces in addition to types and bounds."""


def atomic_list(**bounds: Any) -> Any:
    """Annotate a list that server-side apply replaces as a whole. `bounds` are arguments of `Field`."""
    return Field(json_schema_extra={"x-kubernetes-list-type": "atomic"}, **bounds)


def set_list(*, max_length: int) -> Any:
    """Annotate a list of unique values."""
    return Field(max_length=max_length, json_schema_extra={"x-kubernetes-list-type": "set"})


def map_list(key: str, *, max_length: int) -> Any:
    """Annotate a list of objects that are identified by their field `key`."""
    extra: dict[str, Any] = {"x-kubernetes-list-type": "map", "x-kubernetes-list-map-keys": [key]}
    return Field(max_length=max_length, json_schema_extra=extra)
