"""Builders for the Prometheus Operator's ServiceMonitor and PrometheusRule."""

from typing import Final

from raftkeeper_operator.api import labels
from raftkeeper_operator.api.scalars import format_duration
from raftkeeper_operator.manifests.alerts import Scope, build_rule_group
from raftkeeper_operator.manifests.cluster_context import ClusterContext, Object

API_VERSION: Final = "monitoring.coreos.com/v1"
CLUSTER_LABEL: Final = "raftkeeper_cluster"
"""Prometheus label that is added to all of a cluster's time series, so that dashboards and alerts can select them."""


def build_service_monitor(cluster: ClusterContext) -> Object:
    """Build a ServiceMonitor that scrapes all members, ready or not, through the headless Service."""
    return {
        "apiVersion": API_VERSION,
        "kind": "ServiceMonitor",
        "metadata": cluster.metadata(
            cluster.names.monitor, more_labels=dict(cluster.spec.monitoring.labels)
        ),
        "spec": {
            "selector": {
                "matchLabels": {labels.CLUSTER: cluster.name, labels.COMPONENT: "members"}
            },
            "namespaceSelector": {"matchNames": [cluster.namespace]},
            "endpoints": [
                {
                    "port": "http",
                    "path": "/metrics",
                    "interval": format_duration(cluster.spec.monitoring.interval_ms),
                    "relabelings": [
                        {
                            "action": "replace",
                            "targetLabel": CLUSTER_LABEL,
                            "replacement": cluster.name,
                        }
                    ],
                }
            ],
        },
    }


def build_prometheus_rule(cluster: ClusterContext) -> Object:
    """Build the PrometheusRule with a cluster's alerts."""
    group = build_rule_group(f"raftkeeper.{cluster.namespace}.{cluster.name}", _scope(cluster))
    return {
        "apiVersion": API_VERSION,
        "kind": "PrometheusRule",
        "metadata": cluster.metadata(
            cluster.names.monitor, more_labels=dict(cluster.spec.monitoring.labels)
        ),
        "spec": {"groups": [group]},
    }


def _scope(cluster: ClusterContext) -> Scope:
    namespace = f'namespace="{cluster.namespace}"'
    return Scope(
        name=f"{cluster.namespace}/{cluster.name}",
        matchers=f'{namespace},{CLUSTER_LABEL}="{cluster.name}"',
        member_label="pod",
        labels={"namespace": cluster.namespace, CLUSTER_LABEL: cluster.name},
        # This metric comes from the operator, so it works only if Prometheus scrapes the operator too.
        hibernated=f'raftkeeper_operator_cluster_hibernated{{{namespace},cluster="{cluster.name}"}}',
        is_site=cluster.spec.multi_site is not None,
        runbook_base=cluster.operator.runbook_base,
    )
