"""Volumes of removed members: when they may be deleted, and when they must be.

The problem: Kubernetes ties a volume to the name of a pod, and Raft ties data to the id of a member. The two do
not always change together:

    member 3 of x-2 is removed        the volume data-x-2 stays, with the data of member 3
    later x-2 is needed again         Kubernetes gives the same volume to the new pod

The new pod cannot start as a new member on old data. So the volume has to be deleted before. But if a volume is
deleted whose member still votes, a copy of acknowledged writes is lost. Why the obvious rules fail:

-   The policy `whenScaled: Delete` of StatefulSets deletes a volume when its pod is gone. It does not know
    whether the member was removed.
-   "The spec does not ask for x-2 any more." The member is still one until its removal is committed.
-   "Its pod does not use it." The pod may be down, and come back.

Invariant: a volume is deleted only if the committed membership does not name the member whose data it holds.
The node says which member that is, or else a label of the volume, which is written when the node has answered
for the first time. While nobody knows it, the slot counts: the volume stays if the slot has a member. (Volumes
that are known to be empty, and the deletion of the whole cluster, are in other files.)

    in use ── removal of the member ──► free ──► retired ── time is over ──► deleted
              is committed                └── the slot is needed again ────► deleted at once

`whenScaled` changes this: Delete does not wait, and with Retain a person has to delete the volume. Without a
leader nothing is deleted. The action asks the leader once more (`act/pod_actions.py`), and names the volume by
its UID.
"""

from collections.abc import Iterator

from raftkeeper_operator.decide.facts import Facts, Slot
from raftkeeper_operator.decide.plan import (
    DeletePod,
    DeleteVolume,
    Plan,
    RetireVolume,
    act,
    wait,
)
from raftkeeper_operator.observe.desired_state import WhenScaled
from raftkeeper_operator.observe.ensemble import Ensemble
from raftkeeper_operator.observe.observed_state import Pod, Volume


def retire_volumes(facts: Facts) -> Plan | None:
    """Retires or deletes volumes that no pod, no member and no StatefulSet uses."""
    ensemble = facts.settled
    return facts.first_possible(_retirements(facts, ensemble)) if ensemble is not None else None


def _retirements(facts: Facts, ensemble: Ensemble) -> Iterator[Plan]:
    for volume in facts.state.volumes:
        slot = Slot(volume.stateful_set, volume.ordinal)
        stateful_set = facts.state.stateful_set(slot.stateful_set)
        in_use = facts.pod_at(slot) is not None or (
            stateful_set and stateful_set.replicas > slot.ordinal
        )
        if volume.terminating or in_use or not facts.volume_is_free(volume, ensemble):
            continue
        if plan := _by_policy(facts, volume):
            yield plan


def _by_policy(facts: Facts, volume: Volume) -> Plan | None:
    policy = facts.desired.when_scaled
    age_ms = facts.state.now_ms - volume.retired_ms
    over = volume.retired_ms and age_ms >= facts.desired.quarantine_ttl_ms
    if policy is WhenScaled.DELETE or (policy is WhenScaled.QUARANTINE and over):
        return act(
            DeleteVolume(volume.name, volume.uid),
            "DeletingVolume",
            f"volume {volume.name} has no member any more, and the policy is {policy}",
            volume.name,
        )
    if volume.retired_ms:
        return None
    return act(
        RetireVolume(volume.name, volume.uid),
        "RetiringVolume",
        f"volume {volume.name} has no member any more; the policy is {policy}",
        volume.name,
    )


def wipe_removed(facts: Facts) -> Plan | None:
    """Deletes the volumes of a removed member whose slot is wanted again, and then the pod.

    Kubernetes keeps the volumes until the pod is gone. Then the StatefulSet creates new ones.
    """
    ensemble = facts.settled
    if ensemble is None:
        return None
    blocked = None
    for slot in facts.wanted_slots:
        volumes = facts.volumes_at(slot)
        pod = facts.pod_at(slot)
        if not volumes or pod is None or not _is_of_removed_member(facts, ensemble, volumes, pod):
            continue
        if (retained := retained_at(facts, ensemble, slot)) is not None:
            blocked = blocked or explain_retained(slot, retained)
            continue
        for volume in volumes:
            if not volume.terminating:
                gone = "is lost, and no member uses it"
                former = "holds the data of a removed member"
                return act(
                    DeleteVolume(volume.name, volume.uid),
                    "ReplacingVolume",
                    f"volume {volume.name} {gone if facts.is_given_up(volume) else former}",
                    volume.name,
                )
        if not pod.terminating:
            return act(
                DeletePod(pod.name, pod.uid),
                "ReplacingVolume",
                f"{pod.name} uses a volume that is being deleted",
                pod.name,
            )
        return wait("ReplacingVolume", f"waiting until {pod.name} and its volumes are gone")
    return blocked


def retained_at(facts: Facts, ensemble: Ensemble, slot: Slot) -> Volume | None:
    """A volume of a removed member that blocks its slot, because `whenScaled: Retain` keeps it. A person has to
    delete it.

    This does not count for a voter that waits to be replaced because its disk was lost. A volume that was never
    used can be used as it is. One that is damaged or lost has nothing to be retained.
    """
    if facts.desired.when_scaled is not WhenScaled.RETAIN:
        return None
    volumes, pod = facts.volumes_at(slot), facts.pod_at(slot)
    if pod is not None and not _is_of_removed_member(facts, ensemble, volumes, pod):
        return None
    is_damaged = pod is not None and pod.node is not None and bool(pod.node.corruption)
    for volume in volumes:
        if volume.terminating or not facts.volume_is_free(volume, ensemble):
            continue
        given_up = pod is not None and (is_damaged or volume.lost) and not volume.retired_ms
        is_unused = pod is None and not volume.member_id
        if not given_up and not is_unused:
            return volume
    return None


def explain_retained(slot: Slot, volume: Volume) -> Plan:
    """Explains that a person has to decide about the volume."""
    return wait(
        "VolumeRetained",
        f"the new member {slot.pod} needs volume {volume.name}, which is retained with the data of a removed "
        "member (storage.retention.whenScaled): delete the claim if nobody needs its data any more, or set "
        "whenScaled to Quarantine",
        f"somebody has to delete {volume.name}",
        target=volume.name,
    )


def _is_of_removed_member(
    facts: Facts, ensemble: Ensemble, volumes: tuple[Volume, ...], pod: Pod
) -> bool:
    """Whether the disk belongs to a removed member. The node's own answer counts most.

    Before the node answers, the labels and the slot of the volumes count. A volume that was lost before any
    member used it may be deleted too. A disk without an identity belongs to nobody if its slot has no member.
    """
    node = pod.node
    if node is not None and node.state == "starting" and node.corruption:
        return not ensemble.at(pod.name)
    if node is not None and node.state != "starting":
        same = node.cluster_id == ensemble.cluster_id
        return same and node.state == "member" and ensemble.member(node.member_id) is None
    return any(
        (v.member_id or facts.is_given_up(v)) and facts.volume_is_free(v, ensemble) for v in volumes
    )
