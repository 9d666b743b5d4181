"""Parsing of the state that the operator stores: bootstrap settings and pod template revisions.

Services, NetworkPolicies and backups are configured from the running pods and the target template. If they followed
the spec directly, they would change before the pods do, and would not match the pods after a rollback.
"""

from collections.abc import Iterable, Mapping
from typing import Any

from raftkeeper_operator.api.names import CLIENT_PORT, CLIENT_TLS_PORT
from raftkeeper_operator.manifests.bootstrap_config import (
    BOOTSTRAP,
    CLUSTER_ID,
    LISTEN,
    MEMBERS,
    OPENED_MS,
    OUTDATED_PODS,
    RECOVERY,
    REQUEST,
    SOURCE,
    SUSPENDED_RECOVERY,
)
from raftkeeper_operator.manifests.overlay import node_container
from raftkeeper_operator.manifests.pod_template import PodTemplate
from raftkeeper_operator.manifests.scheduling_requirements import requirements_of
from raftkeeper_operator.observe.fields import Object, get_field, parse_json_object, version_of
from raftkeeper_operator.observe.observed_state import BootstrapConfig, RecoveryOrder, Revisions
from raftkeeper_operator.observe.secret_data import decode

GOOD, GOOD_LEVEL, GOOD_PINS = "good", "goodFeatureLevel", "goodPinsCertificates"
REJECTED, WHY_REJECTED = "rejected", "whyRejected"
TEMPLATE_PREFIX = "template-"
"""Prefix of the revisions Secret keys (`template-<revision>`) that hold pod templates as JSON."""

CLIENT_PORTS = frozenset({CLIENT_PORT, CLIENT_TLS_PORT})


def read_bootstrap_config(body: Mapping[str, Any] | None) -> BootstrapConfig | None:
    """Parse the bootstrap ConfigMap, or return None if it does not exist."""
    if body is None:
        return None
    data = get_field(body, "data") or {}
    opened = str(data.get(OPENED_MS) or "")
    return BootstrapConfig(
        open=data.get(BOOTSTRAP) == "true",
        resource_version=version_of(body),
        members=str(data.get(MEMBERS) or ""),
        opened_ms=int(opened) if opened.isdecimal() else 0,
        cluster_id=str(data.get(CLUSTER_ID) or ""),
        order=RecoveryOrder.parse(str(data.get(RECOVERY) or data.get(SUSPENDED_RECOVERY) or "")),
        outdated_pods=frozenset(str(data.get(OUTDATED_PODS) or "").split(",")) - {""},
        is_isolated=bool(data.get(LISTEN)),
        request=str(data.get(REQUEST) or ""),
        source=str(data.get(SOURCE) or ""),
    )


def read_revisions(body: Mapping[str, Any] | None, wanted: PodTemplate | None = None) -> Revisions:
    """Parse the revisions Secret. `wanted` is the desired template, which may not be recorded yet."""
    data = decode(body)
    good, level = str(data.get(GOOD) or ""), str(data.get(GOOD_LEVEL) or "")
    recorded = templates_of(body)
    templates = dict(recorded) if wanted is None else {**recorded, wanted.revision: wanted.template}
    requirements = {revision: requirements_of(template) for revision, template in templates.items()}
    return Revisions(
        good=good,
        rejected=str(data.get(REJECTED) or ""),
        known=tuple(sorted(recorded)),
        # Collect the revisions whose scheduling requirements differ from those of `good`, the last revision known
        # to be healthy. The set is empty if there is no such revision yet.
        other_requirements=frozenset(
            revision
            for revision, required in requirements.items()
            if good in requirements and required != requirements[good]
        ),
        good_level=int(level) if level.isdecimal() else 0,
        good_pins_certificates=bool(data.get(GOOD_PINS)),
        why_rejected=str(data.get(WHY_REJECTED) or ""),
        resource_version=version_of(body or {}),
    )


def templates_of(body: Mapping[str, Any] | None) -> dict[str, Object]:
    """Return the recorded pod template of each revision, skipping malformed entries."""
    return {
        key.removeprefix(TEMPLATE_PREFIX): template
        for key, text in decode(body).items()
        if key.startswith(TEMPLATE_PREFIX) and (template := parse_json_object(text))
    }


def config_maps_in(template: Mapping[str, Any]) -> set[str]:
    """Return the names of the ConfigMaps that a pod mounts."""
    volumes = get_field(template, "spec", "volumes") or []
    return {str(name) for volume in volumes if (name := get_field(volume, "configMap", "name"))}


def target_template(wanted: PodTemplate, revisions: Revisions, recorded: Object | None) -> Object:
    """Return the template that all pods should converge to. `recorded` is the revisions Secret."""
    return templates_of(recorded).get(revisions.target(wanted.revision), wanted.template)


def last_good_template(revisions: Revisions, recorded: Object | None) -> Object | None:
    """Return the last pod template on which all voters were healthy, or None if none is recorded."""
    return templates_of(recorded).get(revisions.good)


def client_ports_of(target: Object, pods: Mapping[str, Object]) -> frozenset[int]:
    """Return the client ports served by any current pod or by the target template."""
    found: set[int] = set()
    bodies: Iterable[Object] = (target, *pods.values())
    for body in bodies:
        ports = node_container(body).get("ports") or []
        found |= {int(port.get("containerPort") or 0) for port in ports}
    return frozenset(found & CLIENT_PORTS)
