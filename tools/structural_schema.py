"""Conversion of pydantic models to Kubernetes structural schemas.

References are inlined, nullable types become optional fields, and defaults and validation rules are
added.
"""

from collections.abc import Iterator
from typing import Any

from raftkeeper_operator.api.model import ApiModel, Rule
from raftkeeper_operator.api.scalars import format_duration

Schema = dict[str, Any]

# JSON Schema keywords that Kubernetes accepts unchanged. All others are dropped or translated.
_COPIED_KEYWORDS = (
    "type",
    "format",
    "enum",
    "pattern",
    "minimum",
    "maximum",
    "minLength",
    "maxLength",
    "minItems",
    "maxItems",
    "maxProperties",
    "anyOf",
)


def structural_schema(model: type[ApiModel], *, defaults: bool = True) -> Schema:
    """Return the `openAPIV3Schema` of a model. With `defaults=False`, omit default values, as a status requires."""
    document = model.model_json_schema(by_alias=True, mode="validation")
    models = {found.__name__: found for found in _nested_models(model)}
    converter = _Converter(document.get("$defs", {}), models, defaults=defaults)
    return converter.convert(document, model)


def _nested_models(model: type[ApiModel]) -> Iterator[type[ApiModel]]:
    """Yield the model and every model nested in its fields."""
    seen: set[type[ApiModel]] = set()
    pending: list[Any] = [model]
    while pending:
        found = pending.pop()
        pending.extend(getattr(found, "__args__", ()))
        pending.extend(getattr(found, "__metadata__", ()))
        if isinstance(found, type) and issubclass(found, ApiModel) and found not in seen:
            seen.add(found)
            pending.extend(field.annotation for field in found.model_fields.values())
            yield found


class _Converter:
    """Recursively converts a pydantic JSON schema to a Kubernetes structural schema."""

    def __init__(
        self, definitions: dict[str, Schema], models: dict[str, type[ApiModel]], *, defaults: bool
    ) -> None:
        self._definitions = definitions
        self._models = models
        self._defaults = defaults

    def convert(self, node: Schema, owner: type[ApiModel] | None = None) -> Schema:
        node = _without_null(node)
        if "$ref" in node:
            name = node["$ref"].rpartition("/")[2]
            target = self.convert(self._definitions[name], self._models.get(name))
            # The field's own description takes precedence over that of its type.
            return target | {key: node[key] for key in ("description",) if key in node}
        result: Schema = {key: node[key] for key in _COPIED_KEYWORDS if key in node}
        if "const" in node:
            result["enum"] = [node["const"]]
        if text := node.get("description"):
            result["description"] = " ".join(text.split())
        result |= {key: value for key, value in node.items() if key.startswith("x-kubernetes-")}
        self._convert_children(node, result)
        if owner is not None and owner.rules:
            result["x-kubernetes-validations"] = [_validation_entry(rule) for rule in owner.rules]
        return result

    def _convert_children(self, node: Schema, result: Schema) -> None:
        if node.get("required"):
            result["required"] = sorted(node["required"])
        if "properties" in node:
            result["properties"] = {
                name: self._convert_field(field) for name, field in node["properties"].items()
            }
        if isinstance(node.get("additionalProperties"), dict):
            result["additionalProperties"] = self.convert(node["additionalProperties"])
        if "items" in node:
            result["items"] = self.convert(node["items"])

    def _convert_field(self, field: Schema) -> Schema:
        converted = self.convert(field)
        default = field.get("default")
        if self._defaults and default is not None:
            converted["default"] = self._serialized_default(field, converted, default)
        return converted

    def _serialized_default(self, field: Schema, converted: Schema, default: Any) -> Any:
        """Return a field's default as it would appear in a manifest."""
        if "$ref" in field:
            # The API server validates an object's default value before it fills in the defaults of the object's
            # fields, so `{}` could fail validation. If the object has validation rules, spell out every field in
            # its default. Otherwise use `{}`.
            model = self._models[field["$ref"].rpartition("/")[2]]
            full = model().model_dump(by_alias=True, exclude_none=True, mode="json")
            return full if _has_rules(converted) else {}
        if isinstance(default, int) and converted.get("type") == "string":
            return format_duration(default)
        return default


def _has_rules(schema: Schema) -> bool:
    return "x-kubernetes-validations" in schema or any(
        _has_rules(child) for child in schema.get("properties", {}).values()
    )


def _without_null(node: Schema) -> Schema:
    """Convert `X | None` to an optional X. The API server prunes nulls, so none is ever stored."""
    choices = [choice for choice in node.get("anyOf", ()) if choice.get("type") != "null"]
    if len(choices) == 1:
        outer = {key: value for key, value in node.items() if key != "anyOf"}
        return {**choices[0], **outer}
    return node


def _validation_entry(rule: Rule) -> Schema:
    entry: Schema = {"rule": rule.expression, "message": rule.message}
    if rule.path:
        entry["fieldPath"] = rule.path
    return entry
