"""Tests for the members' pod template."""

import copy
from typing import Any

import pytest
from tests.manifests.clusters import EVERYTHING, make_cluster

from raftkeeper_operator.api import labels
from raftkeeper_operator.api.backup import BackupSource
from raftkeeper_operator.manifests.cluster_context import Object
from raftkeeper_operator.manifests.pod_template import build_pod_template, for_stateful_set
from raftkeeper_operator.manifests.stateful_set import build_stateful_set

RESTORE = BackupSource.model_validate({"volume": {"claimName": "backups"}, "file": "nightly"})


def pods(spec: dict[str, Any], zone: str | None = None, **more: Any) -> Object:
    cluster = make_cluster(spec, **more)
    made = build_pod_template(cluster)
    return for_stateful_set(cluster, made.template, made.revision, zone)


def test_all_zones_share_one_revision() -> None:
    one, other = pods(EVERYTHING, "a"), pods(EVERYTHING, "b")
    revisions = [each["metadata"]["annotations"][labels.REVISION] for each in (one, other)]
    assert revisions[0] == revisions[1]
    assert one != other


def test_stateful_set_rendering_does_not_mutate_the_template() -> None:
    cluster = make_cluster(EVERYTHING)
    made = build_pod_template(cluster)
    before = copy.deepcopy(made.template)
    for_stateful_set(cluster, made.template, made.revision, "a")
    assert made.template == before


@pytest.mark.parametrize(
    ("spec", "changes"),
    [
        ({"replicas": 5}, False),
        ({"storage": {"data": {"size": "20Gi"}}}, False),
        ({"paused": True}, False),
        ({"upgrade": {"minHealthySeconds": 1}}, False),
        ({"version": "0.1.1"}, True),
        ({"logging": {"level": "debug"}}, True),
        ({"resources": {"limits": {"memory": "2Gi"}}}, True),
        ({"tls": {"client": {"mode": "Permissive"}}}, True),
    ],
)
def test_only_changes_that_affect_pods_create_a_revision(
    spec: dict[str, Any], *, changes: bool
) -> None:
    assert (build_pod_template(make_cluster(spec)) != build_pod_template(make_cluster())) is changes


def test_log_volume_is_mounted_inside_the_data_directory() -> None:
    made = pods({"storage": {"log": {}}}, restore=RESTORE)["spec"]
    (node,), (restore,) = made["containers"], made["initContainers"]
    expected = [
        {"name": "data", "mountPath": "/var/lib/raftkeeper/data", "subPath": "data"},
        {"name": "log", "mountPath": "/var/lib/raftkeeper/data/log"},
    ]
    assert node["volumeMounts"][:2] == restore["volumeMounts"][:2] == expected


def test_restart_annotation_creates_a_revision() -> None:
    again = build_pod_template(make_cluster(restart="2"))
    assert again.revision != build_pod_template(make_cluster(restart="1")).revision


def test_zone_requirement_is_added_to_every_node_selector_term() -> None:
    terms = [{"matchExpressions": [{"key": "disk", "operator": "Exists"}]}, {}]
    affinity = {
        "nodeAffinity": {
            "requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": terms}
        }
    }
    made = pods(
        {
            "placement": {"zones": ["a", "b", "c"]},
            "podTemplate": {"spec": {"affinity": affinity}},
        },
        "b",
    )
    required = made["spec"]["affinity"]["nodeAffinity"][
        "requiredDuringSchedulingIgnoredDuringExecution"
    ]
    in_zone = {"key": "topology.kubernetes.io/zone", "operator": "In", "values": ["b"]}
    assert [in_zone in term["matchExpressions"] for term in required["nodeSelectorTerms"]] == [
        True,
        True,
    ]
    assert made["spec"]["affinity"]["podAntiAffinity"]


def test_zone_is_passed_to_the_server_process() -> None:
    made = pods({"placement": {"zones": ["a", "b", "c"]}}, "c")
    environment = {item["name"]: item.get("value") for item in made["spec"]["containers"][0]["env"]}
    assert environment["RAFTKEEPER__ENSEMBLE__ZONE"] == "c"
    assert made["metadata"]["labels"][labels.ZONE] == "c"


def test_preferred_zone_policy_uses_soft_affinity() -> None:
    made = pods({"placement": {"zones": ["a", "b", "c"], "zonePolicy": "Preferred"}}, "a")
    assert list(made["spec"]["affinity"]["nodeAffinity"]) == [
        "preferredDuringSchedulingIgnoredDuringExecution"
    ]


def test_topology_spread_is_enforced_only_with_zone_policy_required() -> None:
    for policy, word in ((None, "ScheduleAnyway"), ("Required", "DoNotSchedule")):
        placement = {"zonePolicy": policy} if policy else {}
        (spread,) = pods({"placement": placement})["spec"]["topologySpreadConstraints"]
        assert spread["whenUnsatisfiable"] == word


def test_anti_affinity_can_be_disabled() -> None:
    assert "affinity" not in pods({"placement": {"nodeAntiAffinity": "Disabled"}})["spec"]


def test_pods_meet_the_restricted_security_standard() -> None:
    for spec in (pods({}), pods(EVERYTHING, "a"), pods({}, restore=RESTORE)):
        pod = spec["spec"]
        assert pod["automountServiceAccountToken"] is False
        assert pod["securityContext"]["runAsNonRoot"] is True
        assert pod["securityContext"]["seccompProfile"] == {"type": "RuntimeDefault"}
        for container in [*pod["containers"][:1], *pod.get("initContainers", [])]:
            assert container["securityContext"] == {
                "allowPrivilegeEscalation": False,
                "readOnlyRootFilesystem": True,
                "capabilities": {"drop": ["ALL"]},
            }


def test_restore_container_does_not_change_the_revision() -> None:
    with_it, without = pods({}, restore=RESTORE), pods({})
    assert [item["name"] for item in with_it["spec"]["initContainers"]] == ["restore"]
    claims = {"raftkeeper.io/bootstrap-claims": "true"}
    assert with_it["metadata"]["annotations"] == without["metadata"]["annotations"] | claims
    assert "initContainers" not in without["spec"]


def test_stateful_set_digest_ignores_replicas_and_the_shared_pod_template() -> None:
    def digest(spec: dict[str, Any], replicas: int = 1, **more: Any) -> str:
        cluster = make_cluster(spec, **more)
        made = build_pod_template(cluster)
        stateful_set = build_stateful_set(
            cluster, None, replicas=replicas, template=made.template, revision=made.revision
        )
        found: str = stateful_set["metadata"]["annotations"][labels.STATEFUL_SET_DIGEST]
        return found

    assert digest({}) == digest({"logging": {"level": "debug"}}, replicas=2)
    assert digest({}) != digest({"storage": {"retention": {"whenDeleted": "Delete"}}})
    assert digest({}) != digest({}, restore=RESTORE)
    zoned = {"placement": {"zones": ["a"]}}
    preferred = {"placement": {"zones": ["a"], "zonePolicy": "Preferred"}}
    assert digest(zoned) != digest(preferred)
    assert digest({}) == digest({"placement": {"zonePolicy": "Required"}})


def test_plaintext_port_is_closed_when_tls_is_required() -> None:
    ports = pods({"tls": {"client": {"mode": "Required"}}})["spec"]["containers"][0]["ports"]
    names = [port["name"] for port in ports]
    assert "client-tls" in names
    assert "client" not in names


def test_user_provided_tls_secrets_are_mounted() -> None:
    tls = {
        "peer": {"secretName": "peers"},
        "client": {"mode": "Permissive", "secretName": "clients"},
    }
    volumes = {item["name"]: item for item in pods({"tls": tls})["spec"]["volumes"]}
    assert volumes["peer-tls"]["secret"]["secretName"] == "peers"
    assert volumes["client-tls"]["secret"]["secretName"] == "clients"


@pytest.mark.parametrize(
    ("spec", "image", "target"),
    [
        ({}, "localhost/raftkeeper:0.1.0", "0.1.0"),
        ({"version": "0.2.0"}, "localhost/raftkeeper:0.2.0", "0.2.0"),
        ({"image": {"repository": "r.test/x", "tag": "dev"}}, "r.test/x:dev", None),
        ({"version": "0.2.0", "image": {"tag": "dev"}}, "localhost/raftkeeper:dev", "0.2.0"),
        ({"image": {"tag": "v1.2.3-slim"}}, "localhost/raftkeeper:v1.2.3-slim", "1.2.3"),
        ({"image": {"tag": "1.2"}}, "localhost/raftkeeper:1.2", None),
        (
            {"image": {"digest": "sha256:" + "0" * 64}},
            "localhost/raftkeeper@sha256:" + "0" * 64,
            None,
        ),
    ],
)
def test_image_and_target_version_are_derived_from_the_spec(
    spec: dict[str, Any], image: str, target: str | None
) -> None:
    cluster = make_cluster(spec)
    assert (cluster.image, cluster.target_version) == (image, target)
