"""Tests of the rules that tell a move from a copy. Member N is recorded at `oldN`, and may run at `newN`."""

import asyncio
from dataclasses import replace
from typing import Any

import pytest

from raftkeeper.raft import Member, Membership
from raftkeeper.server.peers.handshake import Hello, LocalMember, MemberRecord, Purpose
from raftkeeper.server.peers.locator import Locator
from raftkeeper.server.peers.moves import Refusal, Survey, checksum
from raftkeeper.server.peers.peer_metrics import PeerError

MEMBERSHIP = Membership.of(
    (1, 2, 3), (4,), details=[Member(n, address=f"old{n}") for n in range(1, 5)]
)
ALL_NEW = "new1 new2 new3"


def local(address: str) -> LocalMember:
    return LocalMember(
        bytes(16), int(address[-1]), b"", checksum(address), address=address, software=""
    )


def judge(running: str, listed: str = "", vacant: str = "", **records: MemberRecord) -> str:
    """Return the outcome for the process at new3, or the reason for its refusal."""
    found = {
        address: replace(
            Hello.of(local(address), Purpose.DISCOVERY),
            listed=tuple(map(checksum, listed.split())),
            records=(records[address],) if address in records else (),
        )
        for address in running.split()
    }
    claim = Hello.of(local("new3"), Purpose.MESSAGES)
    outcome = Survey(MEMBERSHIP, found, vacant.split()).judge(MEMBERSHIP.members[2], claim)
    return outcome.reason if isinstance(outcome, Refusal) else outcome.name


@pytest.mark.parametrize(
    ("running", "listed", "vacant", "expected"),
    [
        ("old1 old2 new3", "", "", "RECORD"),
        ("old1 old2", "", "old3", "neither address"),
        ("old1 old2 old3 new3", "new3", "", "two processes"),
        (ALL_NEW, ALL_NEW, "", "ADMIT"),
        (ALL_NEW, "", "old1 old2 old3", "may still run"),
        (f"old1 {ALL_NEW}", ALL_NEW, "old2 old3", "data of member 1"),
        ("new2 new3", ALL_NEW, "old2 old3", "ADMIT"),
        ("new2 new3", ALL_NEW, "old3", "may still run"),
        ("old1 new3", "new3", "old3", "ADMIT"),
        ("old1 new3", "old3", "old3", "may still run"),
        ("old1 new3 old4", "new3", "", "may still run"),
    ],
)
def test_move_is_accepted_only_without_doubt(
    running: str, listed: str, vacant: str, expected: str
) -> None:
    assert expected in judge(running, listed, vacant)


def test_original_that_only_another_member_reaches_is_not_displaced() -> None:
    assert "two processes" in judge("old1 old2 new3", old2=MemberRecord(3, 0, 0, run=7))


def test_missed_move_is_accepted_unless_a_quorum_contradicts_it() -> None:
    moved = MemberRecord(3, checksum("new3"), moves=1, run=0)
    assert judge("old1 old2 new3", new3=moved, old2=moved) == "ADMIT"
    assert "copy of the ensemble" in judge("old1 old2 new3", new3=moved)


def test_missed_manual_update_needs_a_quorum() -> None:
    updated = MemberRecord(3, checksum("new3"), moves=0, run=0)
    assert judge("old1 old2 new3", new3=updated, old2=updated) == "ADMIT"
    assert "before a move" in judge("old1 new3", new3=updated)


def test_neither_address_is_used_until_a_move_is_committed() -> None:
    async def probe(address: str) -> PeerError:
        return PeerError(address)

    def accepted() -> list[str]:
        hellos = [Hello.of(local(address), Purpose.MESSAGES) for address in ("old3", "new3")]
        return [hello.address for hello in hellos if locator.check(hello) is None]

    locator = Locator(local("old1"), {}, probe, lambda: None)
    member = Member(3, address="new3", moves=1)
    moved = Membership.of((1, 2, 3), details=[*MEMBERSHIP.members, member])
    locator.follow(MEMBERSHIP, is_committed=True)
    locator.follow(moved, is_committed=False)
    assert (accepted(), locator.address_of(member)) == ([], "")
    locator.follow(MEMBERSHIP, is_committed=True)  # the entry is truncated
    assert accepted() == ["old3"]
    locator.follow(moved, is_committed=False)
    locator.follow(moved, is_committed=True)
    assert (accepted(), locator.address_of(member)) == (["new3"], "new3")


def hello_of(address: str, **changes: Any) -> Hello:
    return replace(Hello.of(local(address), Purpose.MESSAGES), **changes)


async def surveyed(own: LocalMember, network: dict[str, Hello], claim: Hello) -> Locator:
    """Return the locator of `own` after its first survey, in which the addresses in `network` respond."""

    async def probe(address: str) -> Hello | PeerError:
        return network.get(address, PeerError("timed out"))

    changed = asyncio.Event()
    locator = Locator(own, {}, probe, changed.set)
    locator.follow(MEMBERSHIP, is_committed=True)
    locator.notice(claim)
    changed.clear()
    await asyncio.wait_for(changed.wait(), 30)
    return locator


async def test_member_behind_nat_is_accepted_after_a_dial_back() -> None:
    claim = hello_of("old3", needs_dial_back=True)
    locator = await surveyed(local("old1"), {"old3": claim}, claim)
    assert locator.check(claim) is None


async def test_member_that_reached_itself_does_not_wait_for_dns_caches() -> None:
    claim = hello_of("old3", needs_dial_back=True)
    locator = await surveyed(local("old1"), {}, claim)
    assert locator.check(claim) is not None
    assert locator.check(hello_of("old3")) is None


async def test_duplicate_stays_refused_without_a_link_to_the_original() -> None:
    claim = hello_of("old3", run=7, needs_dial_back=True)
    locator = await surveyed(local("old1"), {"old3": hello_of("old3")}, claim)
    assert locator.check(hello_of("old3", run=7)) is not None


@pytest.mark.parametrize(
    ("address", "evidence", "is_recorded"),
    [
        ("10.0.0.3:2888", "", False),
        ("10.0.0.3:2888", "listed", True),
        ("10.0.0.3:2888", "admitted", True),
        ("0.0.0.0:2888", "listed", False),
        ("[::]:2888", "listed", False),
    ],
)
async def test_own_address_is_recorded_only_if_a_peer_can_use_it(
    address: str, evidence: str, is_recorded: bool
) -> None:
    own = replace(local("old3"), address=address, listed=(address,))
    known = {evidence: (checksum(address),)} if evidence else {}
    network = {peer: hello_of(peer, **known) for peer in ("old1", "old2")}
    locator = await surveyed(own, network, hello_of("old3"))
    assert locator.moves() == ({3: address} if is_recorded else {})
