"""The core's features, and a search for each pair of them.

A rule that matters only where two features meet is invisible to the searches of either one. The searches here are
small, because an opening leads to the point where the features meet.
"""

from dataclasses import replace

from harness.explorer.bounds import Bounds, Goal

FEATURES = {
    "election": Goal.NEW_LEADER_COMMITS,
    "snapshot": Goal.SNAPSHOT,
    "joint": Goal.JOINT,
    "read": Goal.READ,
    "lease": Goal.LEASE,
    "transfer": Goal.TRANSFER,
    "offer": Goal.FOLLOWER_COMMITS_FIRST,
    "receipt": Goal.RECEIPT,
    "crash": Goal.RESTART,
}
"""The situation that shows that a search has exercised each feature."""

FETCHING = Bounds(
    opening=("cut 3", "propose 1 x", "settle", "snapshot 1", "heal", "tick 1 2", "settle"),
    waiting=(3,),
)
"""Member 3 has missed an entry, and is fetching the leader's snapshot."""
OVERWRITTEN = Bounds(opening=("cut 1", "propose 1 x", "force 2", "settle", "snapshot 2", "heal"))
"""Member 1 does not know that it is deposed. Its successor's snapshot ends where member 1 has another entry."""
DEPOSED = Bounds(
    learners=1,
    opening=("cut 1 2", "cut 1 3", "cut 4 2", "change 1 replace 3 4", "force 2", "settle", "heal"),
)
"""Members 1 and 4, a majority of the new voters, are in a joint membership. Unknown to them, member 2 leads."""
PROMOTING = Bounds(voters=1, learners=1, opening=("change 1 promote 2",), waiting=(2,))
"""The smallest joint membership has just been appended."""
JOINT_SNAPSHOT = Bounds(
    voters=2,
    learners=1,
    opening=(
        *("cut 3", "change 1 promote 3", "persist 1", "deliver", "persist 2", "deliver"),
        *("cut 2", "settle", "snapshot 1"),
        *("heal", "cut 2", "tick 1 2", "settle", "heal"),
    ),
)
"""Member 3 is fetching a snapshot whose joint membership promotes it. Only the leader has the final membership."""
TWO = Bounds(voters=2, waiting=(2,))
"""The smallest ensemble in which every commit and every confirmation needs the follower."""
TRANSFERRING = Bounds(opening=("transfer 1 2",))
"""The leader has told member 2 to campaign. Member 3 can elect it without the leader's knowledge."""

PAIRS = {
    "election-snapshot": replace(OVERWRITTEN, ticks=1),
    "election-joint": replace(DEPOSED, terms=2, candidates=(1, 4)),
    "snapshot-joint": replace(JOINT_SNAPSHOT, slow=(3,), terms=1, candidates=(3,)),
    "snapshot-read": replace(OVERWRITTEN, reads=1, ticks=1, readers=(1,)),
    "snapshot-lease": replace(OVERWRITTEN, leases=1, ticks=1),
    "snapshot-transfer": replace(FETCHING, transfers=1, terms=1),
    "snapshot-offer": replace(FETCHING, writes=1, slow=(3,)),
    "snapshot-receipt": replace(FETCHING, writes=1, slow=(3,), stalls=(3,), waiting=()),
    "snapshot-crash": replace(OVERWRITTEN, ticks=1, crashes=1, slow=(1,)),
    "joint-read": replace(DEPOSED, reads=1, readers=(1, 2, 4), terms=1, candidates=(4,)),
    "joint-lease": replace(DEPOSED, leases=1, terms=1, candidates=(4,)),
    "joint-transfer": replace(PROMOTING, transfers=1, terms=1),
    "joint-receipt": replace(PROMOTING, slow=(2,), stalls=(2,)),
    "read-transfer": replace(TRANSFERRING, reads=1, readers=(1,)),
    "read-receipt": replace(TWO, writes=1, reads=1, slow=(2,), stalls=(2,)),
    "lease-transfer": replace(TRANSFERRING, leases=1),
    "lease-offer": replace(TWO, writes=1, leases=1, slow=(1, 2)),
    "lease-receipt": replace(TWO, writes=1, leases=1, slow=(2,), stalls=(2,)),
    "lease-crash": replace(TWO, leases=1, crashes=1, terms=1, candidates=(2,), slow=(2,)),
    "transfer-receipt": replace(
        TWO, opening=("propose 1 x",), transfers=1, terms=1, slow=(2,), stalls=(2,)
    ),
    "transfer-crash": replace(TRANSFERRING, crashes=1, slow=(2,)),
}
"""The pairs that no larger search in catalog.py covers. A search must reach both features in its name."""
