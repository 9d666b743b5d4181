"""Reads what the operator stores in ConfigMaps: the bootstrap, and pod templates for a rollback.

Services, NetworkPolicies and backups follow the templates that are in use: those of running pods, and the one
that all pods will get. If they followed the spec, they would change before the pods do, and after a rollback
they would never fit.
"""

import json
from collections.abc import Iterable, Mapping
from typing import Any

from raftkeeper_operator.api.names import CLIENT_PORT, CLIENT_TLS_PORT
from raftkeeper_operator.manifests.bootstrap_config import (
    BOOTSTRAP,
    CLUSTER_ID,
    MEMBERS,
    OPENED_MS,
    OUTDATED_PODS,
    RECOVERY,
)
from raftkeeper_operator.manifests.pod_template import PodTemplate, node_container
from raftkeeper_operator.manifests.scheduling_requirements import requirements_of
from raftkeeper_operator.observe.fields import Object, part, version_of
from raftkeeper_operator.observe.observed_state import BootstrapConfig, RecoveryOrder, Revisions

GOOD, GOOD_LEVEL = "good", "goodFeatureLevel"
REJECTED, WHY_REJECTED = "rejected", "whyRejected"
TEMPLATE_PREFIX = "template-"
"""Prefix of the keys that hold the templates as JSON: `template-<revision>`."""

CLIENT_PORTS = frozenset({CLIENT_PORT, CLIENT_TLS_PORT})


def read_bootstrap_config(body: Mapping[str, Any] | None) -> BootstrapConfig | None:
    """None when there is no ConfigMap yet: then no pod was ever started for this cluster."""
    if body is None:
        return None
    data = part(body, "data") or {}
    opened = str(data.get(OPENED_MS) or "")
    return BootstrapConfig(
        open=data.get(BOOTSTRAP) == "true",
        resource_version=version_of(body),
        members=str(data.get(MEMBERS) or ""),
        opened_ms=int(opened) if opened.isdecimal() else 0,
        cluster_id=str(data.get(CLUSTER_ID) or ""),
        order=RecoveryOrder.parse(str(data.get(RECOVERY) or "")),
        outdated_pods=frozenset(str(data.get(OUTDATED_PODS) or "").split(",")) - {""},
    )


def read_revisions(body: Mapping[str, Any] | None, wanted: PodTemplate | None = None) -> Revisions:
    """`wanted` is the template that the spec asks for. Without the ConfigMap nothing is known."""
    data = part(body or {}, "data") or {}
    good, level = str(data.get(GOOD) or ""), str(data.get(GOOD_LEVEL) or "")
    kept = templates_of(body)
    all_of_them = dict(kept) if wanted is None else {**kept, wanted.revision: wanted.template}
    requirements = {
        revision: requirements_of(template) for revision, template in all_of_them.items()
    }
    return Revisions(
        good=good,
        rejected=str(data.get(REJECTED) or ""),
        known=tuple(sorted(kept)),
        # Without a good revision there is nothing to compare with.
        other_requirements=frozenset(
            revision
            for revision, asked in requirements.items()
            if good in requirements and asked != requirements[good]
        ),
        good_level=int(level) if level.isdecimal() else 0,
        why_rejected=str(data.get(WHY_REJECTED) or ""),
        resource_version=version_of(body or {}),
    )


def templates_of(body: Mapping[str, Any] | None) -> dict[str, Object]:
    """The recorded pod template of each revision. Unreadable ones are left out."""
    found: dict[str, Object] = {}
    for key, text in (part(body or {}, "data") or {}).items():
        if key.startswith(TEMPLATE_PREFIX):
            try:
                template = json.loads(text)
            except ValueError:
                continue
            if isinstance(template, dict):
                found[key.removeprefix(TEMPLATE_PREFIX)] = template
    return found


def config_maps_in(template: Mapping[str, Any]) -> set[str]:
    """Names of the ConfigMaps that a pod mounts."""
    volumes = part(template, "spec", "volumes") or []
    return {str(name) for volume in volumes if (name := part(volume, "configMap", "name"))}


def target_template(wanted: PodTemplate, revisions: Revisions, kept: Object | None) -> Object:
    """The template that all pods should have in the end. `kept` is the ConfigMap of revisions."""
    return templates_of(kept).get(revisions.target(wanted.revision), wanted.template)


def proven_template(revisions: Revisions, kept: Object | None) -> Object | None:
    """The last template that all pods ran well with; None when there is none yet."""
    return templates_of(kept).get(revisions.good)


def client_ports_of(target: Object, pods: Mapping[str, Object]) -> frozenset[int]:
    """The client ports that any pod serves now, and those that all pods will serve."""
    found: set[int] = set()
    bodies: Iterable[Object] = (target, *pods.values())
    for body in bodies:
        ports = node_container(body).get("ports") or []
        found |= {int(port.get("containerPort") or 0) for port in ports}
    return frozenset(found & CLIENT_PORTS)
