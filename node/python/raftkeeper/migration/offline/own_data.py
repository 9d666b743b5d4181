"""Loads the most recent data of a stopped RaftKeeper ensemble.

The selected member's whole log is applied, as after an election: an entry that it does not know to be committed may
have been acknowledged, and no client was told that an uncommitted one had failed.
"""

from collections.abc import Sequence
from pathlib import Path

from raftkeeper._engine import Engine
from raftkeeper.backup.inspection import Inspection, Inspector, describe_membership
from raftkeeper.migration.offline.content import ConversionError
from raftkeeper.migration.offline.detection import select_most_recent
from raftkeeper.migration.offline.source import Position
from raftkeeper.raft.quorum import has_quorum


def load_ensemble(directories: Sequence[Path]) -> tuple[Engine, Path, dict[str, str], str]:
    """Load the state of the most recent member.

    Returns:
        The state, its directory, every member's position, and why acknowledged writes may be missing, or ''.

    Raises:
        ConversionError: A directory is corrupt, has no data, or belongs to another ensemble.
        InspectionError: A directory is in use, or is not a data directory.
    """
    members: list[Inspection] = []

    def read(directory: Path) -> tuple[Position, tuple[Inspector, Inspection]]:
        inspector = Inspector(directory)
        members.append(found := inspector.run())
        if found.errors or found.diverged or found.membership is None:
            problem = "; ".join(found.errors) or found.diverged or "it contains no data"
            raise ConversionError(f"cannot export {directory}: {problem}")
        term, index = found.last_term, found.last_index
        return Position((term, index), f"term {term}, index {index}"), (inspector, found)

    selected, (inspector, newest), positions = select_most_recent(directories, read)
    clusters = {one.identity.cluster_id.hex(): one.path for one in members if one.identity}
    if len(clusters) > 1:
        listed = ", ".join(f"{path} has cluster ID {name}" for name, path in clusters.items())
        raise ConversionError(f"the directories are not from the same ensemble: {listed}")
    if (engine := inspector.try_state(newest)) is None:
        raise ConversionError("; ".join(newest.errors))
    return engine, selected, positions, _explain_missing_quorum(newest, members)


def _explain_missing_quorum(newest: Inspection, members: Sequence[Inspection]) -> str:
    """Return '' if the members would elect `newest`, by the rules of `raft/elections.py`."""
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
