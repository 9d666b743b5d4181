"""Builders for the ServiceAccount, NetworkPolicy, Services and PodDisruptionBudget.

This module also lists the *supporting objects*, which follow from the spec alone and can be applied
at any time. StatefulSets, Secrets, the bootstrap ConfigMap and the PodDisruptionBudget are
excluded, because dedicated rules decide when they change.
"""

from collections.abc import Callable
from typing import Final

from raftkeeper_operator.api import labels
from raftkeeper_operator.api.names import ADMIN_PORT, HTTP_PORT, PEER_PORT, selector
from raftkeeper_operator.api.serving import POD_PLACEHOLDER, ServiceSpec
from raftkeeper_operator.manifests.backup_job import BACKUP_COMPONENT
from raftkeeper_operator.manifests.cluster_context import ClusterContext, Object
from raftkeeper_operator.manifests.console_pod import console_selector
from raftkeeper_operator.manifests.credentials import (
    build_client_certificate,
    has_client_certificate,
)
from raftkeeper_operator.manifests.discovery import build_discovery_config
from raftkeeper_operator.manifests.exposure import permitted
from raftkeeper_operator.manifests.import_job import import_selector
from raftkeeper_operator.manifests.monitoring import build_prometheus_rule, build_service_monitor
from raftkeeper_operator.manifests.node_config import build_node_config
from raftkeeper_operator.manifests.pod_template import CLIENT_PORT_NAMES, voter_selector

OPERATOR_SELECTOR = {labels.NAME: labels.MANAGER}
"""Labels of the operator's own pods, as set by its Helm chart."""
POD_NAME_LABEL = "statefulset.kubernetes.io/pod-name"
POD_SERVICE_COMPONENT = "member-service"
UNHEALTHY_POD_EVICTION_POLICY: Final = "IfHealthyBudget"
"""Lets a drain evict a running, unready pod only while enough of the others are ready.

Without a leader, every member is unready. `AlwaysAllow` would then let drains evict them all.
"""


def build_service_account(cluster: ClusterContext) -> Object:
    """Build the members' ServiceAccount. It has no token or role, because members never call the API server."""
    account: Object = {
        "apiVersion": "v1",
        "kind": "ServiceAccount",
        "metadata": cluster.metadata(
            cluster.names.service_account, annotations=cluster.spec.service_account.annotations
        ),
        "automountServiceAccountToken": False,
    }
    if cluster.spec.image.pull_secrets:
        account["imagePullSecrets"] = [{"name": name} for name in cluster.spec.image.pull_secrets]
    return account


def build_network_policy(cluster: ClusterContext) -> Object:
    """Build a NetworkPolicy that admits only the cluster's own components, and the sources that the spec names."""
    spec = cluster.spec.network_policy
    operator = {
        "namespaceSelector": {
            "matchLabels": {"kubernetes.io/metadata.name": cluster.operator.namespace}
        },
        "podSelector": {"matchLabels": OPERATOR_SELECTOR},
    }
    members = {"podSelector": {"matchLabels": selector(cluster.name)}}
    backups = {
        "podSelector": {
            "matchLabels": {
                labels.CLUSTER: cluster.name,
                labels.COMPONENT: BACKUP_COMPONENT,
            }
        }
    }
    consoles = {"podSelector": {"matchLabels": console_selector(cluster.name)}}
    has_sites = cluster.spec.multi_site is not None
    tool_ports = [ADMIN_PORT, *cluster.client_ports]
    # A learner counts the arriving clients after the release.
    source = cluster.spec.bootstrap.import_
    has_importer = cluster.importing or (source and source.ensemble and source.ensemble.takeover)
    importers = {"podSelector": {"matchLabels": import_selector(cluster.name)}}
    admitted: list[tuple[list[int], list[Object]]] = [
        # Open the admin port to members too, because they forward admin requests to the leader.
        ([PEER_PORT, ADMIN_PORT], [members]),
        ([ADMIN_PORT, HTTP_PORT], [operator]),
        ([ADMIN_PORT], [backups]),
        (list(cluster.client_ports), list(spec.clients)),
        ([HTTP_PORT], list(spec.monitoring)),
        # `raftkeeper status` in a member's pod queries the other members' client ports.
        (tool_ports, [members, consoles, *([importers] if has_importer else [])]),
        ([PEER_PORT, ADMIN_PORT], list(spec.sites) if has_sites else []),
    ]
    return {
        "apiVersion": "networking.k8s.io/v1",
        "kind": "NetworkPolicy",
        "metadata": cluster.metadata(cluster.names.network_policy),
        "spec": {
            "podSelector": {"matchLabels": selector(cluster.name)},
            "policyTypes": ["Ingress"],
            # Kubernetes reads a rule without sources as "from everywhere", so such a rule is left out.
            "ingress": [_rule(ports, sources) for ports, sources in admitted if sources],
        },
    }


def _rule(ports: list[int], sources: list[Object]) -> Object:
    return {"ports": [{"protocol": "TCP", "port": port} for port in ports], "from": sources}


def build_client_service(cluster: ClusterContext) -> Object:
    """Build the Service that routes clients to ready pods."""
    service = permitted(cluster, cluster.names.client_service, cluster.spec.services.client)
    metadata = cluster.metadata(
        cluster.names.client_service,
        component="client",
        annotations=service.annotations,
        more_labels=service.labels,
    )
    pods = {**selector(cluster.name), labels.ROUTED: "true"}
    return _client_facing_service(cluster, service, metadata, pods)


def build_route_services(cluster: ClusterContext) -> tuple[Object, ...]:
    """Build the Services in the connection string, each of which routes to a share of the ready pods."""
    return tuple(
        _client_facing_service(
            cluster,
            ServiceSpec(),
            cluster.metadata(cluster.names.route_service(route), component="client-route"),
            {**selector(cluster.name), labels.ROUTED: "true", label: "true"},
        )
        for route, label in labels.ROUTES.items()
    )


def build_pod_services(cluster: ClusterContext) -> tuple[Object, ...]:
    """Build a Service for each member, if the spec asks for them.

    Every pod that exists or is required by the spec has a Service. The Service outlives its pod, so a load balancer
    keeps its address across restarts and hibernation.
    """
    wanted = cluster.spec.services.members
    if wanted is None:
        return ()
    return tuple(
        _pod_service(cluster, pod, permitted(cluster, pod, wanted)) for pod in cluster.pods
    )


def _pod_service(cluster: ClusterContext, pod: str, service: ServiceSpec) -> Object:
    metadata = cluster.metadata(
        pod,
        component=POD_SERVICE_COMPONENT,
        annotations={
            key: value.replace(POD_PLACEHOLDER, pod) for key, value in service.annotations.items()
        },
        more_labels=service.labels,
    )
    pods = {**selector(cluster.name), POD_NAME_LABEL: pod}
    return _client_facing_service(cluster, service, metadata, pods)


def _client_facing_service(
    cluster: ClusterContext, service: ServiceSpec, metadata: Object, pods: dict[str, str]
) -> Object:
    ports = [_port(CLIENT_PORT_NAMES[number], number) for number in cluster.client_ports]
    spec: Object = {"type": service.type, "selector": pods, "ports": ports}
    if service.external_traffic_policy:
        spec["externalTrafficPolicy"] = service.external_traffic_policy
    if service.load_balancer_source_ranges and service.type == "LoadBalancer":
        spec["loadBalancerSourceRanges"] = list(service.load_balancer_source_ranges)
    return {"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": spec}


def build_members_service(cluster: ClusterContext) -> Object:
    """Build the headless Service. It includes unready pods, which must discover each other to become ready."""
    return {
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": cluster.metadata(cluster.names.members_service, component="members"),
        "spec": {
            "clusterIP": "None",
            "publishNotReadyAddresses": True,
            "selector": selector(cluster.name),
            "ports": [
                _port("peer", PEER_PORT),
                _port("admin", ADMIN_PORT),
                _port("http", HTTP_PORT),
            ],
        },
    }


def _port(name: str, number: int) -> Object:
    return {"name": name, "port": number, "targetPort": name, "protocol": "TCP"}


def build_disruption_budget(cluster: ClusterContext, min_available: int) -> Object:
    """Build the PodDisruptionBudget, which covers all member pods except the observers'.

    It does not use maxUnavailable, for which Kubernetes counts only the StatefulSets that have a pod: a zone whose pod
    is missing would not count as disrupted.

    See docs/design/membership.md#the-poddisruptionbudget.
    """
    return {
        "apiVersion": "policy/v1",
        "kind": "PodDisruptionBudget",
        "metadata": cluster.metadata(cluster.names.disruption_budget),
        "spec": {
            "minAvailable": min_available,
            "selector": voter_selector(cluster),
            "unhealthyPodEvictionPolicy": UNHEALTHY_POD_EVICTION_POLICY,
        },
    }


Builder = Callable[[ClusterContext], Object]

REQUIRED_BUILDERS: Final[tuple[Builder, ...]] = (
    build_service_account,
    build_node_config,
    build_members_service,
    build_client_service,
    build_discovery_config,
)
"""Builders of the objects that every cluster has, in creation order."""

OPTIONAL_BUILDERS: Final[tuple[tuple[Callable[[ClusterContext], bool], Builder], ...]] = (
    (has_client_certificate, build_client_certificate),
    (lambda cluster: cluster.spec.network_policy.enabled, build_network_policy),
    (lambda cluster: cluster.spec.monitoring.service_monitor, build_service_monitor),
    (lambda cluster: cluster.spec.monitoring.prometheus_rule, build_prometheus_rule),
)


def wanted_objects(cluster: ClusterContext) -> tuple[Object, ...]:
    """Return the supporting objects that the spec requires."""
    optional = [build for is_wanted, build in OPTIONAL_BUILDERS if is_wanted(cluster)]
    built = (build(cluster) for build in (*REQUIRED_BUILDERS, *optional))
    return (*built, *build_route_services(cluster), *build_pod_services(cluster))


def unwanted_objects(cluster: ClusterContext) -> tuple[Object, ...]:
    """Return the optional objects that are disabled in the spec, and should be deleted if present."""
    return tuple(build(cluster) for is_wanted, build in OPTIONAL_BUILDERS if not is_wanted(cluster))
