"""Tests for parsing the revisions Secret."""

import json
from typing import Any

from tests.manifests.clusters import make_cluster

from raftkeeper_operator.manifests.credentials import build_revisions
from raftkeeper_operator.manifests.pod_template import PodTemplate, build_pod_template
from raftkeeper_operator.manifests.supporting_objects import build_client_service
from raftkeeper_operator.observe.stored_state import (
    client_ports_of,
    last_good_template,
    read_revisions,
    target_template,
    templates_of,
)

PLAIN = build_pod_template(make_cluster())
TLS = build_pod_template(make_cluster({"tls": {"client": {"mode": "Required"}}}))


def template(memory: str, image: str = "one") -> dict[str, Any]:
    resources = {"requests": {"memory": memory}}
    return {"spec": {"containers": [{"name": "c", "image": image, "resources": resources}]}}


def record(good: str, **templates: dict[str, Any]) -> dict[str, Any]:
    data = {f"template-{name}": json.dumps(value) for name, value in templates.items()}
    return build_revisions(make_cluster(), {"good": good, **data})


def test_revisions_that_change_resource_requests_are_detected() -> None:
    body = record("v1", v1=template("1Gi"), v2=template("1Gi", "two"), v3=template("2Gi"))
    found = read_revisions(body, PodTemplate("v4", template("9Gi"), ()))
    assert found.known == ("v1", "v2", "v3")
    assert found.other_requirements == {"v3", "v4"}


def test_no_scheduling_changes_are_reported_without_a_known_good_template() -> None:
    assert read_revisions(record("", v2=template("2Gi"))).other_requirements == frozenset()
    assert read_revisions(record("v1", v2=template("2Gi"))).other_requirements == frozenset()


def test_malformed_template_is_skipped() -> None:
    assert templates_of(kept(**{"template-v1": "{", "template-v2": "[]"})) == {}


def kept(*templates: PodTemplate, **data: str) -> dict[str, Any]:
    found = {f"template-{each.revision}": json.dumps(each.template) for each in templates}
    return build_revisions(make_cluster(), found | data)


def test_client_ports_include_those_of_running_pods_and_the_target_template() -> None:
    assert client_ports_of(TLS.template, {}) == {2281}
    assert client_ports_of(TLS.template, {"zoo-0": PLAIN.template, "zoo-1": TLS.template}) == {
        2181,
        2281,
    }
    assert client_ports_of(PLAIN.template, {"zoo-0": {"spec": {}}}) == {2181}


def test_rollback_targets_the_known_good_template() -> None:
    body = kept(PLAIN, TLS, good=PLAIN.revision, rejected=TLS.revision)
    revisions = read_revisions(body, TLS)
    assert target_template(TLS, revisions, body) == PLAIN.template
    assert last_good_template(revisions, body) == PLAIN.template
    body = kept(PLAIN, TLS, good=PLAIN.revision)
    assert target_template(TLS, read_revisions(body, TLS), body) == TLS.template
    assert last_good_template(read_revisions(body, TLS), body) == PLAIN.template
    assert target_template(TLS, read_revisions(None, TLS), None) == TLS.template
    assert last_good_template(read_revisions(None, TLS), None) is None


def test_service_ports_follow_the_spec_when_there_are_no_pods() -> None:
    spec = {"tls": {"client": {"mode": "Permissive"}}}
    ports = build_client_service(make_cluster(spec))["spec"]["ports"]
    assert [port["name"] for port in ports] == ["client", "client-tls"]
    ports = build_client_service(make_cluster(spec, served=frozenset({2181})))["spec"]["ports"]
    assert [port["port"] for port in ports] == [2181]
