"""Tests of the ensemble's health, and of how the leader's verdicts on stopping a member are presented."""

from dataclasses import replace
from typing import Any

import pytest

from raftkeeper.client.admin import AdminError
from raftkeeper.client.health import Health
from raftkeeper.diagnostics.membership import build_overview, query_order
from raftkeeper.diagnostics.reports import MemberState, Overview
from raftkeeper.protocol.admin_models.member import Peer, Summary
from raftkeeper.protocol.disruption import Disruption
from raftkeeper.protocol.problems import Problem, Runbook
from raftkeeper.protocol.serving_state import ServingState

DOWN = AdminError("connection refused", code="UNREACHABLE")


def peer(number: int, **changes: Any) -> Peer:
    healthy = Peer(
        id=number, role="voter", zone="", priority=0, address="", client_address="", admin_address="",
        link_up=True, active=True, caught_up=True, lag_entries=0, last_contact_ms=0, ineligible="",
        stop=Disruption(safe=True, reason="yes"),
    )  # fmt: skip
    return replace(healthy, **changes)


def ensemble(*peers: Peer) -> dict[int, Any]:
    """Return a status summary for each member, keyed by member ID. Member 1 is the leader."""
    peers = peers or (peer(1), peer(2), peer(3))
    follower = Summary(
        member_id=0, cluster_id="aa", version="", host="", zone="", access="admin", now_ms=0,
        uptime_ms=0, role="follower", serving=True, state=ServingState.SERVING, reason="", log_level="info",
        memory_used_bytes=0, memory_limit_bytes=0, leader_id=1, term=5, members=peers,
    )  # fmt: skip
    return {
        one.id: replace(follower, member_id=one.id, role="leader" if one.id == 1 else "follower")
        for one in peers
    }


def observe(
    results: dict[int, Any], known: tuple[MemberState, ...] = (), at_ms: int = 1
) -> Overview:
    endpoints = {number: f"zk-{number}:8081" for number in results}
    return build_overview(
        {endpoints[n]: result for n, result in results.items()}, endpoints, known, at_ms
    )


def stoppable(overview: Overview) -> list[int]:
    return [check.member_id for check in overview.stop_checks if check.safe]


def test_any_member_of_a_healthy_ensemble_is_safe_to_stop() -> None:
    overview = observe(ensemble())
    assert (overview.health, overview.reason) == (Health.HEALTHY, "3 of 3 voters in sync")
    assert stoppable(overview) == [1, 2, 3]
    assert [len(check.effects) for check in overview.stop_checks] == [2, 1, 1]


@pytest.mark.parametrize(
    ("third", "health"),
    [
        ("aa", Health.HEALTHY),
        ("", Health.HEALTHY),
        ("bb", Health.DEGRADED),
        ("none", Health.DEGRADED),
    ],
    ids=["same lines", "older build", "other lines", "no file"],
)
def test_different_lists_degrade_the_ensemble_but_keep_no_member_from_stopping(
    third: str, health: Health
) -> None:
    results = {
        member: replace(summary, applications_fingerprint=third if member == 3 else "aa")
        for member, summary in ensemble().items()
    }
    overview = observe(results)
    assert overview.health is health
    assert stoppable(overview) == [1, 2, 3]


def test_verdict_is_the_leaders() -> None:
    refused = Disruption(safe=False, reason="member 3 has the disruption grant")
    results = ensemble()
    results[1] = ensemble(peer(1), peer(2, stop=refused), peer(3))[1]
    check = observe(results).stop_checks[1]
    assert (check.safe, check.reason, check.effects) == (False, refused.reason, ())


@pytest.mark.parametrize("field", ["link_up", "active", "caught_up"])
def test_voter_that_is_out_of_sync_degrades_the_ensemble(field: str) -> None:
    assert observe(ensemble(peer(1), peer(2), peer(3, **{field: False}))).health is Health.DEGRADED


@pytest.mark.parametrize("state", sorted({*ServingState} - {"serving", "draining", "held"}))
def test_voter_with_a_fault_degrades_the_ensemble(state: ServingState) -> None:
    results = ensemble()
    results[2] = replace(results[2], serving=False, state=state)
    assert observe(results).health is Health.DEGRADED


def test_standalone_node_is_healthy() -> None:
    assert observe(ensemble(peer(1))).reason == "standalone node"


def test_no_member_can_be_stopped_if_the_leader_does_not_respond() -> None:
    overview = observe(ensemble() | {1: DOWN})
    assert (overview.health, stoppable(overview)) == (Health.DEGRADED, [])
    assert list(query_order(overview)) == [2, 3, 1]


def test_no_member_can_be_stopped_if_the_leader_has_a_stale_term() -> None:
    results = ensemble() | {3: DOWN}
    results[2] = replace(results[2], term=6, leader_id=3)
    assert stoppable(observe(results)) == []


def test_unreachable_member_keeps_the_time_it_was_last_seen() -> None:
    before = observe(ensemble(), at_ms=1_000)
    partial = observe(ensemble() | {3: DOWN}, before.members, 2_000)
    assert [member.observed_ms for member in partial.members] == [2_000, 2_000, 1_000]
    outage = observe(dict.fromkeys((1, 2, 3), DOWN), partial.members, 3_000)
    assert (outage.health, outage.summary, stoppable(outage)) == (Health.UNAVAILABLE, None, [])
    assert [(m.role, m.observed_ms) for m in outage.members[1:]] == [
        ("unreachable", 2_000),
        ("unreachable", 1_000),
    ]


def test_lost_voter_is_not_mistaken_for_the_learner_at_its_address() -> None:
    lost = peer(3, address="zk-3:2888", active=False)
    summaries = ensemble(peer(1), peer(2), lost, peer(4, address=lost.address, role="learner"))
    results = {"zk-1:8081": summaries[1], "zk-2:8081": summaries[2], "zk-3:8081": summaries[4]}
    overview = build_overview(results, {3: "zk-3:8081"}, observe(ensemble()).members, 1)
    assert query_order(overview) == {1: "zk-1:8081", 2: "zk-2:8081", 3: "", 4: "zk-3:8081"}
    assert overview.reason.endswith("run `raftkeeper member replace 3 4`")


def test_observer_at_another_address_is_not_proposed_as_a_replacement() -> None:
    down = peer(3, address="zk-3:2888", active=False)
    results = ensemble(peer(1), peer(2), down, peer(4, address="zk-4:2888", role="learner"))
    assert observe(results | {3: DOWN}).reason == "member 3 is unreachable (connection refused)"


def test_endpoint_of_another_ensemble_is_reported_and_ignored() -> None:
    results = ensemble()
    results[3] = replace(results[3], cluster_id="bb", role="leader", term=99)
    overview = observe(results)
    assert overview.leader_id == 1
    assert [failure.code for failure in overview.failures] == ["WRONG_CLUSTER"]
    assert overview.reason.startswith("the servers belong to 2 different ensembles")


def drain(results: dict[int, Any], *members: int) -> dict[int, Any]:
    changes: dict[str, Any] = {"serving": False, "state": ServingState.DRAINING, "draining": True}
    return results | {member: replace(results[member], **changes) for member in members}


def test_drained_members_are_problems() -> None:
    overview = observe(drain(ensemble(), 2, 3))
    assert overview.health is Health.DEGRADED
    assert [(one.runbook, one.member_id) for one in overview.problems] == [
        ("member-drained", 2),
        ("member-drained", 3),
    ]
    assert observe(drain(ensemble(), 1, 2, 3)).health is Health.UNAVAILABLE


def test_effects_say_when_only_observers_will_accept_clients() -> None:
    results = drain(ensemble(*map(peer, (1, 2, 3)), peer(4, role="learner")), 2, 3)
    assert any("Only observers" in effect for effect in observe(results).stop_checks[0].effects)


def test_quorum_loss_names_the_votes_and_why_each_member_is_unreachable() -> None:
    results = ensemble() | {1: DOWN, 3: AdminError("did not respond", code="UNREACHABLE")}
    results[2] = replace(results[2], state=ServingState.NO_QUORUM, leader_id=0)
    assert [(one.runbook, one.message) for one in observe(results).problems] == [
        ("quorum-lost", "no quorum: reached 1 of 3 voters, 2 needed"),
        ("member-down", "member 1 is unreachable (connection refused)"),
        ("member-down", "member 3 is unreachable (did not respond)"),
    ]


def test_observer_that_is_down_is_a_problem() -> None:
    results = ensemble(*map(peer, (1, 2, 3)), peer(4, role="learner", active=False)) | {4: DOWN}
    assert observe(results).reason == "member 4 is unreachable (connection refused)"


def test_problem_of_the_shared_state_is_listed_once_and_the_most_urgent_first() -> None:
    results = ensemble()
    for member, summary in results.items():
        own = Problem(runbook=Runbook.RELOAD_FAILED, message="m", member_id=member)
        shared = Problem(runbook=Runbook.MEMORY_ALARM, message=f"{member}%")
        results[member] = replace(summary, problems=(own, shared))
    overview = observe(results)
    assert [one.member_id for one in overview.problems] == [None, 1, 2, 3]
    assert (overview.health, stoppable(overview)) == (Health.DEGRADED, [1, 2, 3])


def test_member_that_is_loading_its_data_is_listed() -> None:
    starting = replace(ensemble()[2], state=ServingState.STARTING, role="starting", members=())
    assert observe({2: starting}).reason.endswith(": member 2 is starting")
    loading = replace(starting, reason="reading the data: loading the snapshot (42%)")
    assert observe({2: loading}).reason.endswith(f": member 2 is {loading.reason}")


def with_hung_disk(summary: Summary, state: ServingState) -> Summary:
    message = f"member {summary.member_id} has a stalled disk"
    hung = Problem(
        runbook=Runbook.STORAGE_STALL,
        message=message,
        kind="stalled_disk",
        member_id=summary.member_id,
    )
    return replace(summary, state=state, problems=(hung,))


def test_stalled_disk_is_the_headline_and_the_count_shares_its_page() -> None:
    results = ensemble(peer(1), peer(2), peer(3, caught_up=False))
    results[3] = with_hung_disk(results[3], ServingState.BUFFERING)
    overview = observe(results)
    assert [(one.runbook, one.message) for one in overview.problems] == [
        ("storage-stall", "member 3 has a stalled disk, and serves from memory"),
        ("storage-stall", "2 of 3 voters in sync, 2 needed"),
    ]
    warned = [any("cannot shut down" in one for one in c.effects) for c in overview.stop_checks]
    assert warned == [False, False, True]


@pytest.mark.parametrize("state", [ServingState.LOG_STALLED, ServingState.NO_QUORUM])
def test_outage_names_the_stalled_disks_and_not_the_member_that_waits_for_them(
    state: ServingState,
) -> None:
    results = {number: replace(one, state=state) for number, one in ensemble().items()}
    results |= {number: with_hung_disk(results[number], state) for number in (2, 3)}
    overview = observe(results)
    assert overview.reason == "writes wait for the stalled disks of member 2, member 3"
    assert {(one.runbook, one.member_id) for one in overview.problems} == {
        ("storage-stall", 2),
        ("storage-stall", 3),
    }


WAIT = Problem(
    runbook=Runbook.MEMBER_LAGGING,
    message="writes wait for member 2 to catch up",
    member_id=2,
    kind="writes_wait",
)


@pytest.mark.parametrize("responds", [False, True])
@pytest.mark.parametrize("state", ["serving", "log_stalled", "no_lease", "read_only"])
def test_outage_names_the_member_that_writes_wait_for(state: str, *, responds: bool) -> None:
    results = ensemble() | {3: DOWN}
    results[1] = replace(results[1], state=ServingState(state), problems=(WAIT,))
    results[2] = replace(results[2], state=ServingState.CATCHING_UP) if responds else DOWN
    overview = observe(results)
    assert (overview.health, overview.problems[0]) == (Health.UNAVAILABLE, WAIT)
    assert overview.problems.count(WAIT) == 1
    assert {one.runbook for one in overview.problems} <= {"member-lagging", "member-down"}


def test_outage_names_the_disk_that_keeps_an_awaited_member_from_catching_up() -> None:
    results = ensemble() | {3: DOWN}
    results[1] = replace(results[1], state=ServingState.LOG_STALLED, problems=(WAIT,))
    full = replace(results[2], state=ServingState.DISK_FULL)
    hung = with_hung_disk(results[2], ServingState.CATCHING_UP)
    assert observe(results | {2: full}).problems[0].runbook == "writes-rejected"
    assert observe(results | {2: hung}).problems[0].runbook == "storage-stall"


def test_voter_that_only_the_leader_reaches_counts_toward_the_quorum() -> None:
    results = ensemble() | {2: DOWN, 3: DOWN}
    relayed = Problem(
        runbook=Runbook.STORAGE_STALL,
        message="member 2 has a stalled disk",
        member_id=2,
        kind="stalled_disk",
    )
    results[1] = replace(results[1], state=ServingState.LOG_STALLED, problems=(relayed,))
    assert observe(results).reason == "writes wait for the stalled disk of member 2"


def test_outage_names_the_fault_that_leaves_another_member_without_a_leader() -> None:
    results = {n: replace(one, state=ServingState.CORRUPT) for n, one in ensemble().items()}
    results[1] = replace(results[1], state=ServingState.NO_QUORUM)
    headline = observe(results).problems[0]
    assert (headline.runbook, headline.member_id) == ("data-corruption", 2)
    assert headline.message == "no reachable member is serving clients: member 2 has corrupt data"


def test_member_that_catches_up_comes_before_the_missing_link_to_it() -> None:
    results = ensemble()
    unlinked = Problem(
        runbook=Runbook.NO_LEADER,
        message="member 2 has no link to 3",
        member_id=2,
        kind="missing_link",
    )
    results[2] = replace(results[2], problems=(unlinked,))
    results[3] = replace(results[3], state=ServingState.CATCHING_UP)
    assert [one.member_id for one in observe(results).problems] == [3, 2]


def test_leaders_word_is_not_enough_while_a_majority_does_not_respond() -> None:
    overview = observe(ensemble() | {2: DOWN, 3: DOWN})
    assert (overview.health, stoppable(overview)) == (Health.UNKNOWN, [])
    assert overview.reason.startswith("only 1 of 3 voters responded")


def test_stop_is_safe_only_if_the_other_voters_that_responded_form_a_quorum() -> None:
    assert stoppable(observe(ensemble() | {3: DOWN})) == [3]
    assert stoppable(observe(ensemble(*map(peer, range(1, 6))) | {3: DOWN})) == [1, 2, 3, 4, 5]
    with_learner = ensemble(*map(peer, (1, 2, 3)), peer(4, role="learner"))
    assert stoppable(observe(with_learner | {3: DOWN})) == [3, 4]


@pytest.mark.parametrize(("host", "health"), [("zk", "degraded"), ("behind-a-tunnel", "healthy")])
def test_closed_port_is_a_problem_before_the_leader_notices(host: str, health: str) -> None:
    refused = AdminError("connection refused", code="UNREACHABLE")
    refused.__cause__ = ConnectionRefusedError()
    results = ensemble(*(peer(n, admin_address=f"{host}-{n}:8081") for n in (1, 2, 3)))
    assert observe(results | {3: refused}).health == health


@pytest.mark.parametrize("is_known", [False, True])
def test_rejected_token_is_not_an_outage(*, is_known: bool) -> None:
    rejected = AdminError("invalid token", code="UNAUTHENTICATED")
    known = observe(ensemble()).members if is_known else ()
    overview = observe({1: rejected, 2: rejected, 3: DOWN}, known)
    assert (overview.health, stoppable(overview)) == (Health.UNKNOWN, [])
    assert "token or certificate was rejected" in overview.reason
    assert [one.runbook for one in overview.problems] == ["not-checked"]


def test_members_that_reject_the_token_count_toward_the_quorum() -> None:
    rejected = AdminError("invalid token", code="UNAUTHENTICATED")
    results = ensemble() | {1: rejected, 3: rejected}
    assert observe(results).health is Health.UNKNOWN
    results[2] = replace(results[2], state=ServingState.ELECTING)
    assert "quorum-lost" not in [one.runbook for one in observe(results).problems]
