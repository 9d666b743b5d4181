"""Loads the most recent data of a stopped RaftKeeper ensemble.

The selected member's whole log is applied, as after an election: an entry that it does not know to be committed may
have been acknowledged, and no client was told that an uncommitted one had failed.
"""

from collections.abc import Sequence

from raftkeeper._engine import Engine
from raftkeeper.backup.inspection import Inspection, Inspector, describe_membership
from raftkeeper.backup.repository import BackupError
from raftkeeper.raft.quorum import has_quorum


def load_member(newest: Inspection, members: Sequence[Inspection]) -> Engine:
    """Load the state of `newest`. Raise BackupError if it is corrupt, or `members` are not one ensemble."""
    clusters = {one.identity.cluster_id.hex(): one.path for one in members if one.identity}
    if len(clusters) > 1:
        listed = ", ".join(f"{path} has cluster ID {name}" for name, path in clusters.items())
        raise BackupError(f"the directories are not from the same ensemble: {listed}")
    if (engine := Inspector(newest.path).try_state(newest)) is None:
        raise BackupError("; ".join(newest.errors))
    return engine


def explain_missing_quorum(newest: Inspection, members: Sequence[Inspection]) -> str:
    """Return why `newest` may lack acknowledged writes, or '' if `members` would elect it (`raft/elections.py`)."""
    assert newest.membership is not None
    (_, membership), end = newest.membership, (newest.last_term, newest.last_index)
    intact = {
        one.identity.member_id
        for one in members
        if one.identity and one.recovered and one.recovered.lost_tail <= end
    }
    if has_quorum(membership, intact):
        return ""
    return (
        f"the ensemble has {describe_membership(membership)}, but the directories hold intact logs only "
        f"of members {sorted(intact)}, so acknowledged writes may be missing"
    )
