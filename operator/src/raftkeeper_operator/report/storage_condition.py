"""The StorageHealthy condition."""

from collections.abc import Iterator

from raftkeeper_operator.api.conditions import ConditionType, Reason
from raftkeeper_operator.decide.availability.leaderless import why_leader_unreachable
from raftkeeper_operator.decide.availability.lost_files import why_pods_must_stay
from raftkeeper_operator.decide.facts import Facts, Slot
from raftkeeper_operator.decide.storage.volume_states import wanted_bytes
from raftkeeper_operator.observe.ensemble import Member
from raftkeeper_operator.observe.observed_state import Volume
from raftkeeper_operator.report.verdict import Verdict, no, unknown, yes

R = Reason
KIND = ConditionType.STORAGE_HEALTHY


def storage_condition(facts: Facts) -> Verdict:
    """Compute the StorageHealthy condition, which is True only if all members report intact volumes with free space."""
    if why := why_pods_must_stay(facts):
        return no(KIND, R.FILES_MISSING, why)  # the pages of the other reasons may advise a restart
    if lost := lost_disks(facts):
        return no(KIND, R.VOLUME_LOST, "; ".join(lost))
    if pending := list(_pending(facts)):
        return no(KIND, R.VOLUME_PENDING, "; ".join(pending))
    nodes = [(pod, pod.node) for pod in facts.state.pods if pod.node is not None]
    if diverged := [f"{pod.name}: {node.diverged}" for pod, node in nodes if node.diverged]:
        return no(KIND, R.STATE_DIVERGED, "; ".join(diverged))
    if rejecting := [
        f"{pod.name}: {node.writes_rejected}" for pod, node in nodes if node.writes_rejected
    ]:
        return no(KIND, R.WRITES_REJECTED, "; ".join(rejecting))
    if why := _why_resize_failed(facts):
        return no(KIND, R.VOLUME_RESIZE_FAILED, why)
    # An expansion that does not finish must not hide the lack of space.
    if full := [f"{pod.name} {node.disk_warning}" for pod, node in nodes if node.disk_warning]:
        return no(KIND, R.VOLUME_NEARLY_FULL, "; ".join(full))
    for volume in _mounted(facts):
        if 0 < volume.capacity_bytes < max(wanted_bytes(facts, volume), volume.requested_bytes):
            return no(KIND, R.VOLUME_RESIZING, f"{volume.name} is being expanded")
    if why_leader_unreachable(facts) or not _voters(facts) or not facts.state.pods:
        return unknown(KIND, facts)
    if unreported := [slot.pod for slot in facts.occupied_slots if not facts.node_in(slot.pod)]:
        message = f"no information about the disks of {', '.join(sorted(set(unreported)))}"
        return KIND.value, "Unknown", R.MEMBER_DOWN.value, message
    return yes(KIND, R.VOLUMES_HEALTHY, "every member has its volumes, with free space")


def _voters(facts: Facts) -> tuple[Member, ...]:
    return tuple(filter(facts.is_ours, facts.last_voters))


def lost_disks(facts: Facts) -> list[str]:
    """Return a message for each voter whose volume is missing, empty or corrupt."""
    found = []
    for voter in _voters(facts):
        node = facts.node_in(voter.pod)
        volumes = facts.volumes_at(Slot.of(voter.pod))
        lost_volumes = [volume for volume in volumes if volume.lost]
        terminating = [volume for volume in volumes if volume.terminating]
        if node is not None and node.corruption:
            found.append(f"{voter.pod}: {node.corruption}")
        elif facts.has_other_disk(voter):
            found.append(f"{voter.pod}: the volume does not hold the data of member {voter.id}")
        elif lost_volumes:
            found.append(f"{voter.pod}: volume {lost_volumes[0].name} is lost")
        elif terminating:
            found.append(f"{voter.pod}: volume {terminating[0].name} is being deleted")
        elif facts.volume_at(Slot.of(voter.pod)) is None:
            found.append(f"{voter.pod}: volume is missing")
    return found


def _pending(facts: Facts) -> Iterator[str]:
    """Yield a message for each unbound member volume, and for any other volume that cannot be provisioned."""
    for slot in dict.fromkeys(facts.occupied_slots):
        volumes = facts.volumes_at(slot)
        waiting = [volume for volume in volumes if volume.unbound]
        if not volumes:
            yield f"{slot.pod} has no volume yet"
        elif waiting:
            yield f"{waiting[0].name}: {waiting[0].class_error or 'not bound yet'}"
    occupied_slots = {slot.pod for slot in facts.occupied_slots}
    for volume in facts.state.volumes:
        if (
            volume.class_error
            and Slot(volume.stateful_set, volume.ordinal).pod not in occupied_slots
        ):
            yield f"{volume.name}: {volume.class_error}"


def _why_resize_failed(facts: Facts) -> str:
    """Return why a volume cannot be expanded, or ''."""
    for volume in facts.state.volumes:
        if volume.resize_error:
            return f"{volume.name}: {volume.resize_error}"
    for volume in _mounted(facts):
        if volume.requested_bytes < wanted_bytes(facts, volume) and not volume.expandable:
            return f"{volume.name}: its storage class does not allow expansion"
    return ""


def _mounted(facts: Facts) -> Iterator[Volume]:
    for volume in facts.state.volumes:
        if facts.pod_at(Slot(volume.stateful_set, volume.ordinal)) and not volume.retired_ms:
            yield volume
