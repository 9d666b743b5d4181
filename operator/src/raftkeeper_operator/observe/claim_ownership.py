"""Separates a cluster's own volume claims from all others.

A StatefulSet mounts whichever claim has the right name, and the operator deletes the claims that it no longer needs.
Neither of the obvious signs shows that a claim is the cluster's own:

-   Its name. An uninstalled ZooKeeper leaves `data-zoo-0` behind, and two clusters can both need `data-a-b-0`.
-   Its labels and annotations. A copy has them too.
-   Its UID or its owner. A backup tool restores neither.

Instead, the operator *seals* a claim: it labels the claim with a digest of the claim's name. The seal survives a
restore, but does not fit a copy, even if the old name was replaced throughout the copy's manifest.

    cluster label   seal        the claim is
    missing         any         foreign
    present         fits        the cluster's own
    present         another     foreign: a copy
    present         missing     the cluster's own only if its pod is expected for another reason

The last row covers a claim that a StatefulSet has just created, and one that an administrator has restored and
labeled. `report/pod_labels.py` then seals it.

Invariant: `ObservedState.volumes` holds only the cluster's own claims, so no rule can act on another claim or derive
a StatefulSet from it. `decide/storage/foreign_claims.py` keeps new pods away from the others.
"""

import asyncio
from collections.abc import Iterable, Mapping
from typing import Any

from raftkeeper_operator.api import labels
from raftkeeper_operator.api.names import claim_names, claim_seal
from raftkeeper_operator.api.status import PODS_MAX
from raftkeeper_operator.clients.kube import Kube
from raftkeeper_operator.clients.resources import VOLUME_CLAIMS
from raftkeeper_operator.manifests.cluster_context import ClusterContext
from raftkeeper_operator.observe.fields import Object, label, name_of, ordinal_of
from raftkeeper_operator.observe.observed_state import ObservedState
from raftkeeper_operator.observe.volume_claims import has_member_claim_name


async def read_claims(
    kube: Kube, cluster: ClusterContext, state: ObservedState, labeled: Mapping[str, Object]
) -> tuple[list[Object], list[Object]]:
    """Return the cluster's own claims, and the foreign ones that have its label or a name that its pods need.

    `labeled` has the claims with the cluster's label, by name. The volumes in `state` are not used.
    """
    expected_pods = _expected_pods(cluster, state)
    expected = _claims_of(cluster, expected_pods)
    own: list[Object] = []
    foreign: list[Object] = []
    for name, claim in labeled.items():
        is_new = not label(claim, labels.CLAIM) and name in expected
        if is_sealed(claim) or is_new:
            own.append(claim)
        elif has_member_claim_name(claim):  # no pod would mount any other claim
            foreign.append(claim)
    # A claim is named after its template and its pod, as in `data-zoo-0`.
    pods_with_claims = {name_of(claim).partition("-")[2] for claim in own}
    possible_pods = _with_lower({*expected_pods, *cluster.wanted_pods, *pods_with_claims})
    unlisted = _claims_of(cluster, possible_pods) - labeled.keys()
    foreign += await _read_unlabeled(kube, cluster, unlisted)
    return own, foreign


def is_sealed(claim: Mapping[str, Any]) -> bool:
    """Return whether the operator labeled this claim under its present name."""
    return label(claim, labels.CLAIM) == claim_seal(name_of(claim))


def _claims_of(cluster: ClusterContext, pods: Iterable[str]) -> set[str]:
    has_log = cluster.spec.storage.log is not None
    return {name for pod in pods for name in claim_names(pod, has_log=has_log)}


async def _read_unlabeled(kube: Kube, cluster: ClusterContext, names: set[str]) -> list[Object]:
    """Return the claims with these names that exist and lack the cluster's label.

    They are fetched by name, because a namespace can have any number of claims.
    """
    fetched = await asyncio.gather(
        *(kube.get(VOLUME_CLAIMS, cluster.namespace, name) for name in sorted(names))
    )
    # A claim with the cluster's label was created after the listing. The next observation judges it.
    return [claim for claim in fetched if claim and label(claim, labels.CLUSTER) != cluster.name]


def _expected_pods(cluster: ClusterContext, state: ObservedState) -> set[str]:
    """Return the pods that exist, that a StatefulSet will create, or that hold a member. No claim is consulted."""
    pods = {pod.name for pod in state.pods}
    for stateful_set in state.stateful_sets:
        ordinals = range(min(stateful_set.replicas, PODS_MAX))
        pods |= {f"{stateful_set.name}-{ordinal}" for ordinal in ordinals}
    if state.ensemble is not None:
        members = list(state.ensemble.members)
    else:
        # Without a leader, any known membership counts, so that no member's claim is taken for a foreign one.
        logged = (member for pod in state.pods if pod.node for member in pod.node.config)
        members = [*state.previous.members, *logged]
    # A member at another site, or in the namespace that the volumes came from, can have the same pod name.
    pods |= {m.pod for m in members if m.address == cluster.names.peer_address(m.pod)}
    if state.ensemble is None and not state.previous.members:
        # The cluster is new or has lost its status, so only the spec says where its members are. Otherwise the spec
        # does not count: a claim that exists before a scale-up was not created for it.
        pods |= set(cluster.wanted_pods)
    return pods


def _with_lower(pods: Iterable[str]) -> set[str]:
    """Return the pods and those with lower ordinals, because a StatefulSet cannot skip an ordinal."""
    return {
        f"{pod.rpartition('-')[0]}-{ordinal}"
        for pod in pods
        for ordinal in range(min(ordinal_of(pod) + 1, PODS_MAX))
    }
