"""The members and the backup with which the spec would bootstrap the ensemble."""

from raftkeeper_operator.decide.facts import Facts
from raftkeeper_operator.observe.observed_state import is_same_source


def initial_members(facts: Facts) -> tuple[tuple[int, str], ...]:
    """Return the member IDs and peer addresses for a bootstrap under the current spec."""
    return tuple(
        (position, facts.address(slot))
        for position, slot in enumerate(facts.wanted_bootstrap_slots, 1)
    )


def initial_members_changed(facts: Facts) -> bool:
    """Return whether the bootstrap ConfigMap lists different pods or addresses than the current spec requires."""
    bootstrap = facts.state.bootstrap
    if bootstrap is None or not bootstrap.open:
        return False
    listed = {entry.partition("=")[2] for entry in bootstrap.members.split(",")}
    return listed != {address for _, address in initial_members(facts)}


def backup_changed(facts: Facts) -> bool:
    """Return whether the bootstrap ConfigMap allows the restore of another backup than the spec names now."""
    bootstrap = facts.state.bootstrap
    wanted = facts.desired.source if facts.desired.restore else ""
    return bootstrap is not None and bootstrap.open and not is_same_source(bootstrap.source, wanted)
