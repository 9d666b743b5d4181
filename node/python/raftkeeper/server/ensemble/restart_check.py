"""Tells the leader which members could not rejoin if they were restarted (docs/design/membership.md#the-stop-verdict).

A running member hides a mistake in its files. It keeps the last valid ones in memory, and a link is authenticated
only once. The member therefore looks healthy until it is stopped. Each member reports two things to prevent that:

1.  A fault that it finds in its own files, such as a key that does not match its certificate.
2.  The voters with which no handshake has succeeded since it reloaded its peer credentials. Files that are valid by
    themselves can still have a CA or a secret that a peer lacks. A restart of either member would end their link.

Neither is a fault in the sense of `protocol.disruption`, because the member votes and serves as before.
"""

from collections.abc import Callable

from raftkeeper.raft import MemberId, RaftCore
from raftkeeper.server.ensemble.voter_links import decode_members
from raftkeeper.server.interfaces import Eligibility, PeerLinks


class RestartCheck:
    """Collects this member's own findings and, on the leader, those of the followers."""

    def __init__(self, core: RaftCore, links: PeerLinks) -> None:
        self.why_files_unusable: Callable[[], str] = lambda: ""
        """Returns the fault in this member's files, as a phrase that follows its name, or ''."""
        self.reported: dict[MemberId, Eligibility] = {}
        """On the leader, the latest report of each follower."""
        self.unproven_since_us: dict[MemberId, int] = {}
        """When each of `unproven_voters` became one, as of the last call of `track_unproven`."""
        self._core = core
        self._links = links

    def unproven_voters(self) -> frozenset[MemberId]:
        """Return the linked voters with which this member's current credentials are not known to work."""
        return frozenset(filter(self._core.membership.may_vote, self._links.unproven()))

    def track_unproven(self, now_us: int) -> frozenset[MemberId]:
        """Update `unproven_since_us`, and return `unproven_voters`."""
        voters = self.unproven_voters()
        self.unproven_since_us = {one: self.unproven_since_us.get(one, now_us) for one in voters}
        return voters

    def blockers(self) -> dict[MemberId, str]:
        """Return why members could not rejoin after a restart, as phrases that follow their names."""
        own_id = self._core.config.member_id
        faults = {own_id: self.why_files_unusable()}
        unproven = {own_id: self.unproven_voters()}
        for member, report in self.reported.items():
            # The report of a member that has lost its link is no longer updated.
            if self._links.is_up(member):
                faults[member] = report.unusable_files
                unproven[member] = decode_members(report.unproven)
        found = {member: fault for member, fault in faults.items() if fault}
        for member, voters in sorted(unproven.items()):
            for voter in sorted(voters):
                phrase = (
                    f"has new peer credentials, and no handshake with member {voter} has succeeded"
                )
                found.setdefault(member, phrase)
                # A learner's mistake must not keep a voter from being stopped.
                if self._core.membership.may_vote(member):
                    phrase = (
                        f"has had no handshake with the new peer credentials of member {member}"
                    )
                    found.setdefault(voter, phrase)
        return found
