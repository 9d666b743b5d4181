"""What keeps each pod, and its successors, off the Kubernetes node that has its local volume."""

from collections.abc import Mapping

from raftkeeper_operator.api import labels
from raftkeeper_operator.api.names import OBSERVERS, zone_of_label
from raftkeeper_operator.clients.resources import PODS, SECRETS, STATEFUL_SETS
from raftkeeper_operator.manifests.cluster_context import ClusterContext
from raftkeeper_operator.manifests.pod_template import for_stateful_set
from raftkeeper_operator.observe.fields import Object, annotation, label
from raftkeeper_operator.observe.infrastructure import KubernetesNode, KubernetesNodes
from raftkeeper_operator.observe.node_filters import Body, tolerations_of
from raftkeeper_operator.observe.objects import Objects, members_of
from raftkeeper_operator.observe.observed_state import LocalNode
from raftkeeper_operator.observe.stored_state import templates_of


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
    injected = _injected_tolerations(cluster, objects) if nodes else []

    def admitted(template: Object) -> Object:
        spec = template["spec"]
        return {**spec, "tolerations": [*tolerations_of(spec), *injected]}

    # The zone of a StatefulSet is left out, so that this holds for the StatefulSets that have lost their volumes too.
    unpinned = admitted(target)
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
        wanted = admitted(for_stateful_set(cluster, target, "", zone))
        found[name] = LocalNode(
            node.name,
            why_closed=node.why_closed(wanted),
            pod_exclusions=node.exclusions(admitted(pod or current)),
            template_exclusions=node.exclusions(admitted(current)),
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
    others = (one for one in kube_nodes.nodes if one.schedulable and one.name != node.name)
    return frozenset(one.name for one in others if not one.exclusions(pod_spec))


def _injected_tolerations(cluster: ClusterContext, objects: Objects) -> list[Body]:
    """Return the tolerations that a RuntimeClass or a webhook has added to the voters' pods.

    Their successors get them too. A taint that only these tolerate would otherwise block every rollout.
    """
    templates = templates_of(objects.get(SECRETS, cluster.names.revisions_secret))
    found = []
    for pod in members_of(objects).values():
        template = templates.get(annotation(pod, labels.REVISION))
        # An observer's own tolerations are not part of the recorded template.
        if template is not None and label(pod, labels.ZONE) != OBSERVERS:
            declared = tolerations_of(template["spec"])
            found += [one for one in tolerations_of(pod["spec"]) if one not in declared]
    return found
