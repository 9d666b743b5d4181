"""Validates and executes membership changes, independently of HTTP.

Changes are safe to retry. Each one is a compare-and-swap on the config index. If the membership already reflects
the change, the leader reports success, even if an earlier leader made the change.
"""

from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Any

from raftkeeper.admin.api_messages import bad_request
from raftkeeper.admin.disruptions import describe_grant, judge_disruption, standing_of
from raftkeeper.admin.errors import AdminApiError, Code, from_change_rejected, not_leader
from raftkeeper.admin.node_access import Views
from raftkeeper.protocol.addresses import host_of, is_address, is_wildcard
from raftkeeper.protocol.disruption import (
    explain_grant,
    tally_voters,
    why_grant_is_unproven,
    why_none_can_lead,
)
from raftkeeper.raft import (
    AddLearner,
    Change,
    ChangeRejected,
    ChangeRejection,
    Grant,
    MemberId,
    NotLeader,
    Promote,
    RaiseLevel,
    Remove,
    Replace,
    SetGrant,
    SetMembers,
    TransferRejected,
    Update,
)
from raftkeeper.server.basics.feature_level import why_not_raise, why_too_low
from raftkeeper.server.basics.member_bounds import PRIORITY_MAX, ZONE_CHARACTERS_MAX
from raftkeeper.server.driver.operations import Operations
from raftkeeper.server.ensemble.views import EnsembleStatus, MemberStatus
from raftkeeper.server.lifecycle.bootstrap import FOUNDS_ALONE, FOUNDS_ALONE_HINT, Discovery
from raftkeeper.server.memory.alarm import why_too_small
from raftkeeper.server.peers.handshake import Hello

DISCOVERY_TIMEOUT_S = 3.0
"""Timeout for querying a new node's identity. A node responds in milliseconds, but DNS can take a second."""

INCARNATION_BYTES = 16

Result = dict[str, Any]


@dataclass(frozen=True, slots=True)
class NewMember:
    """The description of a node to add as a learner.

    If `incarnation` is empty, the leader asks the node at `address` for it, and also for any missing zone or
    priority. Otherwise a missing zone defaults to '' and a missing priority to 1.
    """

    address: str
    incarnation: bytes = b""
    zone: str | None = None
    priority: int | None = None


class MembershipChanges:
    """Executes membership changes on the leader.

    A change raises AdminApiError if this member is not the leader, `config_index` is stale, the
    change is invalid or would endanger the quorum, or it is not committed within `timeout_s`.
    `force` skips the quorum check. Results are the JSON response bodies of the admin API.
    """

    def __init__(self, views: Views, operations: Operations, discovery: Discovery | None) -> None:
        self._views = views
        self._operations = operations
        self._discovery = discovery

    async def add_learner(
        self, new: NewMember, config_index: int, *, cluster_id: bytes, timeout_s: float
    ) -> Result:
        """Add a learner. The result contains its member ID."""
        self._require_leader()
        check_address(new.address)
        check_zone(new.zone or "")
        check_priority(1 if new.priority is None else new.priority)
        self.check_may_grow()
        node = None if new.incarnation else await self.identify_node(new.address, cluster_id)
        incarnation = node.incarnation if node else new.incarnation
        existing = next((m for m in self._views.members() if m.incarnation == incarnation), None)
        if existing is not None:
            return await self._already_done("add-learner", existing.id, timeout_s)
        discovered = node or await self._discover(new.address)
        self._check_level(discovered, new.address)
        self.check_capacity(discovered, new.address)
        advertised = (node.zone, node.priority) if node else ("", 1)
        zone = advertised[0] if new.zone is None else new.zone
        priority = advertised[1] if new.priority is None else new.priority
        client_address = discovered.client_address if discovered else ""
        config_index = await self._record_own_address(config_index, timeout_s)
        change = AddLearner(incarnation, new.address, zone, priority, client_address)
        try:
            await self._change(change, config_index, timeout_s)
        except ChangeRejected as error:
            if error.reason is ChangeRejection.EXISTS:
                return await self._already_done("add-learner", error.member, timeout_s)
            raise from_change_rejected(error, self._views.status().config_index) from error
        added = next((m for m in self._views.members() if m.incarnation == incarnation), None)
        self._check_committed(committed=added is not None)
        return self._done("add-learner", added.id if added is not None else 0)

    async def _record_own_address(self, config_index: int, timeout_s: float) -> int:
        """Record this member's peer address if it has none, and return the resulting config index.

        A node that was created standalone has none. No other member could dial it, and /zookeeper/config would stay
        empty.
        """
        me = self._views.status().member_id
        if self._address(me):
            return config_index
        address = self._views.peer_address()
        if is_wildcard(host_of(address)):
            raise bad_request(
                f"member {me} has the peer address {address}, which other members cannot dial",
                "set peer.address on that member, and restart it",
            )
        result = await self.update(me, config_index, {"address": address}, timeout_s=timeout_s)
        return int(result["config_index"])

    async def promote(
        self, member: MemberId, config_index: int, *, force: bool, timeout_s: float
    ) -> Result:
        """Promote a caught-up learner to voter."""
        self._require_leader()
        if self._role(member) in {"voter", "leader"}:
            return await self._already_done("promote", member, timeout_s)
        self._check_new_voters({member})
        self._check_quorum(self._voters() | {member}, force=force)
        await self._commit_change(Promote(member), config_index, timeout_s)
        self._check_committed(committed=member in self._voters())
        return self._done("promote", member)

    async def remove(
        self, member: MemberId, config_index: int, *, force: bool, timeout_s: float
    ) -> Result:
        """Remove a member permanently."""
        status = self._require_leader()
        role = self._role(member)
        if not role and 0 < member < self._views.next_id():
            return await self._already_done("remove", member, timeout_s)
        voters = self._voters() - {member}
        if voters and role in {"voter", "leader"}:
            self._check_quorum(voters, force=force)
        await self._commit_change(Remove(member), config_index, timeout_s)
        self._check_committed(committed=not self._role(member))
        note = "the leader removed itself; the remaining members will elect a new leader"
        return self._done("remove", member, note if member == status.member_id else "")

    async def replace(
        self,
        old: MemberId,
        new: MemberId,
        config_index: int,
        *,
        force: bool,
        timeout_s: float,
    ) -> Result:
        """Replace the voter `old` with the caught-up learner `new` in one joint change."""
        self._require_leader()
        if not self._role(old) and self._role(new) in {"voter", "leader"}:
            return await self._already_done("replace", new, timeout_s)
        self._check_new_voters({new})
        self._check_quorum(self._voters() - {old} | {new}, force=force)
        await self._commit_change(Replace(old, new), config_index, timeout_s)
        self._check_committed(committed=new in self._voters() and not self._role(old))
        return self._done("replace", new)

    async def set_members(
        self,
        voters: set[MemberId],
        learners: set[MemberId],
        config_index: int,
        *,
        timeout_s: float,
    ) -> None:
        """Set the voters and learners in one change, removing all other members."""
        self._require_leader()
        if voters != self._voters():
            self._check_new_voters(voters)
            self._check_quorum(voters, force=False)
        change = SetMembers(frozenset(voters), frozenset(learners))
        await self._commit_change(change, config_index, timeout_s)
        members = {member.id for member in self._views.members()}
        self._check_committed(committed=self._voters() == voters and members == voters | learners)

    async def update(
        self,
        member: MemberId,
        config_index: int,
        details: dict[str, Any],
        *,
        timeout_s: float,
    ) -> Result:
        """Change a member's addresses, zone or priority to the values in `details`."""
        self._require_leader()
        known = _details(self._known_member(member))
        wanted = {name: details.get(name, known[name]) for name in known}
        if wanted == known:
            return await self._already_done("update", member, timeout_s)
        for name, check in CHECKS.items():
            if wanted[name] != known[name]:
                check(wanted[name])
        if wanted["address"] != known["address"]:
            self._check_address_is_free(wanted["address"])
        change = Update(member, **{**wanted, "client_address": details.get("client_address")})
        await self._commit_change(change, config_index, timeout_s)
        after = self._member(member)
        self._check_committed(committed=after is not None and _details(after) == wanted)
        return self._done("update", member)

    async def request_grant(
        self,
        grant: Grant,
        config_index: int,
        *,
        removal: bool,
        timeout_s: float,
        new_files: bool = False,
    ) -> Result:
        """Record the disruption grant if its member may be stopped, or removed, now.

        A learner gets no grant, and the result says so. A voter gets it even while it is out of contact, because it
        may be back by the time that the holder stops it. A grant succeeds only once a quorum of the remaining voters
        has stored it.
        """
        status, member = self._require_leader(), self._known_member(grant.member)
        verdict = judge_disruption(
            member, self._views.members(), status, removal=removal, new_files=new_files
        )
        if verdict is None:
            raise not_leader(0)
        held, votes = status.grant, member.id in self._voters()
        is_repeated = held is not None and (held.member, held.holder) == (member.id, grant.holder)
        reason = "" if verdict.safe else verdict.reason
        # A member may be safe to stop although the only grant is taken.
        if not reason and held and not is_repeated and (votes or held.member == member.id):
            reason = explain_grant(held.member, held.holder)
        if reason:
            raise _refuse_disruption(member.id, reason, removal=removal)
        if is_repeated or not votes:
            note = "" if is_repeated else f"no grant is needed: {verdict.reason}"
            return await self._already_done("grant", member.id, timeout_s, note)
        await self._commit_change(SetGrant(grant), config_index, timeout_s)
        self._check_committed(committed=self._views.status().grant == grant)
        await self._prove_grant(grant, removal=removal, timeout_s=timeout_s / 2)
        return self._done("grant", member.id)

    async def _prove_grant(self, grant: Grant, *, removal: bool, timeout_s: float) -> None:
        """Wait until a quorum of the remaining voters has stored a committed grant, or revoke it and raise."""
        views, before = self._views, self._views.status()

        def is_current() -> bool:
            status = views.status()
            return status.leader_id == status.member_id and status.grant == grant

        def why_unproven() -> str:
            members = [standing_of(one, before.config_index) for one in views.members()]
            return why_grant_is_unproven(grant.member, members, removal=removal)

        with suppress(TimeoutError):
            await self._operations.wait(lambda: not (is_current() and why_unproven()), timeout_s)
        self._check_committed(committed=is_current())
        if reason := why_unproven():
            # A grant that cannot be used would block the restart of the member whose disk hangs.
            await self._commit_change(SetGrant(None), views.status().config_index, timeout_s)
            raise _refuse_disruption(grant.member, reason, removal=removal)

    async def revoke_grant(
        self, member: MemberId, config_index: int, *, timeout_s: float
    ) -> Result:
        """End the disruption grant if it is for `member`, whoever holds it."""
        held = self._require_leader().grant
        if held is None or held.member != member:
            return await self._already_done("revoke", member, timeout_s)
        await self._commit_change(SetGrant(None), config_index, timeout_s)
        self._check_committed(committed=self._views.status().grant != held)
        return self._done("revoke", member)

    async def finalize_upgrade(self, level: int, config_index: int, *, timeout_s: float) -> Result:
        """Raise the feature level permanently, to `level` or, if that is 0, to the newest member's."""
        status = self._require_leader()
        supported = {member.id: member.feature_level for member in self._views.members()}
        level = level or max(supported.values())
        if level <= status.level_in_use:
            note = f"feature level {status.level_in_use} is already in use"
            return await self._already_done("finalize", status.member_id, timeout_s, note)
        if reason := why_not_raise(level, supported):
            raise AdminApiError(
                Code.FEATURE_LEVEL_TOO_LOW,
                reason,
                "upgrade and start every voter and observer, or remove those that are gone for good",
            )
        await self._commit_change(RaiseLevel(level), config_index, timeout_s)
        self._check_committed(committed=self._views.status().level_in_use >= level)
        return self._done("finalize", status.member_id, f"feature level {level} is now in use")

    async def transfer(self, to: MemberId, *, leaving: MemberId, timeout_s: float) -> Result:
        """Transfer leadership to member `to`, or to the best candidate if `to` is 0.

        If `leaving` is nonzero, transfer only if member `leaving` is still the leader. A retried request then does
        not move leadership a second time.
        """
        status = self._views.status()
        if status.leader_id and (
            status.leader_id == to or (leaving and status.leader_id != leaving)
        ):
            return {"operation": "transfer", "leader_id": status.leader_id, "changed": False}
        self._require_leader(settled=False)
        self._check_successor(to)
        try:
            leader_id = await self._operations.transfer(to, timeout_s=timeout_s)
        except NotLeader as error:
            raise not_leader(error.leader_id, self._address(error.leader_id)) from error
        except TransferRejected as error:
            raise AdminApiError(
                Code.TRANSFER_REJECTED,
                str(error),
                "check that /v1/members shows the target member as caught up",
            ) from error
        except TimeoutError as error:
            raise AdminApiError(
                Code.TRANSFER_REJECTED,
                f"leadership transfer timed out after {timeout_s:g} s: no other member is known to be the leader yet",
                "check that /v1/members shows the target member as active, then retry",
                leader_id=self._views.status().leader_id,
            ) from error
        return {"operation": "transfer", "leader_id": leader_id, "changed": True}

    def _check_successor(self, to: MemberId) -> None:
        """Raise AdminApiError if a transfer to member `to`, or to any if it is 0, would cut a voter off."""
        me = self._views.status().member_id
        voters = [one for one in map(standing_of, self._views.members()) if one.votes]
        if to:
            candidates = [voter for voter in voters if voter.id == to]
        else:
            candidates = [voter for voter in voters if voter.id != me and voter.in_contact]
        if why := why_none_can_lead(candidates, voters):
            raise AdminApiError(
                Code.TRANSFER_REJECTED,
                f"the new leader could not reach every voter: {why}",
                "retry in a minute, when DNS caches have expired; `raftkeeper status` shows the error",
            )

    def _require_leader(self, *, settled: bool = True) -> EnsembleStatus:
        """Return this member's status, or raise AdminApiError if it is not the leader.

        With `settled`, also raise if a membership change is in progress.
        """
        status = self._views.status()
        if status.leader_id != status.member_id or not status.member_id:
            raise not_leader(status.leader_id, self._address(status.leader_id))
        if settled and (status.is_joint or status.config_index > status.commit_index):
            raise from_change_rejected(ChangeRejected(ChangeRejection.BUSY), status.config_index)
        return status

    def _check_quorum(self, voters: set[MemberId], *, force: bool) -> None:
        """Raise unless the healthy members among the new voters form a quorum, or `force` is set."""
        status = self._views.status()
        members = [member for member in self._views.members() if member.id in voters]
        keeps_quorum, tally = tally_voters(list(map(standing_of, members)), describe_grant(status))
        if keeps_quorum or force:
            return
        # In these two cases, callers retry.
        for member in members:
            if member.role == "learner" and not member.caught_up:
                lagging = ChangeRejected(ChangeRejection.NOT_CAUGHT_UP, member.id)
                raise from_change_rejected(lagging, status.config_index)
        if status.is_leader_new:
            raise from_change_rejected(ChangeRejected(ChangeRejection.BUSY), status.config_index)
        raise AdminApiError(
            Code.QUORUM_AT_RISK,
            f"the change to the voters {_format_ids(voters)} would lose quorum: {tally}",
            "first repair or remove the unhealthy members, or wait until the disruption grant ends; "
            "to skip this check, use `force`",
            voters=sorted(voters),
        )

    def _check_address_is_free(self, address: str) -> None:
        """Raise AdminApiError if a member is recorded at a peer address, because a second one would lock it out."""
        for other in self._views.members():
            if other.address == address:
                raise bad_request(
                    f"member {other.id} is recorded at {address}",
                    f"move or remove member {other.id} first. To swap two members, restart both at their "
                    "new addresses; see docs/operating/changing-addresses.md",
                )

    def _check_level(self, node: Hello | None, address: str) -> None:
        """Raise AdminApiError if the node to be added does not support the ensemble's feature level.

        An unreachable node is checked later, in the peer handshake. If the feature level is raised after this
        check, the config index changes too, so the request to add the node fails as stale.
        """
        if node is None:
            return
        in_use = self._views.status().level_in_use
        reason = why_too_low(node.feature_level, in_use, f"the node at {address}")
        if reason:
            raise AdminApiError(
                Code.FEATURE_LEVEL_TOO_LOW,
                reason,
                "upgrade the new node to the release that this member runs",
            )

    def check_may_grow(self) -> None:
        """Raise AdminApiError if this node must remain the only member.

        This includes learners: their clients would otherwise share a connection string with a second ensemble.

        See docs/design/membership.md#a-node-that-founds-alone-stays-alone.
        """
        if self._views.founds_alone():
            raise AdminApiError(
                Code.WRONG_ROLE,
                f"member {self._views.status().member_id} cannot add members: {FOUNDS_ALONE}",
                f"on that member, {FOUNDS_ALONE_HINT}",
            )

    def check_capacity(self, node: Hello | None, address: str) -> None:
        """Raise AdminApiError if the node to be added cannot hold the state.

        An unreachable node stops by itself if it is too small, and cannot be promoted.
        """
        if node is not None:
            needed_bytes = self._views.needed_bytes()
            _check_memory(
                why_too_small(f"the node at {address}", node.capacity_bytes, needed_bytes)
            )

    def _check_new_voters(self, voters: set[MemberId]) -> None:
        for member in sorted(voters - self._voters()):
            _check_memory(self._views.why_not_promote(member))

    async def _discover(self, address: str) -> Hello | None:
        """Return the identity of the node at `address`, or None if it is unreachable."""
        if self._discovery is None:
            return None
        return await self._discovery.discover(address, DISCOVERY_TIMEOUT_S)

    async def identify_node(self, address: str, cluster_id: bytes) -> Hello:
        """Return the identity of the node at `address`.

        Raises:
            AdminApiError: The node is unreachable, belongs to another ensemble or was removed from
                this ensemble.
        """
        node = await self._discover(address)
        if node is None:
            raise AdminApiError(
                Code.MEMBER_UNREACHABLE,
                f"the new member is unreachable at its peer address {address}",
                "start the new node first, with an empty data directory, this peer address and "
                "the same peer.secret_file as the other members. To add it while it is "
                "unreachable, pass the incarnation shown by its /v1/status",
            )
        if node.member_id and node.cluster_id != cluster_id:
            raise AdminApiError(
                Code.WRONG_ROLE,
                f"the node at {address} belongs to another ensemble (cluster ID {node.cluster_id.hex()})",
                "if its data is no longer needed, restart it with an empty data directory and with "
                "ensemble.join = true",
            )
        if node.member_id and not self._role(node.member_id):
            # Reject a node that still has a removed member's data. It would keep the old member ID, and every peer
            # handshake would fail.
            raise AdminApiError(
                Code.WRONG_ROLE,
                f"the node at {address} holds the data of member {node.member_id}, which was "
                "removed from this ensemble; member IDs are never reused",
                "stop the node, empty its storage.data_dir, start it with ensemble.join set to "
                "true, and add it again",
                member_id=node.member_id,
            )
        return node

    async def _commit_change(self, change: Change, config_index: int, timeout_s: float) -> None:
        try:
            await self._change(change, config_index, timeout_s)
        except ChangeRejected as error:
            raise from_change_rejected(error, self._views.status().config_index) from error

    async def _change(self, change: Change, config_index: int, timeout_s: float) -> None:
        try:
            await self._operations.change(change, config_index, timeout_s=timeout_s)
        except NotLeader as error:
            raise not_leader(error.leader_id, self._address(error.leader_id)) from error
        except TimeoutError as error:
            raise AdminApiError(
                Code.OUTCOME_UNKNOWN,
                f"the change was proposed but not committed within {timeout_s:g} s",
                "check /v1/members on the leader, or retry with the same Op-Id; retries are idempotent",
            ) from error

    def _check_committed(self, *, committed: bool) -> None:
        """Raise AdminApiError if the membership change was lost because a new leader overwrote its log entry."""
        if not committed:
            raise not_leader(self._views.status().leader_id)

    async def _already_done(
        self, operation: str, member: MemberId, timeout_s: float, note: str = ""
    ) -> Result:
        """Report success for a change that is already in effect, after confirming leadership."""
        try:
            await self._operations.barrier(timeout_s=timeout_s)
        except (NotLeader, TimeoutError) as error:
            raise not_leader(0) from error
        return self._done(operation, member, note) | {"changed": False}

    def _done(self, operation: str, member: MemberId, note: str = "") -> Result:
        index = self._views.status().config_index
        done = {"operation": operation, "member_id": member, "config_index": index, "changed": True}
        return {**done, "note": note} if note else done

    def _member(self, member: MemberId) -> MemberStatus | None:
        return next((m for m in self._views.members() if m.id == member), None)

    def _known_member(self, member: MemberId) -> MemberStatus:
        if (found := self._member(member)) is None:
            unknown = ChangeRejected(ChangeRejection.UNKNOWN_MEMBER, member)
            raise from_change_rejected(unknown, self._views.status().config_index)
        return found

    def _role(self, member: MemberId) -> str:
        found = self._member(member)
        return found.role if found is not None else ""

    def _voters(self) -> set[MemberId]:
        return {m.id for m in self._views.members() if m.role in {"voter", "leader"}}

    def _address(self, member: MemberId) -> str:
        found = self._member(member) if member else None
        return found.address if found is not None else ""


def _refuse_disruption(member: MemberId, reason: str, *, removal: bool) -> AdminApiError:
    return AdminApiError(
        Code.DISRUPTION_REFUSED,
        f"member {member} may not be {'removed' if removal else 'stopped'} now: {reason}",
        "retry when the other members are healthy and no other grant is held",
    )


def _check_memory(problem: str) -> None:
    if problem:
        raise AdminApiError(
            Code.MEMBER_TOO_SMALL,
            problem,
            "restart it with the same memory limit as the voters (resources.limits.memory or "
            "memory.limit_bytes), or delete znodes",
        )


def _details(member: MemberStatus) -> dict[str, Any]:
    return {name: getattr(member, name) for name in CHECKS}


def _format_ids(members: Sequence[MemberId] | set[MemberId]) -> str:
    return ", ".join(map(str, sorted(members)))


def check_address(address: str) -> None:
    """Raise AdminApiError unless `address` has the form host:port."""
    if not is_address(address):
        raise bad_request(
            f"{_abbreviate(address)} is not a valid address",
            "use host:port, with the member's peer port",
        )


def check_client_address(address: str) -> None:
    """Raise AdminApiError unless `address` is empty or has the form host:port."""
    if address and not is_address(address):
        raise bad_request(
            f"{_abbreviate(address)} is not a valid client address",
            "use host:port, or an empty string to advertise no address",
        )


def check_zone(zone: str) -> None:
    """Raise AdminApiError unless `zone` is empty or a valid zone name."""
    if len(zone) > ZONE_CHARACTERS_MAX or not zone.isprintable():
        raise bad_request(
            f"{_abbreviate(zone)} is not a valid zone",
            f"use at most {ZONE_CHARACTERS_MAX} printable characters",
        )


def check_priority(priority: int) -> None:
    """Raise AdminApiError if `priority` is out of range."""
    if not 0 <= priority <= PRIORITY_MAX:
        raise bad_request(
            f"{_abbreviate(str(priority))} is not a valid priority",
            f"use a value from 0 to {PRIORITY_MAX}",
        )


CHECKS: dict[str, Callable[[Any], None]] = {
    "address": check_address,
    "client_address": check_client_address,
    "zone": check_zone,
    "priority": check_priority,
}
"""The validator for each member field.

Only changed fields are validated, because a standalone member may have no address.
"""


def _abbreviate(text: str) -> str:
    """Quote `text` for an error message, truncated to 80 characters."""
    return repr(text if len(text) <= 80 else f"{text[:77]}...")
