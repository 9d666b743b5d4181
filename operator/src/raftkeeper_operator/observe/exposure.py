"""Reading of what `manifests/exposure.py` needs to know before it lets outsiders reach a Service."""

from raftkeeper_operator.api import labels
from raftkeeper_operator.api.serving import ServiceSpec
from raftkeeper_operator.clients.resources import NETWORK_POLICIES, SERVICES, STATEFUL_SETS
from raftkeeper_operator.manifests.cluster_context import ClusterContext, Exposure
from raftkeeper_operator.observe.fields import Object, annotation, get_field
from raftkeeper_operator.observe.objects import Objects, members_of


def read_exposure(cluster: ClusterContext, objects: Objects, revision: str) -> Exposure:
    """Return the existing Services, and what is not in effect yet. `revision` is that of the spec."""
    templates = (body["spec"]["template"] for body in objects.of(STATEFUL_SETS).values())
    in_use = [*members_of(objects).values(), *templates]
    has_policy = objects.get(NETWORK_POLICIES, cluster.names.network_policy) is not None
    return Exposure(
        {name: _read_service(body) for name, body in objects.of(SERVICES).items()},
        has_outdated_pods=any(annotation(body, labels.REVISION) != revision for body in in_use),
        lacks_policy=not has_policy,
    )


def _read_service(body: Object) -> ServiceSpec:
    # The spec's limits do not bind an object that someone else may have edited.
    kind = get_field(body, "spec", "type")
    return ServiceSpec.model_construct(
        type=kind if kind in {"NodePort", "LoadBalancer"} else "ClusterIP",
        annotations=get_field(body, "metadata", "annotations") or {},
        load_balancer_source_ranges=tuple(
            get_field(body, "spec", "loadBalancerSourceRanges") or ()
        ),
    )
