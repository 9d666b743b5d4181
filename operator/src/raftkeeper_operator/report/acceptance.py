"""The condition SpecAccepted: fields without effect, unusable Secrets, and names that are taken. Pure.

It is not in `cluster_conditions`, because the observed state does not contain these facts.
"""

from collections.abc import Iterator, Sequence

from raftkeeper_operator.act.executor import Report
from raftkeeper_operator.api.conditions import ConditionType, Reason
from raftkeeper_operator.api.placement import DEFAULT_TOPOLOGY_KEY
from raftkeeper_operator.manifests.cluster_context import ClusterContext
from raftkeeper_operator.manifests.node_config import outranked_settings
from raftkeeper_operator.manifests.supporting_objects import wanted_objects
from raftkeeper_operator.observe.fields import part
from raftkeeper_operator.observe.observer import Observation
from raftkeeper_operator.report.verdict import Verdict

C, R = ConditionType, Reason


def judge_acceptance(
    verdicts: Sequence[Verdict], seen: Observation, report: Report | None
) -> list[Verdict]:
    """Adds SpecAccepted to the verdicts, and sets CertificatesValid to False for an unusable Secret."""
    found = [verdict for verdict in verdicts if verdict[0] != C.SPEC_ACCEPTED]
    found.append(_accepted(seen, report))
    secrets = seen.referenced_secrets
    if sentences := secrets.expired or secrets.missing:
        reason = R.CERTIFICATE_EXPIRED if secrets.expired else R.CERTIFICATE_MISSING
        found = [verdict for verdict in found if verdict[0] != C.CERTIFICATES_VALID]
        found.append((C.CERTIFICATES_VALID.value, "False", reason.value, "; ".join(sentences)))
    return found


def _accepted(seen: Observation, report: Report | None) -> Verdict:
    kind = C.SPEC_ACCEPTED.value
    foreign = [one.message for one in seen.state.backed_off if one.foreign]
    if report is not None and report.foreign:
        foreign = [report.message, *foreign]
    if foreign:
        return kind, "False", R.NAME_CONFLICT.value, "; ".join(dict.fromkeys(foreign))
    if ignored := list(_ignored(seen)):
        return kind, "False", R.FIELDS_IGNORED.value, "; ".join(ignored)
    return kind, "True", R.SPEC_VALID.value, "everything in the spec is in use"


def _about_storage(seen: Observation) -> Iterator[str]:
    """Changes of the spec that existing volumes cannot follow."""
    asked, used = part(seen.body, "spec", "storage", "log"), seen.cluster.spec.storage.log
    if (asked is None) != (used is None):
        yield "storage.log: the ensemble was bootstrapped before this was changed, and a log does not move"
    desired = seen.state.desired
    for name, wanted in (("data", desired.data_class), ("log", desired.log_class)):
        others = [
            volume.name
            for volume in seen.state.volumes
            if volume.is_log == (name == "log")
            and not volume.retired_ms
            and wanted not in {"", volume.storage_class}
        ]
        if others:
            yield (
                f"storage.{name}.storageClassName: applies to new volumes; {', '.join(others)} keep "
                "their class until their members are replaced (docs/operating/kubernetes.md, Volumes)"
            )


def _ignored(seen: Observation) -> Iterator[str]:
    """A sentence for each field without effect."""
    if seen.template.ignored:
        fields = ", ".join(seen.template.ignored)
        yield f"podTemplate: these fields belong to the operator and are ignored: {fields}"
    yield from ignored_fields(seen.cluster)
    yield from _about_storage(seen)
    placement = seen.cluster.spec.placement
    named = placement.zones or placement.topology_key != DEFAULT_TOPOLOGY_KEY
    if seen.without_zones and named:
        yield (
            f"placement.topologyKey: no node has the label {placement.topology_key}, so no zone is "
            "known and members are not spread by it"
        )
    wanted = {body["kind"] for body in wanted_objects(seen.cluster)}
    for kind, why in sorted(seen.objects.unreadable.items()):
        if kind in wanted:
            yield f"{kind}: cannot be read, so it is neither created nor changed: {why}"


def ignored_fields(cluster: ClusterContext) -> Iterator[str]:
    """A sentence for each field that has no effect, because another field is not set. This is no error, so the API
    server accepts it, and the user has to be told.
    """
    client, policy = cluster.spec.services.client, cluster.spec.network_policy
    if client.load_balancer_source_ranges and client.type != "LoadBalancer":
        yield (
            "services.client.loadBalancerSourceRanges: is for type LoadBalancer only, so nobody is "
            f"kept out of this {client.type}; networkPolicy.clients does that"
        )
    for name, sources in (("clients", policy.clients), ("monitoring", policy.monitoring)):
        if sources and not policy.enabled:
            yield f"networkPolicy.{name}: holds only with networkPolicy.enabled, so everybody is let in"
    for setting in outranked_settings(cluster):
        yield f"keeper.extra: {setting} outranks the field of the spec for it, which says something else"
