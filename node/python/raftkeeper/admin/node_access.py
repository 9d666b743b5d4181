"""The interfaces through which the admin API accesses a node, and their implementation.

Tests implement the protocols with fakes. All methods run on the event loop, and every wait has a
deadline. While a node is loading its data or waiting to be added, most calls raise NOT_SERVING.
"""

from collections.abc import Callable, Sequence
from typing import Protocol

from raftkeeper._engine import Inspector
from raftkeeper.admin.errors import AdminApiError, Code
from raftkeeper.raft import Change, Grant, Index, MemberId
from raftkeeper.server.ensemble.bootstrap import DiscoveredNode
from raftkeeper.server.ensemble.operations import ShedRound
from raftkeeper.server.memory.alarm import read_needed_bytes
from raftkeeper.server.serving import assess_serving
from raftkeeper.server.view import NodeParts, NodeView


class Status(Protocol):
    """A member's local view of itself and the ensemble, available even without a quorum."""

    @property
    def member_id(self) -> MemberId: ...
    @property
    def role(self) -> str:
        """The member's role: leader, follower, learner, candidate, pre-candidate or waiting."""

    @property
    def leader_id(self) -> MemberId:
        """The leader's ID, or 0 if it is unknown."""

    @property
    def term(self) -> int: ...
    @property
    def commit_index(self) -> Index: ...
    @property
    def applied_index(self) -> Index: ...
    @property
    def last_index(self) -> Index: ...
    @property
    def config_index(self) -> Index: ...
    @property
    def level_in_use(self) -> int:
        """The ensemble's current feature level."""

    @property
    def is_joint(self) -> bool: ...
    @property
    def transferring(self) -> MemberId: ...
    @property
    def diverged(self) -> str: ...
    @property
    def grant(self) -> Grant | None: ...
    @property
    def is_leader_new(self) -> bool: ...


class MemberView(Protocol):
    """A member as seen by this node. Replication progress is known only on the leader."""

    @property
    def id(self) -> MemberId: ...
    @property
    def role(self) -> str:
        """The member's role in the membership: leader, voter, learner or leaving."""

    @property
    def address(self) -> str: ...
    @property
    def zone(self) -> str: ...
    @property
    def priority(self) -> int: ...
    @property
    def client_address(self) -> str: ...
    @property
    def incarnation(self) -> bytes: ...
    @property
    def match_index(self) -> Index | None: ...
    @property
    def state(self) -> str: ...
    @property
    def caught_up(self) -> bool | None: ...
    @property
    def active(self) -> bool | None: ...
    @property
    def last_contact_ms(self) -> int | None: ...
    @property
    def link_up(self) -> bool: ...
    @property
    def feature_level(self) -> int: ...
    @property
    def ineligible(self) -> str | None:
        """Why the member should not become the leader, or '' if it is eligible."""


class Views(Protocol):
    """Read-only access to the node's status and the membership."""

    def status(self) -> Status: ...
    def members(self) -> Sequence[MemberView]: ...
    def next_id(self) -> MemberId:
        """Return the ID that the next new member will get. IDs are never reused."""

    def needed_bytes(self) -> int:
        """Return the memory capacity that a new member needs."""

    def why_not_promote(self, member: MemberId) -> str:
        """Return why promoting a learner would raise the memory alarm, or '' if it would not."""


class Operations(Protocol):
    """Administrative operations. They raise TimeoutError if not complete within `timeout_s`."""

    async def change(self, change: Change, config_index: Index, *, timeout_s: float) -> Index:
        """Commit a membership change, leave any joint configuration, and return the log index.

        Raises:
            NotLeader: This member is not the leader. Nothing was changed.
            ChangeRejected: The change is invalid or `config_index` is stale. Nothing was changed.
        """

    async def transfer(self, to: MemberId, *, timeout_s: float) -> MemberId:
        """Transfer leadership to `to` (0 for the best candidate) and return the new leader's ID.

        Raises:
            NotLeader: This member is not the leader.
            TransferRejected: There is no eligible target.
        """

    async def barrier(self, *, timeout_s: float) -> None:
        """Wait until everything committed before this call is visible. May raise NotLeader."""

    async def wait(self, done: Callable[[], bool], timeout_s: float) -> None:
        """Wait until `done` returns True, checking whenever Raft makes progress."""

    async def drain(self, *, leadership: bool, timeout_s: float) -> int:
        """Disconnect clients and reject new ones. Return the number still connected.

        If `leadership` is set, the member also avoids leadership while it is draining.
        """

    def undrain(self) -> None:
        """Accept clients again."""

    def shed(self, count: int, imbalance: int, expected_round: int | None) -> int:
        """Disconnect up to `count` clients while still accepting new ones. Return the number disconnected.

        Load-balancing rounds are numbered from 1, and each effective call is one round. If `expected_round` is
        given and is not the next round number, do nothing and return 0.
        """

    def shed_rounds(self) -> Sequence[ShedRound]:
        """Return the recent load-balancing rounds (see `shed`), oldest first."""


class Discovery(Protocol):
    """Queries the identity of a node that may not be a member yet."""

    async def discover(self, address: str, timeout_s: float) -> DiscoveredNode | None:
        """Return the identity of the node at `address`, or None if it does not respond."""


class NodeAccess:
    """Gives the admin API access to a running node's status, membership, operations and peer discovery."""

    def __init__(self, view: NodeView) -> None:
        self.view = view

    def parts(self) -> NodeParts:
        """Return the node's components. Raise AdminApiError if they have not been created yet."""
        parts = self.view.parts
        if parts is None:
            raise AdminApiError(
                Code.NOT_SERVING,
                f"this node is not serving: {assess_serving(self.view).reason}",
                "wait until /v1/status shows it as a member",
            )
        return parts

    def status(self) -> Status:
        return self.parts().driver.status()

    def members(self) -> Sequence[MemberView]:
        return self.parts().driver.members()

    def next_id(self) -> MemberId:
        return self.parts().core.membership.next_id

    def needed_bytes(self) -> int:
        return read_needed_bytes(self.parts().engine)

    def why_not_promote(self, member: MemberId) -> str:
        return self.parts().driver.memory_alarm.why_not_promote(member)

    def inspector(self) -> Inspector:
        return Inspector(self.parts().engine)

    def operations(self) -> Operations:
        return self.parts().operations

    def discovery(self) -> Discovery | None:
        return self.parts().links
