"""Tests that the CRDs are up to date, have structural schemas with size limits, and use the models' defaults."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import yaml
from make_crds import RESOURCES, CustomResource, build_crd, crd_files
from make_resource_reference import reference_page

from raftkeeper_operator.api.backup import RaftKeeperBackup
from raftkeeper_operator.api.cluster import ClusterSpec, RaftKeeperCluster

ROOT = Path(__file__).parents[3]


def schema_of(resource: CustomResource) -> dict[str, Any]:
    schema: dict[str, Any] = build_crd(resource)["spec"]["versions"][0]["schema"]["openAPIV3Schema"]
    return schema


def nodes(schema: dict[str, Any], path: str = "") -> Iterator[tuple[str, dict[str, Any]]]:
    """Yield every nested schema with its path."""
    yield path, schema
    for name, child in schema.get("properties", {}).items():
        yield from nodes(child, f"{path}.{name}")
    if "items" in schema:
        yield from nodes(schema["items"], f"{path}[]")
    if "additionalProperties" in schema:
        yield from nodes(schema["additionalProperties"], f"{path}{{}}")


@pytest.mark.parametrize("directory", ["crds", "charts/raftkeeper-crds/templates"])
def test_committed_crds_are_up_to_date(directory: str) -> None:
    assert not (ROOT / directory).is_symlink(), "a clone on Windows has no links"
    committed = {
        path.name: path.read_text(encoding="utf-8") for path in (ROOT / directory).iterdir()
    }
    assert committed == crd_files(), "run make generate"


def test_reference_page_is_up_to_date() -> None:
    page = ROOT / "docs" / "reference" / "resources.md"
    assert page.read_text(encoding="utf-8") == reference_page(), "run make generate"


@pytest.mark.parametrize("resource", RESOURCES, ids=lambda resource: resource.kind)
def test_every_spec_field_has_a_maximum_size(resource: CustomResource) -> None:
    """The API server uses maximum sizes to estimate the cost of CEL rules."""
    unbounded = []
    for path, node in nodes(schema_of(resource)["properties"]["spec"]):
        kind = node.get("type")
        if kind == "string" and not {"maxLength", "enum"} & set(node):
            unbounded.append(path)
        if kind == "array" and "maxItems" not in node:
            unbounded.append(path)
        if "additionalProperties" in node and "maxProperties" not in node:
            unbounded.append(path)
    # Exempt the fields under the pod templates' `spec`. The ones without a size limit are the FORBIDDEN_POD_FIELDS,
    # which validation always rejects.
    assert [
        path
        for path in unbounded
        if not path.startswith((".podTemplate.spec.", ".jobPodTemplate.spec."))
    ] == []


@pytest.mark.parametrize("resource", RESOURCES, ids=lambda resource: resource.kind)
def test_schema_is_structural(resource: CustomResource) -> None:
    for path, node in nodes(schema_of(resource)):
        assert "type" in node or node.get("x-kubernetes-int-or-string"), path
        assert not {"$ref", "title", "allOf", "$defs", "const"} & set(node), path
        if node.get("type") == "object" and "x-kubernetes-preserve-unknown-fields" not in node:
            assert "properties" in node or "additionalProperties" in node or path == ".metadata", (
                path
            )


def test_validation_messages_are_human_readable() -> None:
    for resource in RESOURCES:
        for path, node in nodes(schema_of(resource)):
            for rule in node.get("x-kubernetes-validations", ()):
                assert len(rule["message"]) > 20, path
                assert "self." not in rule["message"], path


def defaulted(schema: dict[str, Any], value: Any) -> Any:
    """Apply the schema's defaults to a value, as the API server does."""
    if isinstance(value, dict):
        for name, child in schema.get("properties", {}).items():
            if name not in value and "default" in child:
                value[name] = yaml.safe_load(yaml.safe_dump(child["default"]))
            if name in value:
                value[name] = defaulted(child, value[name])
    return value


def test_crd_defaults_match_model_defaults() -> None:
    spec = schema_of(RESOURCES[0])["properties"]["spec"]
    assert ClusterSpec.model_validate(defaulted(spec, {})) == ClusterSpec()
    assert ClusterSpec().storage.retention.quarantine_for_ms == 7 * 24 * 3_600_000


def test_empty_spec_defaults_to_three_replicas() -> None:
    cluster = RaftKeeperCluster.model_validate({"metadata": {"name": "zoo"}, "spec": {}})
    assert cluster.spec.replicas == 3


def test_unknown_fields_from_a_newer_crd_are_ignored() -> None:
    cluster = RaftKeeperCluster.model_validate({"spec": {"replicas": 5, "fromTheFuture": True}})
    assert cluster.spec.replicas == 5


def test_backup_resource_round_trips_through_json() -> None:
    backup = RaftKeeperBackup.model_validate(
        {
            "spec": {
                "cluster": "zoo",
                "destination": {
                    "s3": {"bucket": "backups", "prefix": "zoo/", "credentialsSecret": "s3"}
                },
                "timeout": "1h30m",
            }
        }
    )
    written = backup.model_dump(by_alias=True, exclude_none=True, mode="json")
    assert written["spec"]["timeout"] == "1h30m"
    assert RaftKeeperBackup.model_validate(written) == backup


REJECTED = ROOT / "tests" / "e2e" / "specs" / "invalid.yaml"
# Message prefixes of the API server's built-in schema errors, which do not come from CEL rules.
GENERIC = ("should ", "Duplicate value", "Required value", "unknown field")


def test_every_validation_rule_has_an_e2e_case() -> None:
    messages = {
        rule["message"]
        for resource in RESOURCES
        for _, node in nodes(schema_of(resource))
        for rule in node.get("x-kubernetes-validations", ())
    }
    expected = [
        case["message"]
        for case in yaml.safe_load(REJECTED.read_text(encoding="utf-8"))
        if not case["message"].startswith(GENERIC)
    ]
    assert [
        fragment for fragment in expected if not any(fragment in message for message in messages)
    ] == []
    uncovered = [text for text in messages if not any(fragment in text for fragment in expected)]
    # Each operator-managed pod field has its own copy of the same validation rule. One test case is enough for all
    # of them, so exempt their messages.
    assert [
        text
        for text in uncovered
        if not text.endswith("is managed by the operator and cannot be set")
    ] == []
