"""The SpecAccepted condition, which reports ignored fields, rejected objects and name conflicts.

This module is separate from `cluster_conditions` because the condition needs the raw Kubernetes
objects, not only the `ObservedState`.
"""

from collections.abc import Iterator, Sequence

from raftkeeper_operator.api.conditions import REMOVE_RESTORE, ConditionType, Reason
from raftkeeper_operator.api.names import CLIENT_TLS_PORT
from raftkeeper_operator.api.placement import DEFAULT_TOPOLOGY_KEY
from raftkeeper_operator.decide.facts import Facts
from raftkeeper_operator.decide.lifecycle.applications import secret_changes
from raftkeeper_operator.decide.lifecycle.apply_objects import plan_for_object
from raftkeeper_operator.decide.lifecycle.bootstrap import explain_other_source
from raftkeeper_operator.decide.plan import ApplyObject, Plan
from raftkeeper_operator.decide.storage.foreign_claims import conflicting_claims, describe_conflict
from raftkeeper_operator.manifests.cluster_context import ClusterContext
from raftkeeper_operator.manifests.exposure import (
    RESTRICTIONS,
    open_services,
    why_services_are_withheld,
)
from raftkeeper_operator.manifests.job_pod import ignored_job_overrides
from raftkeeper_operator.manifests.node_config import overridden_settings
from raftkeeper_operator.manifests.supporting_objects import wanted_objects
from raftkeeper_operator.observe.fields import get_field
from raftkeeper_operator.observe.observed_state import is_same_source
from raftkeeper_operator.observe.observer import Observation
from raftkeeper_operator.report.action_report import Report
from raftkeeper_operator.report.verdict import STALLING, Verdict, no

C, R = ConditionType, Reason


def with_acceptance_conditions(
    verdicts: Sequence[Verdict], observation: Observation, report: Report | None
) -> list[Verdict]:
    """Add SpecAccepted to the conditions, and set CertificatesValid to False if a Secret is inadequate."""
    found = [verdict for verdict in verdicts if verdict[0] != C.SPEC_ACCEPTED]
    not_applied = _why_not_applied(observation)
    withheld = "; ".join(observation.state.withheld_services)
    if not_applied or withheld:
        # Reconciling reports it too, because SpecAccepted may have another reason, such as the port that stays open.
        reason = R.OBJECT_NOT_APPLIED if not_applied else R.SERVICE_WITHHELD
        stalled = no(C.RECONCILING, reason, not_applied or withheld)
        found = [
            stalled if verdict[0] == C.RECONCILING and verdict[2] not in STALLING else verdict
            for verdict in found
        ]
    found.append(_accepted(observation, report, not_applied))
    secrets = observation.referenced_secrets
    unusable = (*secrets.missing, *observation.state.unusable_credentials)
    if problems := secrets.expired or unusable or tuple(_missing_names(observation)):
        reason = R.CERTIFICATE_MISSING if unusable else R.NAME_NOT_COVERED
        reason = R.CERTIFICATE_EXPIRED if secrets.expired else reason
        found = [verdict for verdict in found if verdict[0] != C.CERTIFICATES_VALID]
        found.append((C.CERTIFICATES_VALID.value, "False", reason.value, "; ".join(problems)))
    return found


def _missing_names(observation: Observation) -> Iterator[str]:
    """Yield a message for the names that clients use, but that a user's certificate or keytab lacks."""
    cluster = observation.cluster
    hosts = list(cluster.spec.tls.client.extra_names)
    for wanted in observation.state.client_addresses:
        host, _, port = wanted.address.rpartition(":")
        if host and (not cluster.serves_plain or port == str(CLIENT_TLS_PORT)):
            hosts.append(host)
    if why := observation.referenced_secrets.why_not_covered(cluster, hosts):
        yield f"{why}; add these names to it, or change services.advertise or tls.client.extraNames"
    if cluster.why_no_routes:
        yield (
            f"{cluster.why_no_routes}; until they are added, the connection string has only one "
            "address, so sessions can expire when a node fails"
        )


def _why_not_applied(observation: Observation) -> str:
    """Describe the supporting objects that the operator keeps failing to create or update, or return ''."""
    state = observation.state
    facts = Facts(state)
    changes = (*map(plan_for_object, state.drifted), *secret_changes(facts))
    plans = [plan for plan in changes if not _is_deletion(plan)]
    errors = [
        f"{plan.message}, and cannot be applied: {backoff.message}"
        for plan in plans
        if (backoff := facts.backoff(plan))
    ]
    if errors:
        return "; ".join(errors)
    # A backoff ends for each retry, and when the operator restarts. Neither shows that the cause is gone.
    for last in get_field(observation.body, "status", "conditions") or []:
        is_current = last.get("observedGeneration") == state.generation
        if plans and is_current and last.get("reason") == R.OBJECT_NOT_APPLIED:
            return str(last["message"])
    return ""


def _is_deletion(plan: Plan) -> bool:
    return isinstance(plan.action, ApplyObject) and plan.action.unwanted


def _accepted(observation: Observation, report: Report | None, not_applied: str) -> Verdict:
    kind = C.SPEC_ACCEPTED.value
    foreign = [one.message for one in observation.state.backed_off if one.foreign]
    if report is not None and report.foreign:
        foreign = [report.message, *foreign]
    facts = Facts(observation.state)
    if claims := conflicting_claims(facts):
        foreign.append(describe_conflict(facts, claims))
    if foreign:
        return kind, "False", R.NAME_CONFLICT.value, "; ".join(dict.fromkeys(foreign))
    # A Service may be withheld because the NetworkPolicy is rejected, which is then the cause to report.
    withheld = () if not_applied else why_services_are_withheld(observation.cluster)
    if ignored := [*withheld, *_ignored(observation)]:
        return kind, "False", R.FIELDS_IGNORED.value, "; ".join(ignored)
    is_restored = _is_restored(facts)
    advice = f". {REMOVE_RESTORE}" if is_restored else ""
    exposed = open_services(observation.cluster)
    wants_policy = observation.cluster.spec.network_policy.enabled
    if exposed and wants_policy and _runs_without_policy(observation):
        message = (
            f"{' and '.join(exposed)} can be reached from outside Kubernetes without credentials: "
            f"{not_applied or 'the NetworkPolicy does not exist yet'}"
        )
        return kind, "True", R.OPEN_TO_EXTERNAL_CLIENTS.value, message + advice
    if exposed and not wants_policy:
        message = (
            f"the spec is valid, but {' and '.join(exposed)} can be reached from outside Kubernetes "
            f"without credentials; roll out {RESTRICTIONS}, or accept that with "
            "allowUnauthenticated"
        )
        return kind, "True", R.OPEN_TO_EXTERNAL_CLIENTS.value, message + advice
    if not_applied:
        return kind, "False", R.OBJECT_NOT_APPLIED.value, not_applied
    if is_restored:
        return kind, "True", R.RESTORE_COMPLETE.value, f"the spec is valid{advice}"
    return kind, "True", R.SPEC_VALID.value, "the spec is valid"


def _is_restored(facts: Facts) -> bool:
    """Return whether the ensemble is known to have been created from the spec's backup."""
    source = facts.state.source
    is_recorded = bool(source) and is_same_source(source, facts.desired.source)
    return facts.desired.restore and bool(facts.cluster_id) and is_recorded


def _runs_without_policy(observation: Observation) -> bool:
    """Return whether pods exist, but their NetworkPolicy does not. An outdated policy still restricts clients."""
    state = observation.state
    is_missing = any(one.kind == "NetworkPolicy" and one.missing for one in state.drifted)
    return is_missing and bool(state.pods)


def _ignored_storage_changes(observation: Observation) -> Iterator[str]:
    """Yield a message for each storage change that cannot be applied to existing volumes."""
    requested, used = (
        get_field(observation.body, "spec", "storage", "log"),
        observation.cluster.spec.storage.log,
    )
    if (requested is None) != (used is None):
        yield "storage.log: changed after bootstrap, and the log cannot be moved between volumes"
    desired = observation.state.desired
    for name, wanted in (("data", desired.data_class), ("log", desired.log_class)):
        others = [
            volume.name
            for volume in observation.state.volumes
            if volume.is_log == (name == "log")
            and not volume.retired_ms
            and wanted not in {"", volume.storage_class}
        ]
        if others:
            yield (
                f"storage.{name}.storageClassName: applies to new volumes; {', '.join(others)} keep "
                "their class until their members are replaced (docs/operating/kubernetes.md, Volumes)"
            )


def _ignored(observation: Observation) -> Iterator[str]:
    """Yield a message for each spec field that the operator ignores."""
    if observation.template.ignored:
        fields = ", ".join(observation.template.ignored)
        yield f"podTemplate: these fields are managed by the operator and are ignored: {fields}"
    if ignored := ignored_job_overrides(observation.cluster, observation.template.template):
        fields = ", ".join(ignored)
        yield f"jobPodTemplate: these fields are managed by the operator and are ignored: {fields}"
    yield from ignored_fields(observation.cluster)
    facts = Facts(observation.state)
    is_adopted = facts.cluster_id or explain_other_source(facts)
    if facts.desired.restore and is_adopted and not _is_restored(facts):
        yield (
            "bootstrap.restore: the volumes hold data, with no record that it came from this backup. "
            "A restore never overwrites data; remove the field if that data is what you want"
        )
    yield from _ignored_storage_changes(observation)
    placement = observation.cluster.spec.placement
    named = placement.zones or placement.topology_key != DEFAULT_TOPOLOGY_KEY
    if observation.without_zones and named:
        yield (
            f"placement.topologyKey: no node has the label {placement.topology_key}, so members "
            "cannot be spread across zones"
        )
    wanted = {body["kind"] for body in wanted_objects(observation.cluster)}
    for kind, error in sorted(observation.objects.unreadable.items()):
        if kind in wanted:
            yield f"{kind}: cannot be read, so it is not created or updated: {error}"


def ignored_fields(cluster: ClusterContext) -> Iterator[str]:
    """Yield a message for each spec field that has no effect because of another field's value.

    The API server accepts these combinations, so the status is the only place to report them.
    """
    services, policy = cluster.spec.services, cluster.spec.network_policy
    for name, service in (("client", services.client), ("members", services.members)):
        if service and service.load_balancer_source_ranges and service.type != "LoadBalancer":
            yield (
                f"services.{name}.loadBalancerSourceRanges: applies only to type LoadBalancer and "
                f"does not restrict this {service.type} Service; use networkPolicy.clients instead"
            )
    for name, sources in (("clients", policy.clients), ("monitoring", policy.monitoring)):
        if sources and not policy.enabled:
            yield (
                f"networkPolicy.{name}: has no effect unless networkPolicy.enabled is set, so all "
                "sources are allowed"
            )
    for setting in overridden_settings(cluster):
        yield f"keeper.extra: {setting} overrides a different value in the corresponding spec field"
