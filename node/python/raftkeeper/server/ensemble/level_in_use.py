"""Raises the ensemble's feature level once every member supports a higher one.

The level is part of the membership, so it takes effect as soon as its log entry is appended. Entries in a new
format always come after that entry. A member that does not support the level therefore stops before it reads them.
If the level entry is truncated, they are truncated too.
"""

from raftkeeper.raft import ChangeRejected, Membership, RaftCore, RaiseLevel, Role
from raftkeeper.server.ensemble.feature_level import level_of_all
from raftkeeper.server.logs import get_logger
from raftkeeper.server.write_path.interfaces import PeerLinks
from raftkeeper.storage import Writer

log = get_logger(__name__)


class LevelInUse:
    """Logs the ensemble's feature level and, on the leader, raises it once all members support a higher one."""

    def __init__(self, *, core: RaftCore, writer: Writer, links: PeerLinks) -> None:
        self._core = core
        self._writer = writer
        self._links = links
        self._followed = 0

    def follow(self, membership: Membership) -> None:
        """Log the feature level of a new membership if that level has changed."""
        level = membership.level
        if level == self._followed:
            return
        self._followed = level
        log.info("ensemble.feature_level", in_use=level, supported=self._core.config.level_max)

    def tick(self) -> bool:
        """On the leader, propose a higher feature level if all members support it. Return whether one was proposed.

        Each member reports its level in the handshake, so a disconnected member blocks the change.
        """
        core = self._core
        in_use, supported = core.membership.level, core.config.level_max
        if core.role is not Role.LEADER or supported <= in_use or self._writer.full:
            return False
        level = level_of_all(supported, map(self._links.level_of, core.members))
        if level <= in_use:
            return False
        try:
            core.change(RaiseLevel(level), core.config_index)
        except ChangeRejected:
            # A membership change or leadership transfer is in progress, so retry on the next tick.
            return False
        return True
