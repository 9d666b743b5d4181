"""The rules that tell a member that has moved from a copy of its volume (ADR 35). No I/O."""

from collections.abc import Collection, Mapping
from dataclasses import dataclass
from enum import Enum, auto
from zlib import crc32

from raftkeeper.protocol.addresses import host_of, is_wildcard
from raftkeeper.raft import Member, MemberId, Membership
from raftkeeper.server.peers.handshake import Hello, MemberRecord


class Admission(Enum):
    """What to do with a process that has a member's identity."""

    IN_PLACE = auto()
    """Keep the recorded address, at which it responds."""
    RECORD = auto()
    """Let the leader record the new address, and use it after the commit."""
    ADMIT = auto()
    """Use the new address now, because this member may have no leader without it."""


@dataclass(frozen=True, slots=True)
class Refusal:
    """Why a process is not accepted as a member, and the least destructive fix."""

    reason: str
    remedy: str
    is_duplicate: bool = False


def checksum(address: str) -> int:
    """Return the value that stands for an address in a hello, which has no room for lists of names."""
    return crc32(address.encode())


@dataclass(frozen=True, slots=True)
class Survey:
    """The responses to one round of discovery requests."""

    membership: Membership
    found: Mapping[str, Hello]
    """The members of this ensemble that responded, including this one, by the address that was dialed."""
    vacant: Collection[str]
    """The addresses at which no member runs. A silent address is neither found nor vacant."""

    def judge(self, member: Member, claim: Hello) -> Admission | Refusal:
        """Decide whether the process that sent `claim` is `member`."""
        recorded, peer = self.found.get(member.address), self.found.get(claim.address)
        if peer is not None and (peer.run != claim.run or is_wildcard(host_of(claim.address))):
            peer = None
        if recorded is not None and recorded.run == claim.run:
            is_renamed = peer and peer.address != member.address and self._is_listed(peer.address)
            return Admission.RECORD if is_renamed else Admission.IN_PLACE
        if self._runs(member.id) - {claim.run}:
            return _duplicate(member.id)
        if peer is None:
            return Refusal(
                "it responds at neither address", "check its peer.address, DNS and the firewall"
            )
        own = _record(peer, member.id)
        if own.moves < member.moves or own.address == checksum(peer.address):
            return self._judge_other_record(member, peer)
        if self._is_quorum(self._in_place()):
            return Admission.RECORD
        return self._find_duplicate() or self._judge_without_quorum(member)

    def is_known_to_peers(self, address: str) -> bool:
        """Return whether a member lists an address or has admitted it, without announcing it as its own."""
        return any(
            hello.address != address and checksum(address) in hello.listed + hello.admitted
            for hello in self.found.values()
        )

    def _judge_other_record(self, member: Member, peer: Hello) -> Admission | Refusal:
        """Decide whether the peer's membership or the local one is outdated."""
        moves = _record(peer, member.id).moves
        agreeing = {
            hello.member_id
            for hello in self.found.values()
            if _record(hello, member.id).address == checksum(peer.address)
        }
        is_newer = moves > member.moves or (moves == member.moves and self._is_quorum(agreeing))
        if is_newer and not self._is_quorum(self._in_place() - agreeing):
            return self._find_duplicate() or Admission.ADMIT
        return Refusal(
            "its data is from before a move, or from a copy of the ensemble",
            f"stop it or, if it has the member's only volume, run `raftkeeper member update {member.id} "
            f"--address {peer.address}`",
        )

    def _judge_without_quorum(self, member: Member) -> Admission | Refusal:
        """Admit a member only if the originals cannot have a quorum behind a partition."""
        voters = self.membership.voters | self.membership.outgoing
        missing = voters - {hello.member_id for hello in self.found.values()}
        confirmed = {
            hello.member_id
            for address, hello in self.found.items()
            if self._is_listed(address) and (not missing or self._has_left(hello.member_id))
        }
        unaccounted = voters - self._in_place() - (confirmed if member.id in confirmed else set())
        if not any(self._majorities(unaccounted)):
            return Admission.ADMIT
        start = f", and start the missing voters ({_format_ids(missing)})" if missing else ""
        return Refusal(
            f"a quorum (voters {_format_ids(unaccounted)}) may still run at the recorded addresses",
            f"list the new addresses in ensemble.members on every voter{start}",
        )

    def _runs(self, member_id: MemberId) -> set[int]:
        """Return the processes with this ID that responded, or that are linked to one that did."""
        responded = {hello.run for hello in self.found.values() if hello.member_id == member_id}
        return responded | ({_record(hello, member_id).run for hello in self.found.values()} - {0})

    def _find_duplicate(self) -> Refusal | None:
        voters = sorted(self.membership.voters | self.membership.outgoing)
        return next((_duplicate(voter) for voter in voters if len(self._runs(voter)) > 1), None)

    def _in_place(self) -> set[MemberId]:
        return {
            member.id
            for member in self.membership.members
            if (hello := self.found.get(member.address)) and hello.member_id == member.id
        }

    def _has_left(self, member_id: MemberId) -> bool:
        member = self.membership.member(member_id)
        assert member is not None
        successor = self.found.get(member.address)
        return successor.member_id != member_id if successor else member.address in self.vacant

    def _is_listed(self, address: str) -> bool:
        """Return whether all responding voters have an address in their `ensemble.members`."""
        lists = [
            hello.listed
            for hello in self.found.values()
            if self.membership.may_vote(hello.member_id)
        ]
        return bool(lists) and all(checksum(address) in listed for listed in lists)

    def _is_quorum(self, members: Collection[MemberId]) -> bool:
        return all(self._majorities(members))

    def _majorities(self, members: Collection[MemberId]) -> list[bool]:
        halves = filter(None, (self.membership.voters, self.membership.outgoing))
        return [2 * len(half.intersection(members)) > len(half) for half in halves]


def _record(hello: Hello, member_id: MemberId) -> MemberRecord:
    unknown = MemberRecord(member_id, 0, 0, 0)
    return next((record for record in hello.records if record.id == member_id), unknown)


def _duplicate(member_id: MemberId) -> Refusal:
    return Refusal(
        f"two processes have the data of member {member_id}",
        "stop the one that runs on a copy of the volume",
        is_duplicate=True,
    )


def _format_ids(members: Collection[MemberId]) -> str:
    return ", ".join(map(str, sorted(members)))
