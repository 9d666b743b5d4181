"""Labeling of pods and volume claims with their member ID and role, and of pods with the Services that route to them.

A claim is sealed as soon as it is observed (`observe/claim_ownership.py`), and labeled with its member as soon as its
pod responds. If the pod is later deleted, the label still identifies the member that owns the data.
"""

import asyncio

import structlog

from raftkeeper_operator.api import labels
from raftkeeper_operator.api.names import claim_seal
from raftkeeper_operator.clients.errors import Conflict, KubeError, NotFound
from raftkeeper_operator.clients.kube import Kube
from raftkeeper_operator.clients.resources import PODS, VOLUME_CLAIMS, Resource
from raftkeeper_operator.decide.facts import Facts, Slot
from raftkeeper_operator.observe.ensemble import Ensemble, Member
from raftkeeper_operator.observe.fields import Object, label, uid_of
from raftkeeper_operator.observe.observed_state import Pod, Volume
from raftkeeper_operator.observe.observer import Observation

log = structlog.get_logger(__name__)


async def label_members(kube: Kube, observation: Observation) -> None:
    """Update the labels of pods and volume claims. Failures are retried in the next reconcile."""
    facts, ensemble = Facts(observation.state), observation.state.ensemble
    changes = []
    for pod in observation.state.pods:
        node, body = pod.node, observation.objects.get(PODS, pod.name)
        wanted = _routing(facts, pod)
        if node is None or not node.member_id or node.state != "member" or pod.terminating:
            changes.append(_label(kube, PODS, body, wanted))
            continue
        member = ensemble.member(node.member_id) if ensemble is not None else None
        wanted[labels.MEMBER] = str(node.member_id)
        if ensemble is not None:
            wanted[labels.ROLE] = _role(facts, ensemble, member)
        changes.append(_label(kube, PODS, body, wanted))
    for volume in observation.state.volumes:
        if not volume.terminating:
            claim = observation.objects.get(VOLUME_CLAIMS, volume.name)
            changes.append(_label(kube, VOLUME_CLAIMS, claim, _claim_labels(facts, volume)))
    await asyncio.gather(*changes)


def _claim_labels(facts: Facts, volume: Volume) -> dict[str, str | None]:
    """Return the labels of one of the cluster's own claims. A label that is omitted keeps its value."""
    wanted: dict[str, str | None] = {labels.CLAIM: claim_seal(volume.name)}
    pod = facts.pod_at(Slot(volume.stateful_set, volume.ordinal))
    node = pod.node if pod is not None and not pod.terminating else None
    if node is None or not node.member_id or node.state != "member":
        return wanted
    if node.corruption:
        # The member may report corruption because one of its volumes was replaced with an empty one. Do not
        # label its volumes with the member, or the new one would appear to hold the member's data.
        return wanted
    wanted |= {labels.MEMBER: str(node.member_id), labels.ENSEMBLE: node.cluster_id}
    if facts.state.source or volume.cluster_id != node.cluster_id:
        wanted[labels.SOURCE] = facts.state.source or None
    return wanted


def _routing(facts: Facts, pod: Pod) -> dict[str, str | None]:
    """Return the labels by which Services select a pod. A label that is omitted keeps its value."""
    wanted: dict[str, str | None] = {}
    ensemble, pods = facts.state.ensemble, [slot.pod for slot in facts.all_wanted_slots]
    # Kubernetes takes almost a minute to notice a silent node. Only the leader can withdraw a pod, and it is in
    # contact with a majority, so the Services keep working if the operator stops at any point.
    if pod.node is not None or (ensemble and any(m.active for m in ensemble.at(pod.name))):
        wanted[labels.ROUTED] = "true"
    elif ensemble is not None and pod.ready:
        wanted[labels.ROUTED] = "false"
    # The pods take turns across zones, so three zones have one route each. A pod's route does not depend on the
    # health of the others: a client that reached it through a borrowed route would later try it twice.
    if pod.name in pods:
        shares = min(len(pods), len(labels.ROUTES))
        for number, key in enumerate(labels.ROUTES.values()):
            wanted[key] = "true" if number % shares == pods.index(pod.name) % shares else None
    return wanted


def _role(facts: Facts, ensemble: Ensemble, member: Member | None) -> str | None:
    if member is None:
        return None
    if member.id == ensemble.leader_id:
        return "leader"
    if facts.is_observer(member):
        return "observer"
    return "follower" if member.votes else member.role


async def _label(
    kube: Kube, resource: Resource, body: Object | None, wanted: dict[str, str | None]
) -> None:
    if body is None or all(label(body, key) == (value or "") for key, value in wanted.items()):
        return
    meta = body["metadata"]
    patch = {"metadata": {"uid": uid_of(body), "labels": wanted}}
    try:
        await kube.patch(resource, meta["namespace"], meta["name"], patch)
    except Conflict, NotFound:
        return
    except KubeError as error:
        log.warning("labels.write_failed", name=meta["name"], error=str(error))
