"""Generates the OpenAPI document from the route table. `make generate` writes it to openapi.json."""

import json
import sys
from pathlib import Path
from typing import Any

from pydantic import ConfigDict, TypeAdapter

from raftkeeper.admin.errors import Code
from raftkeeper.admin.node_api import API_VERSION
from raftkeeper.protocol.admin_models.ensemble import ErrorResponse
from raftkeeper.protocol.admin_models.route import Route
from raftkeeper.protocol.admin_routes import RANGE, ROUTES

Schema = dict[str, Any]

_DESCRIPTION = """\
Inspect and administer one member of a RaftKeeper ensemble. Session IDs and zxids are hexadecimal strings.
Each operation names the role that it requires in `x-role`. Responses can gain fields in later releases."""

_SECURITY = {
    "token": {
        "type": "http",
        "scheme": "bearer",
        "description": "A token from `admin.token_file` or `admin.reader_token_file`.",
    },
    "certificate": {
        "type": "mutualTLS",
        "description": "A client certificate signed by `admin.tls_client_ca`.",
    },
}


def build_document() -> Schema:
    """Return the OpenAPI 3.1 document of the admin API."""
    schemas: Schema = {}
    error = _json_content(_add_schema(ErrorResponse, schemas))
    schemas["ErrorDetail"]["properties"]["code"]["examples"] = [code.name for code in Code]
    paths: dict[str, Schema] = {}
    for name, route in ROUTES.items():
        paths.setdefault(route.path, {})[route.method.lower()] = {
            "operationId": name,
            "summary": route.summary,
            "x-role": route.role.value,
            **_describe_request(route),
            "responses": {
                **_describe_success(route, schemas),
                "400": {"$ref": "#/components/responses/BadRequest"},
                **{status: {"$ref": "#/components/responses/Error"} for status in ("4XX", "5XX")},
            },
        }
    return {
        "openapi": "3.1.0",
        "info": {
            "title": "RaftKeeper admin API",
            "version": str(API_VERSION),
            "description": _DESCRIPTION,
        },
        "security": [{name: []} for name in _SECURITY],
        "paths": paths,
        "components": {
            "securitySchemes": _SECURITY,
            "responses": {
                "Error": {"description": "The request failed.", "content": error},
                "BadRequest": {
                    "description": "The request is invalid. The body is plain text if the request is not valid HTTP, "
                    "its URL exceeds 128 KiB, or a header exceeds 8 KiB.",
                    "content": {**error, "text/plain": {}},
                },
            },
            "schemas": dict(sorted(schemas.items())),
        },
    }


def render_document() -> str:
    """Return the contents of openapi.json."""
    return json.dumps(build_document(), indent=1) + "\n"


def _describe_request(route: Route[Any, Any]) -> Schema:
    model = _schemas_of(route.request)[route.request.__name__]
    parameters: list[Schema] = []
    body: Schema = {
        "type": "object",
        "properties": {},
        "required": [],
        "additionalProperties": False,
    }
    for attribute, schema in model["properties"].items():
        name, required = attribute.rstrip("_"), attribute in model.get("required", ())
        location = route.location_of(name)
        if location == "body":
            body["properties"][name] = schema
            body["required"] += [name] if required else []
        if location != "body" or name in route.also_in_query:
            place = "path" if location == "path" else "query"
            parameters.append(
                {"name": name, "in": place, "required": required, "schema": _without_null(schema)}
            )
    parameters += [
        {
            "name": header.name,
            "in": "header",
            "required": header.required,
            "description": header.description,
            "schema": {"type": "string", "pattern": f"^(?:{header.pattern})$"},
        }
        for header in route.headers
    ]
    described: Schema = {"parameters": parameters}
    if body["properties"]:
        described["requestBody"] = {
            "required": bool(body["required"]),
            "content": _json_content(body),
        }
    return described


def _describe_success(route: Route[Any, Any], schemas: Schema) -> Schema:
    if route.response is not bytes:
        content = _json_content(_add_schema(route.response, schemas))
        return {"200": {"description": "The request succeeded.", "content": content}}
    content = {"application/octet-stream": {}}
    responses = {"200": {"description": "The whole file.", "content": content}}
    if RANGE in route.headers:
        responses["206"] = {"description": "The requested range of the file.", "content": content}
    return responses


def _add_schema(model: type, schemas: Schema) -> Schema:
    """Add a response model and the models that it uses to `schemas`, and return a reference to it."""
    if model is dict:
        return {"type": "object"}
    for name, definition in _schemas_of(model).items():
        if schemas.setdefault(name, definition) != definition:
            raise ValueError(f"two different models of the admin API are named {name}")
    return {"$ref": f"#/components/schemas/{model.__name__}"}


def _schemas_of(model: type) -> Schema:
    """Return the JSON schemas of a model and of the models that it uses, by name."""
    # pydantic's TypeAdapter rejects `config` for a dataclass, so wrap the model in a list.
    adapter = TypeAdapter(list[model], config=ConfigDict(use_attribute_docstrings=True))  # type: ignore[valid-type]
    schemas: Schema = adapter.json_schema(ref_template="#/components/schemas/{model}")["$defs"]
    for schema in schemas.values():
        for described in (schema, *schema.get("properties", {}).values()):
            described.pop("title", None)  # A title only repeats the model or field name.
    return schemas


def _without_null(schema: Schema) -> Schema:
    """Remove null from the schema of an optional query parameter.

    Callers omit such a parameter rather than sending null.
    """
    if "anyOf" not in schema:
        return schema
    others = {key: value for key, value in schema.items() if key not in {"anyOf", "default"}}
    return {**schema["anyOf"][0], **others}


def _json_content(schema: Schema) -> Schema:
    return {"application/json": {"schema": schema}}


if __name__ == "__main__":
    Path(sys.argv[1]).write_text(render_document(), encoding="utf-8")
