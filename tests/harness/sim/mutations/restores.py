"""Injected bugs that show only after disks were restored from copies of different moments."""

from harness.sim import core_node
from harness.sim.mutations.core import Replace, mutation
from raftkeeper.raft import Append
from raftkeeper.raft.errors import raise_violation
from raftkeeper.raft.follower import Follower
from raftkeeper.raft.replication import Replication
from raftkeeper.server.basics.feature_level import FEATURE_LEVEL
from raftkeeper.server.ensemble import peering


@mutation(
    "a follower acknowledges committed entries without comparing them, and its leader trusts that",
    level="node",
)
def committed_entries_not_compared(replace: Replace) -> None:
    on_append = Follower.on_append

    def skip_committed(self: Follower, append: Append) -> None:
        commit_index = self._state.commit_index
        if append.prev_index < commit_index:
            append = append._replace(
                prev_index=commit_index,
                prev_term=self._state.term_at(commit_index) or 0,
                entries=append.entries[commit_index - append.prev_index :],
            )
        on_append(self, append)

    def stop(*_: object) -> None:
        raise_violation("an entry that a follower acknowledged must be in the leader's log")

    replace(Follower, "on_append", skip_committed)
    replace(Replication, "_raise_ahead", stop)


@mutation("a restored majority uses the terms that it has forgotten again", level="node")
def terms_reused_after_a_restore(replace: Replace) -> None:
    replace(core_node, "restart_term_at", lambda _wall_ms: 0)


@mutation("restored members count through the session IDs that they have forgotten", level="node")
def session_ids_counted(replace: Replace) -> None:
    replace(peering, "DATED_SESSIONS", FEATURE_LEVEL + 1)
