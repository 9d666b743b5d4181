"""The record of which came first, a change of the pod template or an outage.

A change that came first may be the cause of the outage. A change that was made during the outage is the user's repair.
The pods cannot tell the two apart, because any of them may have been deleted since. `status.repairRevision` therefore
names the revision that was requested during the present outage.

Invariants:

1.  A revision is a repair only if the operator has reported the outage, and has seen no leader since. Hibernation is
    no outage: the members wake on the revision that they had, and the rollout follows.
2.  If the record is missing, the change came first. That costs the user one command, while a wrong guess in the other
    direction gives a faulty template to every voter.

Moved volumes are the exception to both. Only the spec's revision has their new addresses, and a forced recovery waits
for it.

See docs/design/operator.md#changes-and-outages.
"""

from raftkeeper_operator.decide.availability.address_change import moved_nodes
from raftkeeper_operator.decide.availability.leaderless import is_lasting_outage, is_outage
from raftkeeper_operator.decide.facts import Facts


def repair_revision(facts: Facts) -> str:
    """Return the spec's revision if it was requested during the present outage, or ''. The status records this."""
    if not is_outage(facts):
        return ""  # any later outage comes after this revision
    previous, revision = facts.state.previous, facts.desired.revision
    if is_lasting_outage(facts) and moved_nodes(facts):
        # A mere election does not count, because the new addresses may be a mistake.
        return revision
    is_recorded = previous.repair_revision == revision
    # If the last status had a leader, the operator has seen neither event, and cannot know their order.
    is_new_in_outage = previous.outage_revision not in {"", revision}
    return revision if is_recorded or is_new_in_outage else ""


def precedes_outage(facts: Facts, revision: str) -> bool:
    """Return whether a revision may have caused the present outage, because it is unproven and is not the repair."""
    return revision not in {facts.state.revisions.good, repair_revision(facts)}
