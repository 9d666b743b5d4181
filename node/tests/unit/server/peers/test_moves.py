"""Tests of the rules that tell a member from a copy. Member N is recorded at `oldN`, and may run at `newN`."""

import asyncio
from collections.abc import AsyncIterator
from dataclasses import replace
from typing import Any

import pytest
from tests.unit.server.fakes import FakeTransport
from tests.unit.server.peers.locator_checks import CheckedLocator, History, check_locator
from tests.unit.server.peers.test_link import Handler

from raftkeeper.raft import Member, Membership
from raftkeeper.server.peers import link_limits
from raftkeeper.server.peers.handshake import (
    NO_RUN,
    Hello,
    LocalMember,
    MemberRecord,
    Purpose,
    RejectionCause,
)
from raftkeeper.server.peers.link import Link, LinkContext
from raftkeeper.server.peers.moves import Admission, Refusal, Sighting, Survey, checksum
from raftkeeper.server.peers.peer_metrics import PeerError, PeerMetrics

RECORDS = [Member(n, bytes([n]), f"old{n}") for n in range(1, 6)]
MEMBERSHIP = Membership.of((1, 2, 3), (4,), details=RECORDS)
THIRD = RECORDS[2]
MOVED = replace(THIRD, address="new3", moves=1)
AFTER_MOVE = Membership.of((1, 2, 3), (4,), details=[*RECORDS, MOVED])
ALL_NEW = "new1 new2 new3"
NEVER_SEEN = Sighting(NO_RUN, 0)


def local(address: str, member_id: int = 0) -> LocalMember:
    """Return the process at an address. By default, it is the member whose ID ends the address."""
    member_id = member_id or int(address[-1])
    run = checksum(f"{member_id} at {address}")
    return LocalMember(bytes(16), member_id, bytes([member_id]), run, address=address)


def hello_of(address: str, member_id: int = 0, /, **changes: Any) -> Hello:
    return replace(Hello.of(local(address, member_id), Purpose.MESSAGES), **changes)


def outcome_of(survey: Survey, applicant: Hello, last: Sighting = NEVER_SEEN) -> str:
    """Return the outcome for a process of member 3, or the reason for its refusal."""
    member = survey.membership.member(3)
    assert member is not None
    outcome = survey.judge(member, applicant, last)
    return outcome.reason if isinstance(outcome, Refusal) else outcome.name


def judge(
    running: str,
    listed: str = "",
    vacant: str = "",
    membership: Membership = MEMBERSHIP,
    **records: MemberRecord,
) -> str:
    """Return the outcome for the process at new3."""
    found = {
        address: hello_of(
            address,
            listed=tuple(map(checksum, listed.split())),
            records=(records[address],) if address in records else (),
        )
        for address in running.split()
    }
    return outcome_of(Survey(membership, found, vacant.split(), (), {}, {}), hello_of("new3"))


@pytest.mark.parametrize(
    ("running", "listed", "vacant", "expected"),
    [
        ("old1 old2 new3", "", "", "RECORD"),
        ("old1 old2", "", "old3", "neither address"),
        ("old1 old2 old3 new3", "new3", "", "two processes"),
        (ALL_NEW, ALL_NEW, "", "ADMIT"),
        (ALL_NEW, "", "old1 old2 old3", "may still run"),
        (ALL_NEW, "new1 new2", "", "may still run"),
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


@pytest.mark.parametrize(
    ("voters", "outgoing"), [((1, 4, 5), (1, 2, 3)), ((1, 2, 3), (1, 4, 5))], ids=["old", "new"]
)
def test_majority_of_either_voter_set_prevents_a_move_in_a_joint_membership(
    voters: tuple[int, ...], outgoing: tuple[int, ...]
) -> None:
    joint = Membership.of(voters, outgoing=outgoing, details=RECORDS)
    assert "may still run" in judge("old1 old4 old5 new3", membership=joint)
    assert judge("old1 old2 old4 new3", membership=joint) == "RECORD"


def test_outgoing_voters_that_are_silent_may_have_a_quorum() -> None:
    joint = Membership.of((3, 4, 5), outgoing=(1, 2, 3), details=RECORDS)
    assert "may still run" in judge("old4 old5 new3", "new3", "old3", membership=joint)


def test_move_is_not_confirmed_by_the_lists_of_observers() -> None:
    found = {
        "old1": hello_of("old1", listed=(checksum("new3"),)),
        "new3": hello_of("new3", listed=(checksum("new3"),)),
        "old4": hello_of("old4"),
    }
    survey = Survey(MEMBERSHIP, found, ["old3"], (), {}, {})
    assert outcome_of(survey, found["new3"]) == "ADMIT"


def test_observers_alone_confirm_no_second_name() -> None:
    renamed = hello_of("new4", listed=(checksum("new4"),))
    survey = Survey(MEMBERSHIP, {"old4": renamed, "new4": renamed}, (), (), {}, {})
    assert survey.judge(RECORDS[3], renamed, NEVER_SEEN) is Admission.IN_PLACE


@pytest.mark.parametrize(("listed", "expected"), [("new3", "RECORD"), ("old3", "IN_PLACE")])
def test_second_name_is_recorded_only_if_the_voters_list_it(listed: str, expected: str) -> None:
    renamed = hello_of("new3", listed=(checksum(listed),))
    found = {"old3": renamed, "new3": renamed}
    assert outcome_of(Survey(MEMBERSHIP, found, (), (), {}, {}), renamed) == expected


def test_second_name_is_not_recorded_unless_it_leads_to_the_member() -> None:
    renamed = hello_of("new3", listed=(checksum("new3"),))
    assert outcome_of(Survey(MEMBERSHIP, {"old3": renamed}, (), (), {}, {}), renamed) == "IN_PLACE"


def test_original_that_only_another_member_reaches_is_not_displaced() -> None:
    assert "two processes" in judge("old1 old2 new3", old2=MemberRecord(3, 0, 0, run=7))


def test_volume_that_was_left_behind_is_refused() -> None:
    elsewhere = replace(THIRD, address="other3", moves=1)
    membership = Membership.of((1, 2, 3), details=[*RECORDS, elsewhere])
    assert "before a move" in judge("old1 old2 new3", membership=membership)


def test_missed_move_is_accepted_unless_a_quorum_contradicts_it() -> None:
    moved = MemberRecord(3, checksum("new3"), moves=1, run=NO_RUN)
    assert judge("old1 old2 new3", new3=moved, old2=moved) == "ADMIT"
    assert "copy of the ensemble" in judge("old1 old2 new3", new3=moved)
    assert "data of member 1" in judge("old1 new1 new3", new3=moved)


def test_missed_manual_update_needs_a_quorum() -> None:
    updated = MemberRecord(3, checksum("new3"), moves=0, run=NO_RUN)
    assert judge("old1 old2 new3", new3=updated, old2=updated) == "ADMIT"
    assert "before a move" in judge("old1 new3", new3=updated)


@pytest.mark.parametrize(
    ("places", "expected"),
    [
        ({"old1": 1, "old2": 3}, "member 2 is recorded at old2"),
        ({"old1": 1, "old2": 2, "old4": 3}, "member 4 is recorded at old4"),
        ({"old1": 2, "old2": 3}, "member 1 is recorded at old1"),
        ({"old1": 1, "old2": 3, "old3": 2}, "ADMIT"),
        ({"old1": 1, "old2": 3, "new2": 2}, "ADMIT"),
        ({"old1": 2, "old2": 3, "old3": 1}, "ADMIT"),
    ],
    ids=["voter", "observer", "chain", "swap", "vacated", "rotation"],
)
def test_address_of_another_member_is_taken_only_if_that_one_has_moved(
    places: dict[str, int], expected: str
) -> None:
    listed = tuple(map(checksum, places))
    found = {address: hello_of(address, one, listed=listed) for address, one in places.items()}
    applicant = next(hello for hello in found.values() if hello.member_id == 3)
    assert expected in outcome_of(Survey(MEMBERSHIP, found, ["old3"], (), {}, {}), applicant)


def test_address_of_another_member_is_recognized_under_a_second_name() -> None:
    copy = hello_of("alias2", 3)
    found = {"old1": hello_of("old1"), "old2": copy, "alias2": copy}
    assert "member 2 is recorded" in outcome_of(Survey(MEMBERSHIP, found, (), (), {}, {}), copy)


@pytest.mark.parametrize(("started_us", "expected"), [(4, "two processes"), (6, "RECORD")])
def test_process_that_ran_beside_its_original_does_not_move(started_us: int, expected: str) -> None:
    found = {address: hello_of(address) for address in ("old1", "old2", "new3")}
    survey = Survey(MEMBERSHIP, found, ["old3"], (), {}, {found["new3"].run: started_us})
    assert expected in outcome_of(survey, found["new3"], Sighting(run=7, at_us=5))


class Site:
    """A member's locator with real links, on a network in which the addresses in `network` respond."""

    def __init__(self, own: LocalMember) -> None:
        self.network: dict[str, Hello | PeerError] = {}
        self.silent_until: dict[str, asyncio.Event] = {}
        self.unresolved: set[str] = set()
        self.dialed: list[str] = []
        self.links: dict[int, Link] = {}
        self.now_us = 100_000_000
        self.history = History()
        self.locator = CheckedLocator(
            self.history,
            local=own,
            links=self.links,
            probe=self._probe,
            resolve=self._resolve,
            now_us=lambda: self.now_us,
            on_change=lambda: None,
        )
        self.locator.follow(MEMBERSHIP, is_committed=True)

    async def _probe(self, address: str, *, via: str = "") -> Hello | PeerError:
        self.dialed.append(via or address)
        if not via and address in self.unresolved:
            return PeerError("cannot resolve", "dns")
        response = self.network.get(via or address, PeerError("timed out"))
        if event := self.silent_until.get(address):
            await event.wait()
        self._record(response)
        return response

    def _record(self, response: Hello | PeerError) -> None:
        self.history.reached_runs.add(response.run)
        if isinstance(response, Hello):
            self.history.hellos.append(response)

    async def _resolve(self, _address: str) -> tuple[str, ...]:
        return ()

    def run(self, *addresses: str) -> None:
        self.network |= {address: hello_of(address) for address in addresses}

    def reach(self, address: str, response: Hello, dialed_us: int) -> None:
        """Report the response to a dial that the locator has not made itself."""
        self._record(response)
        self.locator.on_reached(address, response, dialed_us)
        check_locator(self.locator, self.history)

    def link(self, hello: Hello) -> Link:
        handler: Any = Handler()
        context = LinkContext(1, handler, PeerMetrics(), lambda: self.now_us, lambda *_: None)
        link = self.links[hello.member_id] = Link(
            context, FakeTransport(), hello, dialed_by_us=True
        )
        self.history.hellos.append(hello)
        check_locator(self.locator, self.history)
        return link

    def accepts(self, hello: Hello) -> bool:
        return self.locator.check(hello) is None

    async def verdict(self, hello: Hello) -> str:
        """Let a process connect a second later. Return "accepted", or the reason for its rejection."""
        self.now_us += 1_000_000
        self.locator.notice(hello)
        await self.settle()
        rejection = self.locator.check(hello)
        return rejection.reason if rejection else "accepted"

    async def settle(self) -> None:
        """Run the locator until it only waits. The network needs no time, so that takes a few iterations."""
        for _ in range(30):
            await asyncio.sleep(0)
            check_locator(self.locator, self.history)


@pytest.fixture
async def site(monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Site]:
    """Return member 1, which reaches member 2."""
    monkeypatch.setattr(link_limits, "SURVEY_PAUSE_S", 0)
    site = Site(local("old1"))
    site.run("old1", "old2")
    yield site
    site.locator.stop()


def pod(site: Site, *, uptime_ms: int = 500) -> Hello:
    """Start a process of member 3 that its name leads to only on its own host."""
    hello = hello_of("old3", run=7, own_ips=("ip3",), uptime_ms=uptime_ms)
    site.network["ip3"] = hello
    return hello


async def test_process_is_trusted_only_after_a_dial_has_reached_it(site: Site) -> None:
    site.run("old3")
    rejection = site.locator.check(hello_of("old3"))
    assert rejection is not None
    assert rejection.cause is RejectionCause.NOT_READY
    assert await site.verdict(hello_of("old3")) == "accepted"
    assert site.dialed == ["old3"], "an ordinary restart needs no survey"
    assert not site.accepts(hello_of("old3", run=7))


async def test_pod_is_accepted_at_its_own_ip_address_while_dns_is_stale(site: Site) -> None:
    site.run("old3")
    assert await site.verdict(hello_of("old3")) == "accepted"
    del site.network["old3"]
    assert await site.verdict(pod(site)) == "accepted"
    assert not site.accepts(hello_of("old3"))


@pytest.mark.parametrize("own_ip", ["old1", "old3", "nowhere"])
async def test_clone_that_its_ip_address_does_not_lead_to_is_refused(
    site: Site, own_ip: str
) -> None:
    assert "does not respond" in await site.verdict(hello_of("old3", run=7, own_ips=(own_ip,)))


async def test_clone_is_refused_while_its_original_responds(site: Site) -> None:
    site.run("old3")
    assert "two processes" in await site.verdict(pod(site))


async def test_clone_stays_refused_while_its_original_restarts(site: Site) -> None:
    site.run("old3")
    await site.verdict(pod(site))
    del site.network["old3"]
    assert "two processes" in await site.verdict(pod(site, uptime_ms=1_500))


@pytest.mark.parametrize(
    ("uptime_ms", "expected"), [(30_000, "two processes"), (2_000, "accepted")]
)
async def test_clone_that_was_isolated_beside_its_original_is_refused(
    site: Site, uptime_ms: int, expected: str
) -> None:
    site.run("old3")
    await site.verdict(hello_of("old3"))
    site.now_us += 60_000_000
    del site.network["old3"]
    site.locator.on_link_lost(hello_of("old3"), site.now_us)
    assert expected in await site.verdict(pod(site, uptime_ms=uptime_ms))


async def test_restarted_member_refuses_an_older_process_unless_a_peer_counts_it(
    site: Site,
) -> None:
    older = pod(site, uptime_ms=60_000)
    assert "only on its own host" in await site.verdict(older)
    site.network["old2"] = hello_of("old2", records=(MemberRecord(3, 0, 0, older.run),))
    assert await site.verdict(older) == "accepted"


async def test_member_without_a_name_server_accepts_an_older_process(site: Site) -> None:
    site.unresolved = {"old2", "old3"}
    assert await site.verdict(pod(site, uptime_ms=60_000)) == "accepted"


async def test_member_without_a_name_server_does_not_call_its_peer_a_copy(site: Site) -> None:
    site.unresolved = {"old2", "old3"}
    verdict = await site.verdict(hello_of("old3", own_ips=("127.0.1.1:2888",)))
    assert "cannot resolve old3" in verdict
    assert "copy" not in verdict


async def test_member_without_a_name_server_heeds_the_other_applicants(site: Site) -> None:
    site.unresolved = {"old2", "old3"}
    witness = hello_of("old2", own_ips=("ip2",), records=(MemberRecord(3, 0, 0, run=8),))
    site.network["ip2"] = witness
    site.locator.notice(witness)
    assert "two processes" in await site.verdict(pod(site))


async def test_original_displaces_a_process_that_was_taken_for_a_pod(site: Site) -> None:
    clone = pod(site)
    assert await site.verdict(clone) == "accepted"
    site.link(clone)
    site.run("old3")
    assert await site.verdict(hello_of("old3")) == "accepted"
    assert not site.accepts(clone)


async def test_survey_does_not_displace_a_linked_process(site: Site) -> None:
    site.link(hello_of("old3"))
    assert await site.verdict(pod(site)) != "accepted"


async def test_late_response_does_not_replace_a_newer_process(site: Site) -> None:
    restarted = hello_of("old3", run=7)
    site.reach("old3", restarted, site.now_us + 2)
    site.reach("old3", hello_of("old3"), site.now_us + 1)
    assert site.accepts(restarted)


@pytest.mark.parametrize("field", ["incarnation", "cluster_id"])
async def test_process_with_another_data_directory_is_not_trusted(site: Site, field: str) -> None:
    site.run("old3")
    await site.verdict(hello_of("old3"))
    site.reach("old3", hello_of("old3", run=7, **{field: b"other"}), site.now_us)
    assert site.accepts(hello_of("old3"))


async def test_process_without_a_run_is_not_trusted(site: Site) -> None:
    assert not site.accepts(hello_of("old3", run=NO_RUN))


async def test_losing_the_link_to_a_displaced_process_does_not_restore_its_trust(
    site: Site,
) -> None:
    site.run("old3")
    await site.verdict(hello_of("old3"))
    displaced = hello_of("old3", run=7)
    site.locator.on_link_lost(displaced, site.now_us)
    assert not site.accepts(displaced)


async def test_applicant_lapses_if_its_member_gets_another_data_directory(site: Site) -> None:
    site.locator.notice(pod(site, uptime_ms=0))
    replaced = replace(THIRD, incarnation=b"other")
    site.locator.follow(Membership.of((1, 2, 3), details=[*RECORDS, replaced]), is_committed=True)
    await site.settle()
    assert site.locator.ips_of(3) == ()


@pytest.mark.parametrize(
    ("at_old_address", "is_admitted"),
    [
        (PeerError("timed out"), False),
        (PeerError("cannot resolve", "dns"), False),
        (PeerError("refused", is_vacant=True), True),
        (hello_of("old3", cluster_id=b"other"), True),
    ],
    ids=["silent", "unresolved", "refused", "other ensemble"],
)
async def test_move_without_a_quorum_needs_proof_that_the_original_has_left(
    site: Site, at_old_address: Hello | PeerError, is_admitted: bool
) -> None:
    site.network = {one: hello_of(one, listed=(checksum("new3"),)) for one in ("old1", "new3")}
    site.network["old3"] = at_old_address
    assert (await site.verdict(hello_of("new3")) == "accepted") is is_admitted


async def test_appending_a_move_disconnects_the_old_process(site: Site) -> None:
    site.run("old3")
    await site.verdict(hello_of("old3"))
    link = site.link(hello_of("old3"))
    site.locator.follow(AFTER_MOVE, is_committed=False)
    assert link.ended
    assert not site.accepts(hello_of("old3"))


async def test_corrected_address_keeps_the_link_that_may_be_needed_to_commit_it(site: Site) -> None:
    link = site.link(hello_of("old3"))
    updated = replace(THIRD, address="new3")
    site.locator.follow(Membership.of((1, 2, 3), details=[*RECORDS, updated]), is_committed=False)
    assert not link.ended
    assert site.locator.address_of(updated) == "new3"


async def test_moved_pod_is_not_dialed_at_its_old_ip_address(site: Site) -> None:
    assert await site.verdict(pod(site)) == "accepted"
    assert site.locator.ips_of(3) == ("ip3",)
    site.locator.follow(AFTER_MOVE, is_committed=True)
    assert site.locator.ips_of(3) == ()


async def admit(site: Site, address: str) -> None:
    """Let members 2 and 3 move while member 1 has no quorum, and admit member 3 at `address`."""
    addresses = ("old1", "new2", address)
    listed = tuple(map(checksum, addresses))
    site.network = {one: hello_of(one, listed=listed) for one in addresses}
    site.locator.notice(hello_of("new2"))
    assert await site.verdict(hello_of(address)) == "accepted"
    assert site.locator.address_of(THIRD) == address


async def test_recorded_move_overrules_an_admitted_address(site: Site) -> None:
    await admit(site, "other3")
    link = site.link(hello_of("other3"))
    site.locator.follow(AFTER_MOVE, is_committed=False)
    assert link.ended
    assert site.locator.address_of(MOVED) == ""
    assert site.locator.moves() == {}


async def test_admitted_address_is_forgotten_when_the_member_returns(site: Site) -> None:
    await admit(site, "new3")
    del site.network["new3"]
    site.run("old3")
    assert await site.verdict(hello_of("old3")) == "accepted"
    assert site.locator.address_of(THIRD) == "old3"


async def test_recorded_move_overrules_one_that_awaits_recording() -> None:
    site = Site(local("old1"))
    site.run("old1", "old2", "other3")
    await site.verdict(hello_of("other3"))
    assert site.locator.moves() == {3: "other3"}
    site.locator.follow(AFTER_MOVE, is_committed=True)
    assert site.locator.moves() == {}
    site.locator.stop()


async def test_move_that_was_not_recorded_in_time_lapses(site: Site) -> None:
    site.run("new3")
    await site.verdict(hello_of("new3"))
    assert site.locator.moves() == {}


async def test_appending_a_rename_keeps_the_process_that_has_both_names(site: Site) -> None:
    site.network["old3"] = renamed = hello_of("new3")
    assert await site.verdict(renamed) == "accepted"
    link = site.link(renamed)
    site.locator.follow(AFTER_MOVE, is_committed=False)
    assert not link.ended
    assert site.accepts(renamed)


@pytest.mark.parametrize("address", ["old3", "new3"])
async def test_neither_address_is_used_until_a_move_is_committed(site: Site, address: str) -> None:
    site.run(address)
    site.locator.follow(AFTER_MOVE, is_committed=False)
    assert site.locator.address_of(MOVED) == ""
    assert await site.verdict(hello_of(address)) != "accepted"
    outcome = AFTER_MOVE if address == "new3" else MEMBERSHIP  # committed, or truncated
    site.locator.follow(outcome, is_committed=True)
    assert await site.verdict(hello_of(address)) == "accepted"


async def test_uncommitted_move_is_admitted_if_its_commit_needs_the_link(site: Site) -> None:
    listed = tuple(map(checksum, ("old1", "new2", "new3")))
    site.network = {one: hello_of(one, listed=listed) for one in ("old1", "new2", "new3")}
    site.locator.follow(AFTER_MOVE, is_committed=False)
    site.locator.notice(hello_of("new2"))
    assert await site.verdict(hello_of("new3")) == "accepted"


async def test_survey_that_a_new_membership_overtakes_is_discarded() -> None:
    site = Site(local("old1"))
    site.run("old1", "old2", "other3")
    site.silent_until["old4"] = timed_out = asyncio.Event()
    site.locator.notice(hello_of("other3"))
    await site.settle()
    site.locator.follow(AFTER_MOVE, is_committed=True)
    timed_out.set()
    await site.settle()
    assert site.locator.moves() == {}
    site.locator.stop()


async def test_known_copy_drops_its_links_and_dials_nobody(site: Site) -> None:
    link = site.link(hello_of("old2"))
    site.network["old1"] = hello_of("old1", run=7)
    site.locator.verify_self()
    await site.settle()
    assert "copy of the data of member 1" in site.locator.why_copy
    assert link.ended
    assert site.locator.address_of(THIRD) == ""


async def test_copy_at_a_new_address_is_told_that_its_original_responds(site: Site) -> None:
    site.run("new3")
    site.link(hello_of("old3"))
    site.network["old2"] = hello_of("old2", records=(MemberRecord(3, 0, 0, run=7),))
    for expected in (RejectionCause.ADDRESS, RejectionCause.COPY):
        await site.verdict(hello_of("new3"))
        rejection = site.locator.check(hello_of("new3"))
        assert rejection is not None
        assert rejection.cause is expected
        site.run("old3")


@pytest.mark.parametrize(("address", "withdraws"), [("new3", True), ("old3", False)])
async def test_only_a_process_at_a_new_address_believes_that_it_is_a_copy(
    address: str, withdraws: bool
) -> None:
    site = Site(local(address))
    site.locator.on_rejected(RejectionCause.COPY)
    assert bool(site.locator.why_copy) is withdraws
    site.locator.stop()


@pytest.mark.parametrize("is_same_process", [True, False])
async def test_dial_back_needs_no_kerberos_ticket(site: Site, is_same_process: bool) -> None:
    applicant = hello_of("old3")
    site.network["old3"] = PeerError("the KDC is down", run=applicant.run if is_same_process else 7)
    assert (await site.verdict(applicant) == "accepted") is is_same_process


async def test_move_is_not_recorded_if_the_original_has_reconnected() -> None:
    site = Site(local("old1"))
    site.run("old1", "old2", "new3")
    site.locator.notice(hello_of("new3"))
    await site.settle()
    assert site.locator.moves() == {3: "new3"}
    site.link(hello_of("old3"))
    assert site.locator.moves() == {}
    site.locator.stop()


async def test_admitted_move_is_recorded_only_while_it_is_linked(site: Site) -> None:
    listed = tuple(map(checksum, ("old1", "new2", "new3")))
    site.network = {
        address: hello_of(address, listed=listed) for address in ("old1", "new2", "new3")
    }
    site.locator.notice(hello_of("new2"))
    assert await site.verdict(hello_of("new3")) == "accepted"
    assert site.locator.moves() == {}
    site.link(hello_of("new3"))
    assert site.locator.moves() == {3: "new3"}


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
    site = Site(replace(local("old3"), address=address, listed=(address,)))
    known = {evidence: (checksum(address),)} if evidence else {}
    site.network = {peer: hello_of(peer, **known) for peer in ("old1", "old2")}
    await site.settle()
    assert site.locator.moves() == ({3: address} if is_recorded else {})
    site.locator.stop()


async def test_own_address_is_not_recorded_unless_it_is_listed() -> None:
    site = Site(local("new3"))
    site.network = {one: hello_of(one, listed=(checksum("new3"),)) for one in ("old1", "old2")}
    await site.settle()
    assert site.locator.moves() == {}
    site.locator.stop()


async def test_own_second_name_is_not_recorded_until_every_voter_lists_it() -> None:
    renamed = replace(local("new3"), listed=("new3",))
    site = Site(renamed)
    site.run("old2")
    site.network["old1"] = hello_of("old1", listed=(checksum("new3"),))
    site.network["old3"] = Hello.of(renamed, Purpose.DISCOVERY)
    await site.settle()
    assert site.locator.moves() == {}
    site.locator.stop()
