"""Routing of ZooKeeper's reconfig requests from a client's member to the leader and back.

The leader executes each request by calling `on_request`, which the admin package provides. This module also
publishes the committed membership as /zookeeper/config.
"""

from collections.abc import Callable
from typing import NamedTuple

from raftkeeper._engine import Engine
from raftkeeper.protocol.addresses import is_address
from raftkeeper.raft import NO_MEMBER, MemberId, RaftCore, Role
from raftkeeper.server.basics import limits
from raftkeeper.server.basics.clock import Clock
from raftkeeper.server.ensemble.zookeeper_config import render_config
from raftkeeper.server.interfaces import PeerLinks, ReconfigRequest, ReconfigResult
from raftkeeper.server.write_path.condition_waiters import ConditionWaiters

UNIMPLEMENTED = -6
RECONFIG_IN_PROGRESS = -14

Reply = Callable[[int], None]
"""Callback that takes a ZooKeeper error code, or 0 for success."""


class _Forwarded(NamedTuple):
    """A request that was forwarded to the leader and awaits its result."""

    conn: int
    leader: MemberId
    until_us: int


class ReconfigRequests:
    """Forwards, tracks and completes the reconfig requests of one node."""

    def __init__(
        self,
        *,
        engine: Engine,
        core: RaftCore,
        clock: Clock,
        links: PeerLinks,
        waiters: ConditionWaiters,
        schedule: Callable[[], None],
    ) -> None:
        self.on_request: Callable[[bytes, Reply], None] | None = None
        """The handler that executes a reconfig request, given the request body and a completion callback."""
        self.config = b""
        """The data of /zookeeper/config. Empty if any member has no peer address."""
        self._engine = engine
        self._core = core
        self._links = links
        self._waiters = waiters
        self._schedule = schedule
        self._clock = clock
        self._published_index = 0
        self._number = 0
        self._forwarded: dict[int, _Forwarded] = {}

    # Handling reconfig requests from local clients

    def take_requests(self) -> None:
        """Take new reconfig requests from the engine, and execute them locally or forward them to the leader."""
        for conn, body in self._engine.take_reconfigs():
            leader = self._core.leader_id
            if self.on_request is None:
                self._respond(conn, UNIMPLEMENTED)
            elif leader in {NO_MEMBER, self._core.config.member_id}:
                self.on_request(body, self._responder_for(conn))
            elif len(self._forwarded) >= limits.RECONFIGS_FORWARDED_MAX:
                self._respond(conn, RECONFIG_IN_PROGRESS)
            else:
                self._number += 1
                until_us = self._clock.now_us() + int(limits.RECONFIG_TIMEOUT_S * 1_000_000)
                self._forwarded[self._number] = _Forwarded(conn, leader, until_us)
                self._links.send_control(leader, ReconfigRequest(self._number, body))

    def on_reconfig_result(
        self, sender: MemberId, number: int, error: int, config_index: int
    ) -> None:
        """Complete a forwarded reconfig request with the leader's result.

        Success is reported only once the new membership is visible on this member.
        """
        request = self._forwarded.get(number)
        if request is None or request.leader != sender:
            return
        if error:
            self._end(number, -error)
        else:
            self._waiters.add(
                lambda: number not in self._forwarded or self._published_index >= config_index,
                lambda: self._end(number, 0),
            )

    def link_lost(self, member: MemberId) -> None:
        """Fail the reconfig requests that were forwarded to `member`, because their outcome is now unknown."""
        for number in [n for n, request in self._forwarded.items() if request.leader == member]:
            self._end(number, RECONFIG_IN_PROGRESS)

    def tick(self) -> None:
        """Fail the forwarded reconfig requests that have timed out. They may still take effect."""
        if self._forwarded:
            now_us = self._clock.now_us()
            for number in [
                n for n, request in self._forwarded.items() if now_us >= request.until_us
            ]:
                self._end(number, RECONFIG_IN_PROGRESS)

    # Handling reconfig requests forwarded by other members

    def on_reconfig_request(self, sender: MemberId, number: int, body: bytes) -> None:
        """Execute a forwarded reconfig request if this member is the leader.

        The forwarding member has already checked the client's permissions.
        """

        def reply(code: int) -> None:
            self._links.send_control(sender, ReconfigResult(number, -code, self._core.config_index))

        if self.on_request is None:
            reply(UNIMPLEMENTED)
        elif self._core.role is not Role.LEADER:
            reply(RECONFIG_IN_PROGRESS)
        else:
            self.on_request(body, reply)

    # Publishing the membership in /zookeeper/config

    def publish(self) -> None:
        """Publish the latest membership as /zookeeper/config once it is committed and any joint consensus has ended.

        Nothing is published if a member has no peer address, as on a standalone node.
        """
        core = self._core
        index = core.config_index
        if index == self._published_index or core.commit_index < index:
            return
        membership = core.membership
        if membership.is_joint:
            return
        self._published_index = index
        if all(is_address(member.address) for member in membership.members):
            self.config = render_config(membership, index)
            self._engine.set_config(self.config)

    def _end(self, number: int, code: int) -> None:
        request = self._forwarded.pop(number, None)
        if request is not None:
            self._respond(request.conn, code)

    def _responder_for(self, conn: int) -> Reply:
        return lambda code: self._respond(conn, code)

    def _respond(self, conn: int, code: int) -> None:
        self._engine.complete_reconfig(conn, code, self._clock.now_us())
        self._schedule()
