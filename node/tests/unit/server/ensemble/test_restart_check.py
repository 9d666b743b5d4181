"""Tests of how the leader combines the members' reports on their files."""

from types import SimpleNamespace
from typing import Any, cast

from raftkeeper.raft import Membership
from raftkeeper.server.ensemble.restart_check import RestartCheck
from raftkeeper.server.ensemble.voter_links import encode_members
from raftkeeper.server.interfaces import Eligibility


def leader(unproven: tuple[int, ...] = (), down: tuple[int, ...] = ()) -> RestartCheck:
    """Return the check of member 1, which leads voters 2 and 3 and learner 4."""
    membership = Membership.of((1, 2, 3), (4,))
    core = SimpleNamespace(membership=membership, config=SimpleNamespace(member_id=1))
    links = SimpleNamespace(unproven=lambda: unproven, is_up=lambda member: member not in down)
    return RestartCheck(cast("Any", core), cast("Any", links))


def test_unproven_credentials_block_both_voters_but_never_a_voter_for_a_learner() -> None:
    assert leader(unproven=(2, 4)).blockers().keys() == {1, 2}
    assert leader(unproven=(4,)).blockers() == {}
    check = leader()
    check.reported[4] = Eligibility(1, "", unproven=encode_members([3]))
    assert check.blockers().keys() == {4}


def test_report_of_a_member_without_a_link_is_ignored() -> None:
    for down, blocked in (((), {2, 3}), ((2,), set())):
        check = leader(down=down)
        check.reported[2] = Eligibility(1, "", unproven=encode_members([3]))
        assert check.blockers().keys() == blocked


def test_unproven_voter_keeps_its_first_time_and_a_proven_one_is_forgotten() -> None:
    check = leader(unproven=(2,))
    check.unproven_since_us = {3: 0}
    check.track_unproven(5)
    check.track_unproven(9)
    assert check.unproven_since_us == {2: 5}
