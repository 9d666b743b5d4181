"""Version compatibility checks between members, and between a release and the data on disk.

Each release has a *feature level* and reads logs and snapshots up to that level. Members whose
levels differ by at most one can interoperate. Once all members support a higher level, `finalization`
activates it irreversibly. Compatibility is checked twice: against the version in the spec before
the rollout, and against the level that the first updated pod reports.
"""

import re
from typing import Final

from raftkeeper_operator.api.applications import is_issued
from raftkeeper_operator.api.conditions import Reason
from raftkeeper_operator.decide.facts import Facts
from raftkeeper_operator.decide.plan import Plan, wait
from raftkeeper_operator.observe.ensemble import Ensemble, NodeStatus
from raftkeeper_operator.observe.observed_applications import ApplicationList
from raftkeeper_operator.observe.observed_state import Pod

LEVEL_SKEW_MAX: Final = 1
"""Maximum difference in feature level at which nodes still accept each other's connections."""
VERSION: Final = re.compile(r"^v?(\d+)\.(\d+)\.\d+")


def level_in_use(facts: Facts, excluding: str = "") -> int:
    """Return the highest feature level that may have been written to disk, or 0 if it is unknown.

    This is the highest level found in the cluster's status or reported by a node. The status is available even when
    no node responds. The report from the pod named `excluding` is ignored.
    """
    state = facts.state
    nodes = {pod.name: pod.node for pod in state.pods if pod.node is not None}
    reported = [node.ensemble_feature_level for name, node in nodes.items() if name != excluding]
    return max(state.previous.feature_level, *reported, 0)


def why_incompatible(facts: Facts, pod: Pod) -> str:
    """Explain why the pod's release is incompatible, or return '' if it is compatible or its level is unknown.

    The pod is compared with the leader, which is known to be compatible with a majority. If there is no leader, the
    pod is compared with the last good revision or the active level. Comparing it with another pod would not show
    which of the two is wrong.
    """
    if lacks_needed_pins(facts, pod):
        return "it does not pin certificates, which spec.applications needs"
    level = pod.node.feature_level if pod.node is not None else 0
    if not level:
        return ""
    used, leader = level_in_use(facts, excluding=pod.name), _leading_pod(facts)
    if level < used:
        return f"it supports only feature level {level}, but level {used} is active"
    proven = max(used, facts.state.revisions.good_level) if used else 0
    reference = leader.node.feature_level if leader is not None and leader.node else proven
    if reference and abs(level - reference) > LEVEL_SKEW_MAX:
        baseline = "the active level" if proven == used else "that of the last good revision"
        others = f"that of {leader.name}" if leader is not None else baseline
        return f"its feature level is {level}, but {others} is {reference}"
    return ""


def lacks_needed_pins(facts: Facts, pod: Pod) -> bool:
    """Return whether the list pins a certificate, and the pod's release cannot. Such a pod looks healthy."""
    stored = facts.state.applications.stored if facts.state.applications is not None else None
    return bool(stored and stored.has_pins and pod.node and not pod.node.pins_certificates)


def incompatible_pod(facts: Facts, target: str) -> tuple[Pod, str] | None:
    """Return a pod on revision `target` whose release is incompatible with the ensemble, and the reason."""
    for pod in facts.state.pods:
        if pod.revision == target and not pod.terminating and (why := why_incompatible(facts, pod)):
            return pod, why
    return None


def _leading_pod(facts: Facts) -> Pod | None:
    ensemble = facts.state.ensemble
    leader = ensemble.member(ensemble.leader_id) if ensemble is not None else None
    return facts.pod_of(leader) if leader is not None else None


def why_cannot_pin(facts: Facts) -> str:
    """Name a member or a rollback that would take a removed certificate for its successor, or return ''.

    The version cannot tell, because builds share it.
    """
    if (pod := _pod_without_pins(facts)) is not None:
        return f"{pod.name} runs a release that does not pin certificates"
    revisions = facts.state.revisions
    if revisions.good and not revisions.good_pins_certificates:
        return f"a rollback would restore revision {revisions.good}, which is not known to pin certificates"
    return ""


def _pod_without_pins(facts: Facts) -> Pod | None:
    return next((p for p in facts.state.pods if p.node and not p.node.pins_certificates), None)


def postponed_applications(facts: Facts) -> tuple[str, ...]:
    """Return the applications that must wait for their certificates until every member can pin them."""
    observed = facts.state.applications
    if observed is None or not why_cannot_pin(facts):
        return ()
    identities = observed.stored.identities if observed.stored is not None else {}

    def has_certificate(name: str) -> bool:
        if name not in identities:
            return False
        # A new cluster gets its pins before its release is known. One that nobody has received is taken back.
        is_premature = is_issued(identities[name]) and _pod_without_pins(facts) is not None
        return not is_premature or observed.secrets[name].has_current_certificate

    holders = ApplicationList(observed.requested).holders
    return tuple(name for name in holders if not has_certificate(name))


def reject_incompatible_version(facts: Facts, target: str) -> Plan | None:
    """Block a rollout that skips a minor release, or that would enforce a first list without some of its entries."""
    if target != facts.desired.revision:
        return None
    return _reject_skipped_release(facts, target) or _reject_incomplete_list(facts)


def _reject_incomplete_list(facts: Facts) -> Plan | None:
    """Keep a first list from locking out the applications that wait for a certificate.

    An upgrade in the same change is no exception, because nothing shows that its image can pin.
    """
    observed = facts.state.applications
    if observed is None or observed.is_mounted or not (postponed := postponed_applications(facts)):
        return None
    return wait(
        Reason.VERSION_SKEW,
        f"spec.applications would lock out {', '.join(postponed)}, because {why_cannot_pin(facts)}; "
        "revert that change, upgrade the members, and then apply it again",
    )


def _reject_skipped_release(facts: Facts, target: str) -> Plan | None:
    wanted = _major_minor(facts.desired.version)
    if wanted is None:
        return None
    for pod in facts.state.pods:
        running_version = (
            pod.node.version if pod.node is not None and pod.revision != target else ""
        )
        running = _major_minor(running_version)
        if running is None or _are_adjacent(running, wanted):
            continue
        return wait(
            Reason.VERSION_SKEW,
            f"{pod.name} runs version {running_version}, which is more than one minor version "
            f"away from {facts.desired.version}; upgrade one minor version at a time, or set "
            "spec.version if the image tag is not a RaftKeeper version",
            f"{pod.name} runs {running_version}",
            target=pod.name,
        )
    return None


def hold_until_finalizable(facts: Facts, ensemble: Ensemble, pod: Pod) -> Plan | None:
    """Block the upgrade of `pod` to the next release while a member prevents finalizing the previous upgrade."""
    if facts.state.revisions.target(facts.desired.revision) != facts.desired.revision:
        return None  # a rollback must not wait
    node = pod.node
    if node is None or node.feature_level <= level_in_use(facts):
        return None  # there is nothing to finalize
    if not _is_next_release(facts, node):
        return None
    level = node.feature_level
    blockers = []
    for member in ensemble.members:
        name = f"{member.pod} (member {member.id})"
        if not member.active:
            blockers.append(f"{name} is unreachable")
        elif member.feature_level < level:
            blockers.append(f"{name} supports only level {member.feature_level}")
    if not blockers:
        return None
    return wait(
        Reason.VERSION_SKEW,
        f"the previous upgrade cannot be finalized at feature level {level}: {blockers[0]}; "
        f"start that member on version {node.version}, or remove it",
        *blockers,
    )


def _is_next_release(facts: Facts, node: NodeStatus) -> bool:
    """Return whether the spec asks for a later release than the node's, by its version or by an updated pod's level."""
    running = _major_minor(node.version)
    wanted = _major_minor(facts.desired.version)
    if running and wanted and running < wanted:
        return True
    updated = (pod for pod in facts.state.pods if pod.revision == facts.desired.revision)
    return any(pod.node and pod.node.feature_level > node.feature_level for pod in updated)


def _major_minor(version: str) -> tuple[int, int] | None:
    found = VERSION.match(version)
    return (int(found[1]), int(found[2])) if found else None


def _are_adjacent(one: tuple[int, int], other: tuple[int, int]) -> bool:
    """Return whether two (major, minor) versions are at most one minor release apart.

    Consecutive major versions always count as adjacent, because the operator does not know which minor release was
    the last of the older series.
    """
    if one[0] != other[0]:
        return abs(one[0] - other[0]) <= 1
    return abs(one[1] - other[1]) <= 1
