"""Tests that hold the operator's models of the admin API against the node's openapi.json."""

import json
import types
import typing
from dataclasses import fields
from importlib.resources import files
from typing import Any

import pydantic
import pytest
from tests.clients.responses import MEMBERS, PROGRESS, node_with, status_body

from raftkeeper.protocol.import_record import ImportRecord
from raftkeeper_operator.clients.keeper_models import Import, Members, Response, Status
from raftkeeper_operator.observe.admin_responses import read_ensemble

OPENAPI = json.loads((files("raftkeeper") / "admin/openapi.json").read_text())
JSON_TYPES = {str: "string", int: "integer", bool: "boolean"}


def resolved(schema: dict[str, Any]) -> dict[str, Any]:
    name = schema.get("$ref", "").rpartition("/")[2]
    return OPENAPI["components"]["schemas"][name] if name else schema


def check(annotation: Any, schema: dict[str, Any], where: str) -> None:
    """Check that `annotation` accepts every value of the schema, and reads no field that the schema lacks."""
    is_union = typing.get_origin(annotation) in {types.UnionType, typing.Union}
    accepted = typing.get_args(annotation) if is_union else (annotation,)
    for sent in map(resolved, schema.get("anyOf", [schema])):
        kind = accepted[0]
        if sent["type"] == "null":
            assert types.NoneType in accepted, f"{where} may be null"
        elif sent["type"] == "array":
            check(typing.get_args(kind)[0], sent["items"], where)
        elif kind is Import:
            # openapi.json leaves this object open.
            assert Import.model_fields.keys() <= {field.name for field in fields(ImportRecord)}
        elif issubclass(kind, Response):
            for name, field in kind.model_fields.items():
                key = field.alias or name
                assert key in sent["properties"], f"{where}.{key} is not sent"
                assert key in sent["required"] or not field.is_required(), f"{where}.{key}"
                check(field.annotation, sent["properties"][key], f"{where}.{key}")
        else:
            assert JSON_TYPES[kind] == sent["type"], where


@pytest.mark.parametrize(("path", "model"), [("/v1/status", Status), ("/v1/members", Members)])
def test_model_reads_only_what_the_node_sends(path: str, model: type[Response]) -> None:
    content = OPENAPI["paths"][path]["get"]["responses"]["200"]["content"]
    check(model, content["application/json"]["schema"], path)


def test_renamed_field_is_noticed() -> None:
    class Renamed(Response):
        files_lost: str | None = None

    with pytest.raises(AssertionError, match="files_lost is not sent"):
        check(Renamed, {"$ref": "DiskStatus"}, "disk")


@pytest.mark.parametrize("field", MEMBERS)
def test_membership_without_one_of_its_fields_is_not_used(field: str) -> None:
    with pytest.raises(pydantic.ValidationError, match=field):
        Members.model_validate({key: value for key, value in MEMBERS.items() if key != field})


def test_unknown_fields_are_ignored() -> None:
    assert node_with(later="release") == node_with()


def test_files_are_intact_only_if_the_node_says_so() -> None:
    disk = {"writes_rejected": "", "warning": "low"}
    assert node_with().lost_files is None
    assert node_with(disk=disk).lost_files is None
    assert node_with(disk=disk).disk_warning == "low"
    for report in ("", "why"):
        assert node_with(disk=disk | {"lost_files": report}).lost_files == report


def test_what_the_leader_does_not_say_is_not_safe() -> None:
    row = PROGRESS | {"id": 2, "active": None, "removal": {"safe": True, "reason": ""}}
    members = Members.model_validate(MEMBERS | {"members": [row | {"unlinked": [3]}]})
    ensemble = read_ensemble(members, Status.model_validate(status_body()))
    (member,) = ensemble.members
    assert (ensemble.settled, ensemble.is_held) == (False, True)
    assert (member.active, member.stop.safe, member.removal.needs_grant) == (False, False, True)
    assert member.unlinked == {3}
