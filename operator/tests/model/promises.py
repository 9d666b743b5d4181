"""What the operator must never do. Each action is checked just before it is carried out."""

from typing import TYPE_CHECKING

from tests.model.ensemble import Broken, Rejected
from tests.model.kubernetes import ModelClaim, ModelPod, why_damaged

from raftkeeper_operator.decide.facts import Facts, Slot, quorum
from raftkeeper_operator.observe.desired_state import WhenScaled
from raftkeeper_operator.observe.ensemble import Member

if TYPE_CHECKING:
    from tests.model.world import World


def check_removal(world: "World", member: Member) -> None:
    """A voter that is up is removed only if all others are up too. A voter in a wanted slot is removed only if
    its disk is lost or damaged.
    """
    voters = {voter.id for voter in world.ensemble.members if voter.votes}
    down = voters - world.ensemble.up - {member.id}
    if member.id in world.ensemble.up and down:
        raise Broken(f"member {member.id} is removed beside {sorted(down)}, which are down")
    if Slot.of(member.pod) in Facts(world.observe()).wanted_slots and is_well(world, member):
        raise Broken(f"member {member.id} of {member.pod} is removed, and its disk is well")


def check_commitment(world: "World", pod: ModelPod) -> None:
    """A pod is not taken down while its vote may be needed to commit its own removal."""
    ensemble, member = world.ensemble, world.member_of(pod)
    before = {one.id for one in ensemble.before[0] if one.votes} if ensemble.before else set()
    if ensemble.view() is not None and member in before - {one.id for one in ensemble.members}:
        raise Broken(f"{pod.name} was taken down before its removal was committed")


def is_well(world: "World", member: Member) -> bool:
    """Whether the member's disk is complete, wherever it can be mounted."""
    claims = world.kube.claims
    data, log = claims.get(f"data-{member.pod}"), claims.get(f"log-{member.pod}")
    if data is None or data.disk.incarnation != member.incarnation:
        return False
    mine = [data] if log is None else [data, log]
    if world.kube.log_volumes and log is None:
        return False
    gone = any(claim.lost or claim.terminating for claim in mine)
    return not gone and not why_damaged(data, log)


def check_deletion(world: "World", claim: ModelClaim, *, late: bool) -> None:
    """No volume of a member is deleted, and none of a removed member that must be retained."""
    ensemble = world.ensemble
    named = {member.id for member in ensemble.members}
    named |= {member.id for member in ensemble.before[0]} if ensemble.before else set()
    disk = claim.disk
    if claim.is_log:
        disks = [other.disk for other in world.kube.claims.values() if not other.is_log]
        whose = [disk for disk in disks if disk.incarnation == claim.written_by]
        disk = whose[0] if whose else disk
    if disk.member_id in named and disk.cluster_id == ensemble.cluster_id:
        if late:
            raise Rejected("a member lives on it")
        raise Broken(f"volume {claim.name} of member {disk.member_id} is deleted")
    # If the slot has a voter whose disk was lost, the volume may be deleted without asking a person.
    slot = claim.name.partition("-")[2]
    is_free = not any(member.pod == slot for member in ensemble.members)
    is_retained = is_free and world.desired.when_scaled is WhenScaled.RETAIN and not late
    if is_retained and disk.member_id and not claim.lost and not is_damaged(world, claim):
        raise Broken(f"volume {claim.name} is deleted, and is to be retained")


def check_empty_deletion(world: "World", claim: ModelClaim, *, fresh: bool) -> None:
    """Only empty volumes are deleted. The node is asked once more, so that an operator that comes late is
    refused.
    """
    if not claim.bound:
        return
    bootstrap = world.kube.bootstrap or {"open": "true", "cluster_id": ""}
    if claim.disk.member_id:
        problem = f"volume {claim.name} is discarded, and holds member {claim.disk.member_id}"
        raise (Broken if fresh else Rejected)(problem)
    pod = world.kube.pods.get(claim.name.partition("-")[2])
    is_open = bootstrap["open"] == "true" or bootstrap["cluster_id"]
    if is_open or pod is None or not pod.running:
        raise Rejected("its node does not say that it is empty, and stays so")


def is_damaged(world: "World", claim: ModelClaim) -> bool:
    """Whether the volumes of this slot do not belong together."""
    slot = claim.name.partition("-")[2]
    data, log = world.kube.claims.get(f"data-{slot}"), world.kube.claims.get(f"log-{slot}")
    return data is None or bool(why_damaged(data, log)) or (log is None) is world.kube.log_volumes


def check_drains(world: "World") -> None:
    """While all members are up, a drain that the budget allows must never take away the majority."""
    if world.kube.budget is None or not world.desired.pod_disruption_budget or not world.allowed():
        return
    ensemble = world.ensemble
    pods = [pod for pod in world.kube.pods.values() if pod.counted and pod.ready_since_ms]
    going = {world.member_of(pod) for pod in pods}
    for members in (ensemble.members, ensemble.before[0] if ensemble.before else ()):
        voters = {one.id for one in members if one.votes}
        if len(voters) < 2 or not voters <= ensemble.up or not going & voters:
            continue
        if len(voters) - 1 < quorum(len(voters)):
            raise Broken(f"a drain may take one of {len(voters)} voters")
