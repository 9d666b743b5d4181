"""The spec that a new pod will have once Kubernetes has admitted it, as far as that decides which nodes it may use."""

from raftkeeper_operator.api import labels
from raftkeeper_operator.api.names import OBSERVERS
from raftkeeper_operator.clients.resources import SECRETS
from raftkeeper_operator.manifests.cluster_context import ClusterContext
from raftkeeper_operator.observe.fields import Object, annotation, label
from raftkeeper_operator.observe.node_filters import Body, tolerations_of
from raftkeeper_operator.observe.objects import Objects, members_of
from raftkeeper_operator.observe.stored_state import templates_of


def injected_tolerations(cluster: ClusterContext, objects: Objects) -> list[Body]:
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


def as_admitted(template: Object, injected: list[Body]) -> Object:
    """Return the spec of a pod or a pod template, with the result of `injected_tolerations` added."""
    spec = template["spec"]
    return {**spec, "tolerations": [*tolerations_of(spec), *injected]}
