"""What keeps each pod, and its successors, off the Kubernetes node that has its local volume."""

from collections.abc import Mapping

from raftkeeper_operator.api import labels
from raftkeeper_operator.api.names import zone_of_label
from raftkeeper_operator.clients.resources import PODS, STATEFUL_SETS
from raftkeeper_operator.manifests.cluster_context import ClusterContext
from raftkeeper_operator.manifests.pod_template import for_stateful_set
from raftkeeper_operator.observe.admission import as_admitted, injected_tolerations
from raftkeeper_operator.observe.fields import Object, label
from raftkeeper_operator.observe.infrastructure import KubernetesNode, KubernetesNodes
from raftkeeper_operator.observe.node_filters import Body
from raftkeeper_operator.observe.objects import Objects
from raftkeeper_operator.observe.observed_state import LocalNode


def read_local_nodes(
    cluster: ClusterContext,
    objects: Objects,
    target: Object,
    nodes: Mapping[str, KubernetesNode],
    kube_nodes: KubernetesNodes,
) -> dict[str, LocalNode]:
    """Compare the nodes of the local volumes with the templates that their pods have or may get.

    Args:
        cluster: The cluster.
        objects: Its Kubernetes objects.
        target: The pod template that all pods should converge to.
        nodes: The node of each local volume, by the name of its pod.
        kube_nodes: All nodes.

    Returns:
        The result by pod name. A volume that has neither a pod nor a StatefulSet is left out.
    """
    injected = injected_tolerations(cluster, objects) if nodes else []
    # The zone of a StatefulSet is left out, so that this holds for the StatefulSets that have lost their volumes too.
    unpinned = as_admitted(target, injected)
    candidates = (*nodes.values(), *kube_nodes.nodes)
    allows_no_node = bool(nodes) and all(node.exclusions(unpinned) for node in candidates)
    found = {}
    for name, node in nodes.items():
        pod = objects.get(PODS, name)
        stateful_set = objects.get(STATEFUL_SETS, name.rpartition("-")[0])
        # While a StatefulSet is being recreated, its pod stands for its template.
        current = stateful_set["spec"]["template"] if stateful_set is not None else pod
        if current is None:
            continue
        zone = zone_of_label(label(current, labels.ZONE))
        wanted = as_admitted(for_stateful_set(cluster, target, "", zone), injected)
        found[name] = LocalNode(
            node.name,
            why_closed=node.why_closed(wanted),
            pod_exclusions=node.exclusions(as_admitted(pod or current, injected)),
            template_exclusions=node.exclusions(as_admitted(current, injected)),
            target_exclusions=node.exclusions(wanted),
            alternatives=_alternatives(node, wanted, kube_nodes),
            target_allows_no_node=allows_no_node,
        )
    return found


def _alternatives(
    node: KubernetesNode, pod_spec: Body, kube_nodes: KubernetesNodes
) -> frozenset[str]:
    if not (node.why_closed(pod_spec) or node.exclusions(pod_spec)):
        return frozenset()  # there may be thousands of nodes, and no volume needs one
    others = (one for one in kube_nodes.nodes if one.name != node.name)
    return frozenset(one.name for one in others if one.admits(pod_spec))
