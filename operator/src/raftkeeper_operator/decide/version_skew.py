"""Version compatibility checks between members, and between a release and the data on disk.

Each release has a *feature level* and reads logs and snapshots up to that level. Members whose
levels differ by at most one can interoperate. Once all members support a higher level, `finalization`
activates it irreversibly. Compatibility is checked twice: against the version in the spec before
the rollout, and against the level that the first updated pod reports.
"""

import re
from typing import Final

from raftkeeper_operator.decide.facts import Facts
from raftkeeper_operator.decide.plan import Plan, wait
from raftkeeper_operator.observe.ensemble import Ensemble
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


def reject_incompatible_version(facts: Facts, target: str) -> Plan | None:
    """Block a rollout to a version that differs from the running version by more than one minor release."""
    wanted = _major_minor(facts.desired.version)
    if target != facts.desired.revision or wanted is None:
        return None
    for pod in facts.state.pods:
        running_version = (
            pod.node.version if pod.node is not None and pod.revision != target else ""
        )
        running = _major_minor(running_version)
        if running is None or _are_adjacent(running, wanted):
            continue
        return wait(
            "VersionSkew",
            f"{pod.name} runs version {running_version}, which is more than one minor version "
            f"away from {facts.desired.version}; upgrade one minor version at a time, or set "
            "spec.version if the image tag is not a RaftKeeper version",
            f"{pod.name} runs {running_version}",
            target=pod.name,
        )
    return None


def hold_until_finalizable(facts: Facts, ensemble: Ensemble, pod: Pod) -> Plan | None:
    """Block the upgrade of `pod` to the next release while a member prevents finalizing the previous upgrade."""
    desired, node = facts.desired, pod.node
    is_rollback = facts.state.revisions.target(desired.revision) != desired.revision
    if is_rollback or node is None or node.feature_level <= level_in_use(facts):
        return None
    level = node.feature_level
    running, wanted = _major_minor(node.version), _major_minor(desired.version)
    is_next = (running and wanted and running < wanted) or any(
        other.revision == desired.revision and other.node and other.node.feature_level > level
        for other in facts.state.pods
    )
    blockers = [
        f"{one.pod} (member {one.id}) "
        + (f"supports only level {one.feature_level}" if one.active else "is unreachable")
        for one in ensemble.members
        if not one.active or one.feature_level < level
    ]
    if not is_next or not blockers:
        return None
    return wait(
        "VersionSkew",
        f"the previous upgrade cannot be finalized at feature level {level}: {blockers[0]}; "
        f"start that member on version {node.version}, or remove it",
        *blockers,
    )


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
