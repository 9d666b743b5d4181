"""Tracks the address of each member, and surveys the ensemble when a process contradicts it (ADR 35)."""

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import replace

from raftkeeper.raft import Member, MemberId, Membership
from raftkeeper.server.logs import get_logger
from raftkeeper.server.peers import link_limits
from raftkeeper.server.peers.handshake import (
    Hello,
    LocalMember,
    MemberRecord,
    Purpose,
    Rejection,
    RejectionCause,
)
from raftkeeper.server.peers.link import Link
from raftkeeper.server.peers.moves import Admission, Refusal, Survey, checksum
from raftkeeper.server.peers.peer_metrics import PeerError

log = get_logger(__name__)

Probe = Callable[[str], Awaitable[Hello | PeerError]]
"""A function that sends a discovery request to an address, and returns within a deadline."""

GUIDE = "docs/operating/changing-addresses.md"


class Locator:
    """Decides which address to dial for a member, and which process may connect as that member."""

    def __init__(
        self,
        local: LocalMember,
        links: Mapping[MemberId, Link],
        probe: Probe,
        on_change: Callable[[], None],
    ) -> None:
        """Create an idle locator. It calls `on_change` when the result of `address_of` may have changed."""
        self.why_copy = ""
        """Why this process is known to run on a copy of a volume, or ''."""
        self.has_reached_self = False
        """Whether the address that this process announces has led to it."""
        self._local = local
        self._own_hello = Hello.of(local, Purpose.DISCOVERY)
        self._links = links
        self._probe = probe
        self._on_change = on_change
        self._membership = Membership.of(())
        self._uncommitted: dict[MemberId, Member] = {}
        """The previous records of the members whose move is not committed yet."""
        self._admitted: dict[MemberId, str] = {}
        """The addresses that are in use although they are not recorded."""
        self._verified: dict[MemberId, int] = {}
        """The run that last responded at each member's address."""
        self._claims: dict[int, Hello] = {}
        """The processes that the next survey judges, by run."""
        self._to_record: dict[MemberId, Hello] = {}
        self._refused: dict[int, str] = {}
        """The logged explanation for each refused run."""
        self._duplicates: set[int] = set()
        """The runs that were seen beside another one. Reaching themselves is not enough for them."""
        self._settled_moves: int | None = None
        """This member's number of moves when it was last known to be at its recorded address."""
        self._task: asyncio.Task[None] | None = None
        self._self_probe: asyncio.Task[None] | None = None
        self._retry: asyncio.TimerHandle | None = None

    def follow(self, membership: Membership, *, is_committed: bool) -> None:
        """Adopt the latest membership, and disconnect the processes that its moves have superseded."""
        if membership is self._membership and not (is_committed and self._uncommitted):
            return
        before, self._membership = self._membership, membership
        for member in membership.members:
            old = before.member(member.id)
            if old is None or (old.address, old.moves) == (member.address, member.moves):
                continue
            for outdated in (self._uncommitted, self._verified, self._to_record):
                outdated.pop(member.id, None)
            link = self._links.get(member.id)
            in_use = self._admitted.pop(member.id, link.hello.address if link else "")
            if member.moves > old.moves:
                log.info("peer.moved", member=member.id, old=old.address, new=member.address)
                if in_use != member.address:
                    self._uncommitted[member.id] = old
                    if link is not None:
                        link.end(f"the member has moved to {member.address}")
        if is_committed:
            self._uncommitted.clear()
        self._check_own_address()
        self._on_change()

    def stop(self) -> None:
        """Cancel the survey in progress, and start no other."""
        self._membership = Membership.of(())
        for pending in (self._task, self._self_probe, self._retry):
            if pending is not None:
                pending.cancel()

    def address_of(self, member: Member) -> str:
        """Return the address at which to dial a member, or '' if it must not be dialed now."""
        if self.why_copy:
            return ""
        recorded = "" if member.id in self._uncommitted else member.address
        return self._admitted.get(member.id, recorded)

    def moves(self) -> dict[MemberId, str]:
        """Return the new addresses that the leader should record."""
        moves = {one: address for one, address in self._admitted.items() if one in self._links}
        for member_id, claim in self._to_record.items():
            if not self._has_rival(claim):
                moves[member_id] = claim.address
        return moves

    def with_evidence(self, hello: Hello) -> Hello:
        """Return a discovery response with the details that surveys need."""
        runs = {member_id: link.hello.run for member_id, link in self._links.items()}
        records = tuple(
            MemberRecord(member.id, checksum(member.address), member.moves, runs.get(member.id, 0))
            for member in self._membership.members[: link_limits.ACCEPTED_PEERS_MAX]
        )
        listed = tuple(map(checksum, self._local.listed))
        admitted = tuple(map(checksum, self._admitted.values()))
        return replace(hello, records=records, listed=listed, admitted=admitted)

    def notice(self, hello: Hello) -> None:
        """Schedule a survey if an authenticated hello contradicts the membership or an existing link."""
        member = self._member_of(hello)
        if member is None or member.id == self._local.member_id or self._is_expected(member, hello):
            return
        # Two members that each have a second name would otherwise answer each other's surveys with surveys forever.
        if self._verified.get(member.id) != hello.run or hello.address in self._local.listed:
            self._schedule(hello)

    def check(self, hello: Hello) -> Rejection | None:
        """Check that a connecting process is the member that it claims to be. Return a rejection, or None."""
        member = self._member_of(hello)
        if member is None or not member.address or self._is_expected(member, hello):
            return None
        if self._verified.get(member.id) == hello.run:
            return None
        if explanation := self._refused.get(hello.run):
            return Rejection(RejectionCause.ADDRESS, explanation)
        return Rejection(RejectionCause.NOT_READY, f"verifying the address of member {member.id}")

    def verify_self(self) -> None:
        """Schedule a survey that finds out whether this process has moved or is a copy."""
        self._schedule(self._own_hello)

    async def probe_self(self) -> None:
        """Try to set `has_reached_self`, which spares the peers from dialing back. Waits only briefly."""
        if self.has_reached_self or not self._local.address:
            return
        if self._self_probe is None or self._self_probe.done():
            self._self_probe = asyncio.get_running_loop().create_task(self._reach_self())
        await asyncio.wait([self._self_probe], timeout=link_limits.SELF_PROBE_WAIT_S)

    async def _reach_self(self) -> None:
        response = await self._probe(self._local.address)
        self.has_reached_self = isinstance(response, Hello) and response.run == self._local.run

    def _check_own_address(self) -> None:
        own = self._membership.member(self._local.member_id)
        if own is None or not own.address:
            return
        if own.address == self._local.address:
            self._settled_moves = own.moves
        elif own.moves != self._settled_moves:
            self.verify_self()

    def _member_of(self, hello: Hello) -> Member | None:
        member = self._membership.member(hello.member_id)
        if member is None or hello.cluster_id != self._local.cluster_id:
            return None
        return member if member.incarnation in {b"", hello.incarnation} else None

    def _is_expected(self, member: Member, hello: Hello) -> bool:
        if hello.address != self.address_of(member) or self._has_rival(hello):
            return False
        return member.id in self._links or not (
            hello.needs_dial_back or hello.run in self._duplicates
        )

    def _has_rival(self, hello: Hello) -> bool:
        link = self._links.get(hello.member_id)
        return link is not None and link.hello.run != hello.run

    # Surveys

    def _schedule(self, claim: Hello) -> None:
        # A claim that finds no room is repeated by the peer's next attempt.
        if len(self._claims) < link_limits.ACCEPTED_PEERS_MAX:
            self._claims[claim.run] = claim
        if self._task is None or self._task.done():
            self._task = asyncio.get_running_loop().create_task(self._run())

    async def _run(self) -> None:
        while self._claims and not self.why_copy:
            claims, self._claims = list(self._claims.values()), {}
            membership = self._membership
            survey = await self._survey(claims)
            if membership is self._membership and not self.why_copy:
                for claim in claims:
                    self._apply(survey, claim)
            self._on_change()
            await asyncio.sleep(link_limits.SURVEY_PAUSE_S)
            self._to_record.clear()
            self._check_own_address()

    async def _survey(self, claims: list[Hello]) -> Survey:
        members = tuple(self._uncommitted.get(m.id, m) for m in self._membership.members)
        addresses = {member.address for member in members} | {claim.address for claim in claims}
        addresses.update(self._local.listed, self._admitted.values())
        found: dict[str, Hello] = {}
        vacant: set[str] = set()

        async def visit(address: str) -> None:
            response = await self._probe(address)
            if isinstance(response, PeerError):
                if response.is_vacant:
                    vacant.add(address)
            elif member := self._member_of(response):
                found[address] = response
                # Do not make a restarted member wait for the addresses that time out.
                if address == self.address_of(member):
                    self._on_found_in_place(member, response)
            else:
                vacant.add(address)

        await asyncio.gather(*map(visit, sorted(addresses - {""})))
        # Behind NAT, a node may be unable to reach its own address.
        found.setdefault(self._local.address, self.with_evidence(self._own_hello))
        return Survey(replace(self._membership, members=members), found, vacant)

    def _on_found_in_place(self, member: Member, hello: Hello) -> None:
        self._verified[member.id] = hello.run
        if member.id != self._local.member_id or hello.run == self._local.run:
            return
        self.why_copy = f"this node has a copy of the data of member {member.id}, which runs at {member.address}"
        log.error(
            "peer.copy_detected",
            reason=self.why_copy,
            effect="this node connects to no member until it is restarted",
            hint=f"stop this node. To move a member, stop it before you copy its volume; see {GUIDE}",
        )
        self._on_change()
        for link in tuple(self._links.values()):
            link.end(self.why_copy)

    def _apply(self, survey: Survey, claim: Hello) -> None:
        member = survey.membership.member(claim.member_id)
        if member is None:
            return
        outcome = survey.judge(member, claim)
        if isinstance(outcome, Refusal):
            self._refuse(member, claim, outcome)
            return
        self._refused.pop(claim.run, None)
        self._duplicates.discard(claim.run)
        if claim.run == self._local.run:
            self._apply_to_self(survey, member, outcome)
        elif outcome is Admission.RECORD:
            self._to_record[member.id] = claim
        elif not self._has_rival(claim):
            self._admitted.pop(member.id, None)
            if outcome is Admission.ADMIT:
                self._admitted[member.id] = claim.address
                self._verified[member.id] = claim.run

    def _apply_to_self(self, survey: Survey, member: Member, outcome: Admission) -> None:
        address = self._local.address
        is_renamed = address != member.address and address in self._local.listed
        self._settled_moves = member.moves if outcome is Admission.IN_PLACE else None
        if is_renamed and outcome is not Admission.IN_PLACE:
            # Reaching itself does not show that others can reach this node.
            if len(survey.membership.members) == 1 or survey.is_known_to_peers(address):
                self._to_record[member.id] = self._own_hello
        elif is_renamed:
            if self._retry is not None:
                self._retry.cancel()
            self._retry = asyncio.get_running_loop().call_later(
                link_limits.RENAME_RETRY_S, self.verify_self
            )

    def _refuse(self, member: Member, claim: Hello, refusal: Refusal) -> None:
        explanation = (
            f"member {member.id} is recorded at {member.address} and was refused at {claim.address}: "
            f"{refusal.reason}; {refusal.remedy}"
        )
        if self._refused.get(claim.run) == explanation:
            return
        if len(self._refused) >= link_limits.CAUSES_KEPT:
            self._refused.clear()
            self._duplicates.clear()
        if refusal.is_duplicate:
            self._duplicates.add(claim.run)
        self._refused[claim.run] = explanation
        log.warning(
            "peer.address_mismatch", member=member.id, reason=explanation, hint=f"see {GUIDE}"
        )
