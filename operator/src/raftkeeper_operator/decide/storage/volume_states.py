"""Whether a volume is in use, free, misplaced or lost for good. `volumes.py` decides what happens to it."""

from raftkeeper_operator.decide.facts import Facts, Slot
from raftkeeper_operator.observe.ensemble import Ensemble
from raftkeeper_operator.observe.observed_state import Volume


def is_awaited(facts: Facts, volume: Volume) -> bool:
    """Return whether a pod mounts the volume, or its StatefulSet is going to create one that does."""
    stateful_set = facts.state.stateful_set(volume.stateful_set)
    is_counted = stateful_set is not None and stateful_set.replicas > volume.ordinal
    return is_counted or facts.pod_at(Slot(volume.stateful_set, volume.ordinal)) is not None


def volume_is_free(volume: Volume, ensemble: Ensemble) -> bool:
    """Return whether no current member uses this volume, checking both its member label and its pod ordinal.

    That does not mean that the volume may be deleted. See `volumes.py`.
    """
    if ensemble.at(Slot(volume.stateful_set, volume.ordinal).pod):
        return False
    if volume.is_of_other_ensemble(ensemble.cluster_id):
        return True  # its member ID means nothing in this membership
    return ensemble.member(volume.member_id) is None


def is_misplaced(facts: Facts, volume: Volume) -> bool:
    """Return whether this is an observer's volume in a zone where observers may not run."""
    allowed = facts.desired.observer_zones
    is_restricted = bool(allowed) and volume.stateful_set == facts.observer_set
    return is_restricted and volume.zone not in {"", *allowed}


def is_abandoned(facts: Facts, volume: Volume) -> bool:
    """Return whether the volume or its Kubernetes node has been lost for at least `replaceAfter`.

    The result is False while the whole zone is down, because the volume is expected to return
    with the zone.
    """
    replace_after_ms = facts.desired.replace_after_ms
    if not volume.lost or replace_after_ms is None or is_zone_down(facts, volume):
        return False
    return facts.state.now_ms - volume.lost_since_ms >= replace_after_ms


def is_zone_down(facts: Facts, volume: Volume) -> bool:
    """Return whether the volume belongs to a zone that has no ready, schedulable node."""
    stateful_set = facts.state.stateful_set(volume.stateful_set)
    zone = (stateful_set.zone if stateful_set else "") or volume.zone
    return bool(zone) and zone not in facts.state.live_zones


def wanted_bytes(facts: Facts, volume: Volume) -> int:
    """Return the desired size of a volume."""
    return facts.desired.log_bytes if volume.is_log else facts.desired.storage_bytes
