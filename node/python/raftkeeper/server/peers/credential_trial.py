"""Tries reloaded peer credentials on the members that are linked already.

A link outlives the certificate or secret with which it was opened. Only a new handshake shows whether a peer accepts
the new ones, so this module sends each linked peer a discovery request. See `ensemble/restart_check.py`.
"""

import asyncio
from collections.abc import Awaitable, Callable, Mapping

from raftkeeper.raft import MemberId
from raftkeeper.server.basics import limits
from raftkeeper.server.logs.logger import get_logger
from raftkeeper.server.peers.authentication import Credentials
from raftkeeper.server.peers.handshake import Hello
from raftkeeper.server.peers.link import Link
from raftkeeper.server.peers.peer_metrics import PeerError

log = get_logger(__name__)


class CredentialTrial:
    """Dials each linked member after a reload, until a handshake succeeds or the link ends."""

    def __init__(
        self,
        credentials: Credentials,
        links: Mapping[MemberId, Link],
        probe: Callable[[MemberId], Awaitable[Hello | PeerError]],
    ) -> None:
        self._files = [one.files for one in (credentials.tls, credentials.secret_file) if one]
        self._links = links
        self._probe = probe
        self._reloads = self._count_reloads()
        self._trials: dict[MemberId, asyncio.Task[None]] = {}

    def unproven(self) -> frozenset[MemberId]:
        """Return the members whose trial has not succeeded yet. Start the trials if the files have been reloaded."""
        if (reloads := self._count_reloads()) != self._reloads:
            self._reloads = reloads
            self.stop()  # a handshake in flight has the previous credentials
            loop = asyncio.get_running_loop()
            self._trials = {
                member: loop.create_task(self._try(member, link))
                for member, link in self._links.items()
            }
        return frozenset(member for member, trial in self._trials.items() if not trial.done())

    def stop(self) -> None:
        """Cancel the trials in progress."""
        for trial in self._trials.values():
            trial.cancel()

    def _count_reloads(self) -> int:
        return sum(files.reloads for files in self._files)

    async def _try(self, member: MemberId, link: Link) -> None:
        is_logged = False
        # A later link has had its own handshake, and without a link there is none left to lose.
        while self._links.get(member) is link:
            response = await self._probe(member)
            if isinstance(response, Hello) and response.run == link.hello.run:
                return
            if isinstance(response, PeerError) and not is_logged:
                is_logged = True
                log.warning(
                    "peer.credentials_unproven",
                    member=member,
                    reason=response.message,
                    effect="the link stays open, but may not return after a restart; retrying",
                    hint="give every member the new CA or secret before any member uses it",
                )
            await asyncio.sleep(limits.FILES_CHECK_EVERY_S)
