"""The searches that CI and the release check run, and the injected bugs that they must find."""

from dataclasses import replace
from typing import NamedTuple

from harness.explorer.bounds import Bounds, Goal
from harness.explorer.pairs import FEATURES, PAIRS


class Plan(NamedTuple):
    """A search: its bounds, and the situations that it is about."""

    bounds: Bounds
    goals: tuple[Goal, ...]
    is_large: bool = False
    """Whether only the release check completes it."""


class Bug(NamedTuple):
    """The search that finds an injected bug, and the check that reports it.

    CI runs all of these, because even a large search finds its bug within a few thousand states.
    """

    search: str
    checker: str


ALL = (1, 2, 3)
FAILOVER = (Goal.FOLLOWER_COMMITS_FIRST, Goal.NEW_LEADER_COMMITS, Goal.TRUNCATION)
READS = (Goal.FOLLOWER_COMMITS_FIRST, Goal.READ, Goal.FOLLOWER_READ, Goal.READ_WAITS)
STALLED = (Goal.RECEIPT, Goal.APPLIED_AHEAD, Goal.NEW_LEADER_COMMITS, Goal.TRUNCATION)
STALLED_LEARNER = Bounds(
    voters=1,
    learners=1,
    opening=("propose 1 a", "propose 1 b", "deliver", "crash 1", "restart 1"),
    terms=1,
    candidates=(1,),
    slow=(2,),
    stalls=(2,),
)
"""The smallest ensemble in which a stalled member has entries that the next leader lacks."""
WRITE_DURING_REPLACEMENT = (
    "change 1 replace 3 4",
    "forward 1 4 a",
    "persist 1",
    "deliver to=4 kind=Append",
    "persist 4",
    "deliver from=4",
)
"""The joint membership and a write are on a majority of the new voters, but not of the old ones."""
ACKNOWLEDGED_THEN_LOST = ("propose 1 a", "deliver to=2", "persist 2", "crash 1", "restart 1")
"""A follower's acknowledgement is in flight, and the leader has lost that entry in a crash."""

SEARCHES = {
    # Pairs of features come first, because they are the quickest.
    **{
        name: Plan(bounds, tuple(FEATURES[feature] for feature in name.split("-")))
        for name, bounds in PAIRS.items()
    },
    # Commit offers and receipts under one leader
    "stalls": Plan(
        Bounds(writes=1, crashes=1, slow=ALL, stalls=ALL, cache=False),
        (
            Goal.FOLLOWER_COMMITS_FIRST,
            Goal.RECEIPT,
            Goal.APPLIED_AHEAD,
            Goal.DISK_READ,
            Goal.RESTART,
        ),
    ),
    "stalled-leader": Plan(
        Bounds(writes=2, slow=(1,), stalls=(1,), cache=False),
        (Goal.FOLLOWER_COMMITS_FIRST, Goal.APPLIED_AHEAD),
    ),
    # A learner counts toward no quorum.
    "learner": Plan(
        Bounds(learners=1, writes=1, slow=(1, 4), stalls=(4,), waiting=(2, 4)),
        (Goal.FOLLOWER_COMMITS_FIRST, Goal.RECEIPT, Goal.APPLIED_AHEAD),
    ),
    # With five voters, no follower is a partner.
    "five-voters": Plan(
        Bounds(voters=5, writes=1, slow=(1, 2), stalls=(2,), waiting=(2,)),
        (Goal.RECEIPT, Goal.APPLIED_AHEAD),
    ),
    "snapshot": Plan(
        Bounds(writes=1, ticks=2, snapshots=1, slow=(3,), waiting=()), (Goal.SNAPSHOT,)
    ),
    # Elections
    "rivals": Plan(
        Bounds(crashes=1, terms=1, candidates=(2, 3), slow=(2, 3)),
        (Goal.NEW_LEADER_COMMITS, Goal.RESTART),
    ),
    "pre-vote": Plan(Bounds(timeouts=3, terms=1), (Goal.PRE_VOTE_WON, Goal.NEW_LEADER_COMMITS)),
    "transfer": Plan(
        Bounds(writes=1, transfers=1, terms=1),
        (Goal.TRANSFER, Goal.FOLLOWER_COMMITS_FIRST, Goal.NEW_LEADER_COMMITS),
    ),
    "failover": Plan(Bounds(writes=1, terms=1, candidates=(2,), slow=(1, 2)), FAILOVER),
    # Writes arrive before a new leader's first commit.
    "two-voters": Plan(
        Bounds(voters=2, writes=2, terms=1, candidates=(2,), slow=(2,)),
        (Goal.FOLLOWER_COMMITS_FIRST, Goal.NEW_LEADER_COMMITS),
    ),
    # A disk loses an acknowledged entry.
    "lost-entry": Plan(
        Bounds(writes=1, losses=1, terms=1, candidates=(2,)), (*FAILOVER, Goal.LOSS_REPAIRED)
    ),
    # Replies from its earlier term reach a leader.
    "re-election": Plan(
        Bounds(opening=ACKNOWLEDGED_THEN_LOST, terms=1, candidates=(1,), forgets=False),
        (Goal.NEW_LEADER_COMMITS,),
    ),
    # A new leader gets receipts.
    "stall-probes": Plan(replace(STALLED_LEARNER, ticks=1), STALLED),
    # Buffered entries are overwritten.
    "stall-truncation": Plan(replace(STALLED_LEARNER, writes=1), STALLED),
    # Reads and leases
    "reads": Plan(Bounds(writes=1, reads=1, slow=(1, 2)), READS),
    "read-failover": Plan(
        Bounds(writes=1, reads=1, terms=1, candidates=(2,), readers=(2,), waiting=(3,)),
        (*READS, Goal.NEW_LEADER_COMMITS, Goal.READ_FAILS),
    ),
    # A late reply arrives for a read from before a restart.
    "read-restart": Plan(
        Bounds(voters=2, writes=1, reads=2, crashes=1, readers=(2,)), (*READS, Goal.RESTART)
    ),
    "deposed-leader": Plan(
        Bounds(reads=1, leases=1, terms=1, candidates=(2,), readers=(1,)),
        (Goal.READ, Goal.LEASE, Goal.NEW_LEADER_COMMITS, Goal.READ_FAILS),
    ),
    # Membership changes
    "replace": Plan(
        Bounds(learners=1, crashes=1, changes=("replace 3 4",)),
        (Goal.JOINT, Goal.CHANGE, Goal.RESTART),
    ),
    "promote": Plan(
        Bounds(voters=2, learners=1, writes=1, changes=("promote 3",), waiting=(3,)),
        (Goal.JOINT, Goal.CHANGE, Goal.FOLLOWER_COMMITS_FIRST),
    ),
    "remove-leader": Plan(
        Bounds(writes=1, changes=("remove 1",)),
        (Goal.CHANGE, Goal.FOLLOWER_COMMITS_FIRST, Goal.NEW_LEADER_COMMITS),
    ),
    # The release check
    "replace-write": Plan(
        Bounds(learners=1, opening=WRITE_DURING_REPLACEMENT), (Goal.CHANGE,), is_large=True
    ),
    "failover-crash": Plan(
        Bounds(writes=1, crashes=1, terms=1, candidates=(2,), slow=(1,)), FAILOVER, is_large=True
    ),
    "install-crash": Plan(
        Bounds(writes=1, ticks=2, crashes=1, snapshots=1, slow=(3,), waiting=()),
        (Goal.SNAPSHOT,),
        is_large=True,
    ),
}

BUGS = {
    # Receipts and buffered entries (docs/design/consensus.md#serving-through-a-disk-stall)
    "receipt_sent_as_acknowledgement": Bug("stalls", "NextElection"),
    "receipt_raises_the_match_index": Bug("stalls", "invariant"),
    "offer_commits_buffered_entries": Bug("stalls", "NextElection"),
    "leader_counts_buffered_entries": Bug("stalls", "NextElection"),
    "leader_offers_buffered_entries": Bug("stalls", "NextElection"),
    "buffered_entry_evicted": Bug("stalls", "invariant"),
    "buffered_entry_applied_uncommitted": Bug("stalled-leader", "invariant"),
    "buffer_survives_a_truncation": Bug("stall-truncation", "invariant"),
    "receipt_for_an_earlier_term": Bug("stall-probes", "LogMatching"),
    # Commit offers (docs/design/consensus.md#commit-offers)
    "offer_before_the_leaders_fsync": Bug("reads", "NextElection"),
    "offer_without_a_quorum": Bug("five-voters", "NextElection"),
    "offer_during_a_membership_change": Bug("replace-write", "NextElection"),
    "offer_kept_in_a_later_term": Bug("failover", "NextElection"),
    "offer_applied_to_another_log": Bug("stall-truncation", "NoLostWrites"),
    "offer_accepted_before_the_fsync": Bug("reads", "NextElection"),
    "offer_before_the_first_commit": Bug("two-voters", "LeaderCompleteness"),
    # Reads and leases
    "read_ignores_offers": Bug("reads", "LinearizableReads"),
    "read_granted_before_its_commit": Bug("reads", "LinearizableReads"),
    "read_before_the_first_commit": Bug("read-failover", "LinearizableReads"),
    "read_without_a_quorum": Bug("deposed-leader", "LeaseConfirmation"),
    "read_ids_reused_after_restart": Bug("read-restart", "LinearizableReads"),
    "read_ignores_outgoing_voters": Bug("joint-read", "LinearizableReads"),
    # Plain Raft
    "snapshot_keeps_a_conflicting_log": Bug("election-snapshot", "NoLostWrites"),
    "two_votes_in_a_term": Bug("rivals", "ElectionSafety"),
    "reply_of_an_earlier_term_counted": Bug("re-election", "NextElection"),
    "vote_for_a_shorter_log": Bug("failover", "LeaderCompleteness"),
    "vote_ignores_lost_tail": Bug("lost-entry", "NextElection"),
    "outgoing_voters_ignored": Bug("replace", "NextElection"),
    "truncate_on_every_append": Bug("stalled-leader", "NextElection"),
}
