"""Tests for merging spec.podTemplate into the generated pod template."""

from typing import Any

from tests.manifests.clusters import make_cluster

from raftkeeper_operator.manifests.pod_template import PodTemplate, build_pod_template


def overlaid(overlay: dict[str, Any]) -> PodTemplate:
    return build_pod_template(make_cluster({"podTemplate": overlay}))


def test_empty_overlay_changes_nothing() -> None:
    made = overlaid({"metadata": {}, "spec": {}})
    assert made == build_pod_template(make_cluster())
    assert made.ignored == ()


def test_containers_are_merged_by_name() -> None:
    made = overlaid(
        {
            "spec": {
                "containers": [
                    {"name": "raftkeeper", "env": [{"name": "MALLOC_ARENA_MAX", "value": "2"}]},
                    {"name": "sidecar", "image": "sidecar:1"},
                ]
            }
        }
    )
    node, sidecar = made.template["spec"]["containers"]
    assert sidecar == {"name": "sidecar", "image": "sidecar:1"}
    assert {"name": "MALLOC_ARENA_MAX", "value": "2"} in node["env"]
    assert {"POD_NAME", "RAFTKEEPER__PEER__ADDRESS"} < {item["name"] for item in node["env"]}
    assert made.ignored == ()


def test_operator_managed_fields_are_ignored_and_reported() -> None:
    made = overlaid(
        {
            "metadata": {"labels": {"raftkeeper.io/cluster": "other", "team": "a"}},
            "spec": {
                "hostNetwork": True,
                "volumes": [{"name": "config", "emptyDir": {}}, {"name": "mine", "emptyDir": {}}],
                "containers": [
                    {
                        "name": "raftkeeper",
                        "image": "other:1",
                        "livenessProbe": None,
                        "env": [
                            {"name": "POD_NAME", "value": "x"},
                            {"name": "RAFTKEEPER__LOG__LEVEL", "value": "debug"},
                        ],
                        "volumeMounts": [
                            {"name": "mine", "mountPath": "/var/lib/raftkeeper"},
                            {"name": "mine", "mountPath": "/mine"},
                        ],
                    }
                ],
            },
        }
    )
    assert made.ignored == (
        "metadata.labels[raftkeeper.io/cluster]",
        "spec.containers[raftkeeper].env[POD_NAME]",
        "spec.containers[raftkeeper].env[RAFTKEEPER__LOG__LEVEL]",
        "spec.containers[raftkeeper].image",
        "spec.containers[raftkeeper].livenessProbe",
        "spec.containers[raftkeeper].volumeMounts[/var/lib/raftkeeper]",
        "spec.hostNetwork",
        "spec.volumes[config]",
    )
    plain = build_pod_template(make_cluster()).template
    node = made.template["spec"]["containers"][0]
    assert node["env"] == plain["spec"]["containers"][0]["env"]
    assert node["image"] == plain["spec"]["containers"][0]["image"]
    assert node["volumeMounts"][-1] == {"name": "mine", "mountPath": "/mine"}
    assert made.template["metadata"]["labels"]["team"] == "a"
    assert made.template["metadata"]["labels"]["raftkeeper.io/cluster"] == "zoo"
    assert made.template["spec"]["volumes"][-1] == {"name": "mine", "emptyDir": {}}


def test_maps_are_merged_and_plain_lists_are_replaced() -> None:
    made = overlaid(
        {
            "spec": {
                "securityContext": {"runAsUser": 5},
                "tolerations": [{"operator": "Exists"}],
                "priorityClassName": "high",
            }
        }
    )
    spec = made.template["spec"]
    assert spec["securityContext"]["runAsUser"] == 5
    assert spec["securityContext"]["runAsNonRoot"] is True
    assert spec["tolerations"] == [{"operator": "Exists"}]
    assert spec["priorityClassName"] == "high"


def test_malformed_overlay_does_not_raise() -> None:
    container = {"name": "raftkeeper", "env": "x", "volumeMounts": [7, {}]}
    made = overlaid({"spec": {"containers": [container]}})
    assert made.ignored == ("spec.containers[raftkeeper].env",)
    assert made.template["spec"]["containers"][0]["volumeMounts"][-2:] == [7, {}]
