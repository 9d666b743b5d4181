"""The policy of access: which list the members should enforce, and how far they do.

Invariants, which the model checks:

1.  No change of the spec opens a closed tree, unless it says so with `/ world:anyone`. The pod template keeps the list
    until its end is recorded in the list Secret, and only `_stays_closed` allows that record. No rollback drops a
    list that is recorded as in force, which precedes its report and the applications' Secrets.
2.  A removed certificate never gets its identity again. It is forgotten with its last line, and its successor has the
    same subject. A certificate is therefore issued only if every member that can start tells the two apart.
"""

from collections.abc import Iterable
from dataclasses import dataclass

from raftkeeper_operator.api.applications import is_anonymous
from raftkeeper_operator.api.plan_reasons import Activity
from raftkeeper_operator.decide.availability.version_skew import postponed_applications
from raftkeeper_operator.decide.facts import Facts
from raftkeeper_operator.decide.plan import ApplyObject, Plan, WriteApplicationList, act
from raftkeeper_operator.observe.observed_applications import (
    ApplicationList,
    Line,
    ObservedApplications,
)


@dataclass(frozen=True, slots=True)
class Enforcement:
    """Which members have a given file."""

    enforcing: tuple[str, ...] = ()
    lagging: tuple[str, ...] = ()
    """The pods that may serve without it, now or when their containers next start."""

    @property
    def is_complete(self) -> bool:
        return bool(self.enforcing) and not self.lagging


def is_confining(facts: Facts) -> bool:
    """Return whether the members should enforce a list."""
    observed = facts.state.applications
    return observed is not None and (bool(observed.requested) or _stays_closed(facts, observed))


def _stays_closed(facts: Facts, observed: ObservedApplications) -> bool:
    """Return whether the members must enforce an empty list, because dropping it would admit anyone."""
    is_open = observed.stored is not None and observed.stored.content.opens_whole_tree
    return _has_protected_data(facts, observed) and not is_open and not observed.requires_login


def _has_protected_data(facts: Facts, observed: ObservedApplications) -> bool:
    """Return whether the list has come into force. If not, removing it only reverts a change."""
    state = facts.state
    if observed.rollback_has_list:
        return True
    if state.pods:
        return all(pod.name in observed.pods_with_list for pod in state.pods)
    if state.stateful_sets:
        return all(one.name in observed.stateful_sets_with_list for one in state.stateful_sets)
    # Only the Secret is left, perhaps by a previous cluster. It matters if data comes with it.
    claims = (*state.volumes, *(claim for claim in state.foreign_claims if claim.member_id))
    has_data = bool(facts.desired.source) or any(not claim.terminating for claim in claims)
    return observed.stored is not None and observed.rollback_has_list is None and has_data


def would_rollback_open_tree(facts: Facts) -> bool:
    """Return whether a list is in force that the last good revision lacks (invariant 1)."""
    observed = facts.state.applications
    if observed is None or observed.stored is None:
        return False
    return observed.stored.content.is_in_force and observed.rollback_has_list is False


def wanted_list(facts: Facts, observed: ObservedApplications) -> ApplicationList | None:
    """Return the content that the list Secret should have, or None if it should not exist."""
    stored = observed.stored.content if observed.stored is not None else ApplicationList()
    confines = is_confining(facts)
    if confines:
        postponed = postponed_applications(facts)
        lines = tuple(line for line in observed.requested if line.holder not in postponed)
    elif observed.is_mounted:
        # The members enforce the file until they have restarted. Keep serving the logins that will remain valid.
        lines = tuple(line for line in stored.lines if not line.holder)
    else:
        return None
    authorities = observed.user_authorities
    if authorities is None:
        authorities = stored.user_authorities
    # With `Need`, a trusted certificate is a login by itself, and the CA has also signed the removed ones.
    issues = any(line.holder for line in observed.requested)
    is_loaded = lines == stored.lines and enforcement(facts, observed).is_complete
    closes_tree = confines and not ApplicationList(lines).opens_whole_tree
    return ApplicationList(
        lines,
        trusts_own_authority=issues or not observed.needs_certificate or not authorities,
        user_authorities=tuple(dict.fromkeys(authorities)),
        may_be_open=admits_anonymous(lines) or (stored.may_be_open and not is_loaded),
        is_in_force=closes_tree and (stored.is_in_force or is_loaded),
        has_ended=not confines,
    )


def plan_for_list(facts: Facts) -> Plan | None:
    """Return the plan that writes or deletes the list Secret, or None if that is as it should be."""
    if (observed := facts.state.applications) is None:
        return None
    name, stored, wanted = observed.list_secret, observed.stored, wanted_list(facts, observed)
    if wanted is None:
        deletion = ApplyObject("Secret", name, unwanted=True)
        message = f"Secret {name} is no longer needed"
        return act(deletion, Activity.APPLYING_RESOURCES, message, name) if stored else None
    if stored is not None and stored.is_intact and stored.content == wanted:
        return None
    return act(
        WriteApplicationList(wanted, stored.resource_version if stored else ""),
        Activity.APPLYING_RESOURCES,
        f"Secret {name} {'differs from the spec' if stored else 'is missing'}",
        name,
    )


def why_pods_wait_for_list(facts: Facts) -> str:
    """Return why the spec's pod template may not be used before the list Secret is written, or ''."""
    if (observed := facts.state.applications) is None:
        return ""
    if observed.is_in_desired_template != is_confining(facts):
        return f"Secret {observed.list_secret} is not up to date yet"
    is_missing = observed.stored is None and observed.is_in_desired_template
    return f"Secret {observed.list_secret} does not exist yet" if is_missing else ""


def enforcement(facts: Facts, observed: ObservedApplications) -> Enforcement:
    """Return which members enforce the stored list."""
    stored = observed.stored
    enforcing: list[str] = []
    lagging: list[str] = []
    for pod in facts.state.pods:
        node = pod.node
        if pod.name not in observed.pods_with_all_files:
            lagging.append(pod.name)
        elif stored and node and node.applications_sha256 == stored.sha256:
            understands = node.pins_certificates or not stored.has_pins
            (enforcing if understands else lagging).append(pod.name)
        elif pod.ready or (node is not None and not node.reason):
            lagging.append(pod.name)
    return Enforcement(tuple(enforcing), tuple(lagging))


def admits_anonymous(lines: Iterable[Line]) -> bool:
    """Return whether a line admits clients that have no credential."""
    return any(is_anonymous(line.identity) for line in lines)
