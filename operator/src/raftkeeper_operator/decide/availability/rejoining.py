"""Decides whether a member could rejoin after a restart, given the Secrets and files that its next pod would get."""

from raftkeeper_operator.decide.facts import Facts
from raftkeeper_operator.observe.ensemble import DisruptionVerdict, Member


def why_secrets_unusable(facts: Facts) -> str:
    """Return why a new pod could not start or rejoin with the Secrets as they are now, or ''.

    The members cannot tell in time. A new pod gets a changed Secret at once, and a running one a minute later.
    """
    state = facts.state
    issued = (
        f"the certificate in Secret {certificate.name} is missing or has expired"
        for certificate in state.certificates
        if state.now_ms >= certificate.not_after_ms
    )
    return next(iter((*state.unusable_certificates, *state.unusable_credentials, *issued)), "")


def gets_new_files(facts: Facts, member: Member) -> bool:
    """Return whether the member's next pod will do without a Secret that its current pod mounts.

    The member's own files then say nothing about its restart, which may be the repair.
    """
    pod = facts.state.pod(member.pod)
    stateful_set = facts.state.stateful_set(pod.stateful_set) if pod else None
    return bool(pod and stateful_set and pod.secret_mounts - stateful_set.secret_mounts)


def why_cannot_rejoin(facts: Facts, member: Member) -> str:
    """Return why a member of this cluster could not rejoin if its pod were recreated now, or ''."""
    if not facts.is_ours(member):
        return ""
    if why := why_secrets_unusable(facts):
        return why
    report = facts.lost_files.get(member.pod)
    if report is not None and report.member_id == member.id:
        # The leader hears of this only while the member is in contact with it.
        return f"member {member.id} {report.problem}"
    if not member.restart_blocker:
        return ""
    # Another Secret does not bring back a deleted log, and only the node itself can rule that cause out.
    pod = facts.pod_of(member)
    has_intact_files = pod is not None and pod.node is not None and pod.node.lost_files == ""
    if not (has_intact_files and gets_new_files(facts, member)):
        return f"member {member.id} {member.restart_blocker}"
    return ""


def stop_verdict(facts: Facts, member: Member) -> DisruptionVerdict:
    """Return the leader's verdict on recreating the member's pod."""
    return member.stop_with_new_files if gets_new_files(facts, member) else member.stop
