"""The objects around the pods: ServiceAccount, NetworkPolicy, Services, and the disruption budget.

At the end is the list of all *supporting objects*: those that follow from the spec alone, and can be applied at
any time. StatefulSets, the bootstrap ConfigMap, the disruption budget and Secrets are not in the list, because
for each of them a rule decides when it changes.
"""

from collections.abc import Callable
from typing import Final

from raftkeeper_operator.api import labels
from raftkeeper_operator.api.names import ADMIN_PORT, HTTP_PORT, PEER_PORT, selector
from raftkeeper_operator.manifests.backup_job import BACKUP_COMPONENT
from raftkeeper_operator.manifests.cluster_context import ClusterContext, Object
from raftkeeper_operator.manifests.credentials import (
    build_client_certificate,
    build_peer_certificate,
    has_client_certificate,
    has_peer_certificate,
)
from raftkeeper_operator.manifests.monitoring import build_prometheus_rule, build_service_monitor
from raftkeeper_operator.manifests.node_config import build_node_config
from raftkeeper_operator.manifests.pod_template import CLIENT_PORT_NAMES

OPERATOR_SELECTOR = {labels.NAME: labels.MANAGER}
"""Labels of the operator's own pods, as its chart sets them."""


def build_service_account(cluster: ClusterContext) -> Object:
    """Members never use the Kubernetes API, so no token is mounted and no role is bound."""
    account: Object = {
        "apiVersion": "v1",
        "kind": "ServiceAccount",
        "metadata": cluster.metadata(cluster.names.service_account),
        "automountServiceAccountToken": False,
    }
    if cluster.spec.image.pull_secrets:
        account["imagePullSecrets"] = [{"name": name} for name in cluster.spec.image.pull_secrets]
    return account


def build_network_policy(cluster: ClusterContext) -> Object:
    """Members accept connections from each other, the operator, backups, clients, and Prometheus."""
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
    return {
        "apiVersion": "networking.k8s.io/v1",
        "kind": "NetworkPolicy",
        "metadata": cluster.metadata(cluster.names.network_policy),
        "spec": {
            "podSelector": {"matchLabels": selector(cluster.name)},
            "policyTypes": ["Ingress"],
            "ingress": [
                # The admin port as well: a member passes on to the leader what a person asks of it.
                _rule([PEER_PORT, ADMIN_PORT], [members]),
                _rule([ADMIN_PORT, HTTP_PORT], [operator]),
                _rule([ADMIN_PORT], [backups]),
                _rule(list(cluster.client_ports), list(spec.clients)),
                _rule([HTTP_PORT], list(spec.monitoring)),
            ],
        },
    }


def _rule(ports: list[int], sources: list[Object]) -> Object:
    rule: Object = {"ports": [{"protocol": "TCP", "port": port} for port in ports]}
    if sources:
        rule["from"] = sources
    return rule


def build_client_service(cluster: ClusterContext) -> Object:
    """Sends clients to ready pods. For each port these are the pods that serve it."""
    service = cluster.spec.services.client
    ports = [_port(CLIENT_PORT_NAMES[number], number) for number in cluster.client_ports]
    spec: Object = {
        "type": service.type,
        "selector": selector(cluster.name),
        "ports": ports,
    }
    if service.external_traffic_policy:
        spec["externalTrafficPolicy"] = service.external_traffic_policy
    if service.load_balancer_source_ranges and service.type == "LoadBalancer":
        spec["loadBalancerSourceRanges"] = list(service.load_balancer_source_ranges)
    return {
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": cluster.metadata(
            cluster.names.client_service,
            component="client",
            annotations=service.annotations,
            more_labels=service.labels,
        ),
        "spec": spec,
    }


def build_members_service(cluster: ClusterContext) -> Object:
    """Headless, and with pods that are not ready: members have to find each other before they can become ready."""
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
    """`min_available` comes from the committed voters, not from the spec.

    The budget selects the voters' pods by a label of the operator, so a pod that has just started counts as
    missing. (With maxUnavailable, Kubernetes would count the replicas of the StatefulSets, and so also learners
    and pods that cannot start.) Pods that are not ready may always be evicted: a broken pod must not stop a
    drain.
    """
    return {
        "apiVersion": "policy/v1",
        "kind": "PodDisruptionBudget",
        "metadata": cluster.metadata(cluster.names.disruption_budget),
        "spec": {
            "minAvailable": min_available,
            "selector": {"matchLabels": {**selector(cluster.name), labels.VOTER: "true"}},
            "unhealthyPodEvictionPolicy": "AlwaysAllow",
        },
    }


Builder = Callable[[ClusterContext], Object]

ALWAYS: Final[tuple[Builder, ...]] = (
    build_service_account,
    build_node_config,
    build_members_service,
    build_client_service,
)
"""In the order of their creation. The members' Service must exist before any pod looks for another."""

SOMETIMES: Final[tuple[tuple[Callable[[ClusterContext], bool], Builder], ...]] = (
    (has_peer_certificate, build_peer_certificate),
    (has_client_certificate, build_client_certificate),
    (lambda cluster: cluster.spec.network_policy.enabled, build_network_policy),
    (lambda cluster: cluster.spec.monitoring.service_monitor, build_service_monitor),
    (lambda cluster: cluster.spec.monitoring.prometheus_rule, build_prometheus_rule),
)


def wanted_objects(cluster: ClusterContext) -> tuple[Object, ...]:
    """The objects that the spec asks for."""
    sometimes = [build for is_wanted, build in SOMETIMES if is_wanted(cluster)]
    return tuple(build(cluster) for build in (*ALWAYS, *sometimes))


def unwanted_objects(cluster: ClusterContext) -> tuple[Object, ...]:
    """Objects that an earlier spec may have asked for. Only their kinds and names matter."""
    return tuple(build(cluster) for is_wanted, build in SOMETIMES if not is_wanted(cluster))
