"""Tests of the validation and idempotency of membership changes."""

from collections.abc import Awaitable, Callable
from dataclasses import replace
from typing import Any

import pytest
from tests.unit.admin.fake_ensemble import CLUSTER, FakeEnsemble, incarnation, member

from raftkeeper.admin.errors import AdminApiError, Code
from raftkeeper.admin.membership_changes import (
    ZONE_CHARACTERS_MAX,
    MembershipChanges,
    NewMember,
    check_address,
    check_priority,
    check_zone,
)
from raftkeeper.protocol.addresses import HOST_CHARACTERS_MAX, split_address
from raftkeeper.raft import (
    AddLearner,
    Member,
    Membership,
    Promote,
    Remove,
    Replace,
    Update,
)
from raftkeeper.server.basics.feature_level import FEATURE_LEVEL


def changes(ensemble: FakeEnsemble) -> MembershipChanges:
    return MembershipChanges(ensemble, ensemble, ensemble)


async def add(ensemble: FakeEnsemble, number: int, index: int) -> dict[str, Any]:
    """Add the node at `10.0.0.<number>` as a learner, with `index` as the expected config index."""
    new = NewMember(f"10.0.0.{number}:2888")
    return await changes(ensemble).add_learner(new, index, cluster_id=CLUSTER, timeout_s=1)


async def code_of(work: Awaitable[Any]) -> str:
    """Await `work`, assert that it is rejected, and return the error code."""
    with pytest.raises(AdminApiError) as caught:
        await work
    assert caught.value.hint
    return caught.value.code.name


async def test_new_learner_gets_the_next_id_and_keeps_its_incarnation() -> None:
    ensemble = FakeEnsemble()
    result = await add(ensemble, 7, 10)
    assert result == {
        "operation": "add-learner",
        "member_id": 4,
        "config_index": 11,
        "changed": True,
    }
    assert ensemble.done == [
        AddLearner(incarnation(7), "10.0.0.7:2888", client_address="10.0.0.7:2181")
    ]


async def test_requested_zone_and_priority_override_node_settings() -> None:
    ensemble = FakeEnsemble(zones={7: "near", 8: "near"}, priorities={7: 5, 8: 5})
    await add(ensemble, 7, 10)
    new = NewMember("10.0.0.8:2888", zone="", priority=0)
    await changes(ensemble).add_learner(new, 11, cluster_id=CLUSTER, timeout_s=1)
    assert ensemble.done == [
        AddLearner(incarnation(7), "10.0.0.7:2888", "near", 5, "10.0.0.7:2181"),
        AddLearner(incarnation(8), "10.0.0.8:2888", "", 0, "10.0.0.8:2181"),
    ]


async def test_adding_a_member_is_idempotent_across_leader_changes() -> None:
    ensemble = FakeEnsemble()
    first = await add(ensemble, 7, 10)
    for again in (ensemble, ensemble.seen_by(2)):
        repeated = await add(again, 7, 10)
        assert repeated == {**first, "changed": False}
    assert len(ensemble.added) == 1


async def test_change_with_a_stale_config_index_is_rejected() -> None:
    ensemble = FakeEnsemble()
    assert await code_of(add(ensemble, 7, 9)) == "CONFIG_INDEX_STALE"
    assert not ensemble.done


async def test_follower_rejects_membership_change_and_names_the_leader() -> None:
    ensemble = FakeEnsemble(own=1, leader=2)
    with pytest.raises(AdminApiError) as caught:
        await add(ensemble, 7, 10)
    assert caught.value.code.name == "NOT_LEADER"
    assert caught.value.details == {"leader_id": 2, "leader_address": "10.0.0.2:2888"}
    ensemble.leader = 0
    assert await code_of(add(ensemble, 7, 10)) == "NO_LEADER"


async def test_change_is_rejected_while_the_previous_change_is_uncommitted() -> None:
    ensemble = FakeEnsemble(busy=True)
    work = changes(ensemble).promote(2, 10, force=False, timeout_s=1)
    assert await code_of(work) == "CHANGE_IN_PROGRESS"


async def test_adding_an_unreachable_node_requires_its_incarnation() -> None:
    ensemble = FakeEnsemble(silent={7})
    assert await code_of(add(ensemble, 7, 10)) == "MEMBER_UNREACHABLE"
    new = NewMember("10.0.0.7:2888", incarnation(7))
    result = await changes(ensemble).add_learner(new, 10, cluster_id=CLUSTER, timeout_s=1)
    assert result["member_id"] == 4


async def test_node_of_another_ensemble_is_not_added() -> None:
    ensemble = FakeEnsemble(foreign={7})
    assert await code_of(add(ensemble, 7, 10)) == "WRONG_ROLE"
    assert not ensemble.done


async def test_node_that_is_too_small_is_neither_added_nor_promoted() -> None:
    ensemble = FakeEnsemble(small={7})
    assert await code_of(add(ensemble, 7, 10)) == "MEMBER_TOO_SMALL"
    learner = (await add(ensemble, 8, 10))["member_id"]
    ensemble.small, index = {learner}, ensemble.config_index
    for work in (
        changes(ensemble).promote(learner, index, force=True, timeout_s=1),
        changes(ensemble).replace(3, learner, index, force=True, timeout_s=1),
        changes(ensemble).set_members({1, 2, learner}, set(), index, timeout_s=1),
    ):
        assert await code_of(work) == "MEMBER_TOO_SMALL"
    assert len(ensemble.done) == 1


async def test_node_below_the_ensemble_feature_level_is_not_added() -> None:
    ensemble = FakeEnsemble(outdated={7})
    ensemble.membership = replace(ensemble.membership, level=FEATURE_LEVEL + 1)
    assert await code_of(add(ensemble, 7, 10)) == "FEATURE_LEVEL_TOO_LOW"
    known = NewMember("10.0.0.7:2888", incarnation(7))
    work = changes(ensemble).add_learner(known, 10, cluster_id=CLUSTER, timeout_s=1)
    assert await code_of(work) == "FEATURE_LEVEL_TOO_LOW"
    assert not ensemble.done
    assert (await add(ensemble, 8, 10))["changed"]
    assert (await add(FakeEnsemble(outdated={7}), 7, 10))["changed"]


async def test_removed_member_cannot_rejoin_with_its_old_data() -> None:
    ensemble = FakeEnsemble()
    await changes(ensemble).remove(3, 10, force=False, timeout_s=1)
    ensemble.removed.add(3)
    with pytest.raises(AdminApiError, match="member 3, which was removed") as caught:
        await add(ensemble, 3, 11)
    assert caught.value.code.name == "WRONG_ROLE"
    assert "storage.data_dir" in caught.value.hint
    assert len(ensemble.done) == 1


async def test_learner_is_promoted_once_caught_up() -> None:
    ensemble = FakeEnsemble(lagging={4})
    await add(ensemble, 7, 10)
    promote = changes(ensemble).promote(4, 11, force=False, timeout_s=1)
    assert await code_of(promote) == "NOT_CAUGHT_UP"
    ensemble.lagging.clear()
    result = await changes(ensemble).promote(4, 11, force=False, timeout_s=1)
    assert (result["config_index"], result["changed"]) == (12, True)
    repeated = await changes(ensemble.seen_by(3)).promote(4, 11, force=False, timeout_s=1)
    assert repeated == {**result, "changed": False}
    assert ensemble.done[1:] == [Promote(4)]


async def test_member_removal_is_idempotent_and_rejects_unknown_ids() -> None:
    ensemble = FakeEnsemble()
    result = await changes(ensemble).remove(3, 10, force=False, timeout_s=1)
    repeated = await changes(ensemble.seen_by(2)).remove(3, 10, force=False, timeout_s=1)
    assert repeated == {**result, "changed": False}
    assert ensemble.done == [Remove(3)]
    work = changes(ensemble).remove(4, 11, force=False, timeout_s=1)
    assert await code_of(work) == "UNKNOWN_MEMBER"


async def test_removal_that_would_lose_quorum_requires_force() -> None:
    ensemble = FakeEnsemble(silent={3})
    work = changes(ensemble).remove(2, 10, force=False, timeout_s=1)
    assert await code_of(work) == "QUORUM_AT_RISK"
    assert not ensemble.done
    await changes(ensemble).remove(2, 10, force=True, timeout_s=1)
    await changes(FakeEnsemble(silent={3})).remove(3, 10, force=False, timeout_s=1)


async def test_last_voter_cannot_be_removed_even_with_force() -> None:
    ensemble = FakeEnsemble(membership=Membership.initial([member(1)]))
    work = changes(ensemble).remove(1, 10, force=True, timeout_s=1)
    assert await code_of(work) == "LAST_VOTER"


async def test_member_replacement_is_atomic_and_idempotent() -> None:
    ensemble = FakeEnsemble(silent={3})
    await add(ensemble, 7, 10)
    result = await changes(ensemble).replace(3, 4, 11, force=False, timeout_s=1)
    assert ensemble.membership.voters == {1, 2, 4}
    again = changes(ensemble.seen_by(4))
    assert await again.replace(3, 4, 11, force=False, timeout_s=1) == {**result, "changed": False}
    assert ensemble.done[1:] == [Replace(3, 4)]
    wrong = changes(ensemble).replace(1, 2, 12, force=False, timeout_s=1)
    assert await code_of(wrong) == "WRONG_ROLE"


async def test_update_changes_only_the_given_fields() -> None:
    ensemble = FakeEnsemble()
    details = {"address": "new:2888"}
    await changes(ensemble).update(2, 10, details, timeout_s=1)
    assert ensemble.done == [Update(2, "new:2888", "zone2", 1)]
    result = await changes(ensemble).update(2, 10, details, timeout_s=1)
    assert not result["changed"]


async def test_update_rejects_the_address_of_another_member() -> None:
    ensemble = FakeEnsemble()
    details = {"address": ensemble.members()[0].address}
    assert await code_of(changes(ensemble).update(2, 10, details, timeout_s=1)) == "BAD_REQUEST"
    assert not ensemble.done


async def test_add_and_update_reject_invalid_fields() -> None:
    ensemble = FakeEnsemble()
    new = NewMember("10.0.0.7:2888", priority=10**6)
    assert (
        await code_of(changes(ensemble).add_learner(new, 10, cluster_id=CLUSTER, timeout_s=1))
        == "BAD_REQUEST"
    )
    for details in ({"address": "nowhere"}, {"zone": "a\nb"}, {"priority": -1}):
        assert await code_of(changes(ensemble).update(2, 10, details, timeout_s=1)) == "BAD_REQUEST"
    assert not ensemble.done


async def test_zone_can_be_set_on_a_member_without_an_address() -> None:
    ensemble = FakeEnsemble(membership=Membership.initial([Member(1, incarnation(1))]))
    result = await changes(ensemble).update(1, 10, {"zone": "a"}, timeout_s=1)
    assert result["changed"]
    assert ensemble.done == [Update(1, "", "a", 1)]


async def test_timed_out_change_reports_an_unknown_outcome() -> None:
    assert await code_of(add(FakeEnsemble(hangs=True), 7, 10)) == "OUTCOME_UNKNOWN"


async def test_change_overwritten_by_a_new_leader_fails_with_not_leader() -> None:
    for work in (
        add(FakeEnsemble(loses=True), 7, 10),
        changes(FakeEnsemble(loses=True)).remove(3, 10, force=False, timeout_s=1),
        changes(FakeEnsemble(loses=True)).update(2, 10, {"zone": "new"}, timeout_s=1),
    ):
        assert await code_of(work) == "NOT_LEADER"


async def test_deposed_leader_rejects_a_retried_change() -> None:
    """A partitioned leader must not report a change as already applied: its membership may be stale."""
    ensemble = FakeEnsemble(leader_confirmed=False)
    work = changes(ensemble).promote(2, 10, force=False, timeout_s=1)
    assert await code_of(work) == "NO_LEADER"


async def test_leadership_transfer_is_idempotent() -> None:
    ensemble = FakeEnsemble()
    result = await changes(ensemble).transfer(0, leaving=1, timeout_s=1)
    assert result == {"operation": "transfer", "leader_id": 2, "changed": True}
    for own in (1, 2):
        ensemble.own = own
        again = await changes(ensemble).transfer(0, leaving=1, timeout_s=1)
        assert again == {**result, "changed": False}
        assert not (await changes(ensemble).transfer(2, leaving=0, timeout_s=1))["changed"]
    assert ensemble.transfers == [0]


async def test_leadership_transfer_fails_without_a_target_or_on_timeout() -> None:
    alone = FakeEnsemble(membership=Membership.initial([member(1)]))
    work = changes(alone).transfer(0, leaving=0, timeout_s=1)
    assert await code_of(work) == "TRANSFER_REJECTED"
    hanging = changes(FakeEnsemble(hangs=True)).transfer(2, leaving=0, timeout_s=1)
    assert await code_of(hanging) == "TRANSFER_REJECTED"


@pytest.mark.parametrize(
    "address",
    [
        "zoo-0.zoo-members.prod.svc.example.internal:2888",
        "10.0.0.7:1",
        "[fe80::1%eth0]:65535",
        "a" * HOST_CHARACTERS_MAX + ":2888",
        "under_score:2888",
    ],
)
def test_host_names_and_ip_addresses_are_accepted(address: str) -> None:
    check_address(address)
    assert split_address(address)


def test_valid_zones_and_priorities_are_accepted() -> None:
    for zone in ("", "eu-1a", "Zürich 2", "z" * ZONE_CHARACTERS_MAX):
        check_zone(zone)
    for priority in (0, 1, 1000):
        check_priority(priority)


@pytest.mark.parametrize(
    ("check", "value"),
    [
        (check_address, ""),
        (check_address, "host"),
        (check_address, "[::1:2888"),
        (check_address, "host:0"),
        (check_address, "host:65536"),
        (check_address, "two words:2888"),
        (check_address, "host\nserver.9=other:2888"),
        (check_address, "a" * (HOST_CHARACTERS_MAX + 1) + ":2888"),
        (check_zone, "z" * (ZONE_CHARACTERS_MAX + 1)),
        (check_zone, "a\nb"),
        (check_priority, -1),
        (check_priority, 1001),
        (check_priority, 10**4000),
    ],
)
def test_invalid_member_fields_are_rejected(check: Callable[[Any], None], value: object) -> None:
    with pytest.raises(AdminApiError) as caught:
        check(value)
    assert caught.value.code is Code.BAD_REQUEST
    assert caught.value.hint
    assert len(str(caught.value)) < 120
