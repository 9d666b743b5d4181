"""Tests that a member counts as diverged only if a majority of voters agree on a different state."""

from raftkeeper.raft import Membership
from raftkeeper.server.basics import limits
from raftkeeper.server.state.digests import Digests

THREE = Membership.of(voters=[1, 2, 3], learners=[4])
GOOD, BAD = 0x600D, 0xBAD
EVERY = limits.DIGEST_EVERY_ENTRIES


def test_matching_digests_advance_the_last_compared_index() -> None:
    digests = Digests(1)
    assert not digests.record_peer(2, EVERY, 5, GOOD, THREE)
    assert not digests.record_own(EVERY, 5, GOOD, THREE)
    assert digests.compared_index == EVERY


def test_digest_mismatch_is_detected_in_any_arrival_order() -> None:
    before, after = Digests(1), Digests(1)
    for member in (2, 3):
        before.record_peer(member, EVERY, 5, GOOD, THREE)
    assert before.record_own(EVERY, 5, BAD, THREE) == {2, 3}
    after.record_own(EVERY, 5, BAD, THREE)
    assert not after.record_peer(2, EVERY, 5, GOOD, THREE)
    assert after.record_peer(3, EVERY, 5, GOOD, THREE) == {2, 3}


def test_digest_mismatch_with_one_peer_is_inconclusive() -> None:
    digests = Digests(1)
    digests.record_own(EVERY, 5, GOOD, THREE)
    assert not digests.record_peer(2, EVERY, 5, BAD, THREE)
    assert digests.compared_index == 0


def test_learner_digest_does_not_count_toward_the_majority() -> None:
    voter = Digests(1)
    voter.record_own(EVERY, 5, GOOD, THREE)
    voter.record_peer(2, EVERY, 5, BAD, THREE)
    assert not voter.record_peer(4, EVERY, 5, BAD, THREE)
    learner = Digests(4)
    learner.record_own(EVERY, 5, BAD, THREE)
    learner.record_peer(1, EVERY, 5, GOOD, THREE)
    assert learner.record_peer(2, EVERY, 5, GOOD, THREE) == {1, 2}


def test_disagreement_between_peers_is_inconclusive() -> None:
    digests = Digests(1)
    digests.record_own(EVERY, 5, GOOD, THREE)
    digests.record_peer(2, EVERY, 5, BAD, THREE)
    assert not digests.record_peer(3, EVERY, 5, BAD + 1, THREE)


def test_zxid_mismatch_counts_as_divergence() -> None:
    digests = Digests(1)
    digests.record_own(EVERY, 5, GOOD, THREE)
    digests.record_peer(2, EVERY, 6, GOOD, THREE)
    assert digests.record_peer(3, EVERY, 6, GOOD, THREE) == {2, 3}


def test_number_of_stored_digests_is_bounded() -> None:
    digests = Digests(1)
    for step in range(1, 500):
        digests.record_peer(2, step * EVERY, 5, GOOD, THREE)
    for step in range(600, 1100):
        digests.record_own(step * EVERY, 5, GOOD, THREE)
    assert len(digests._states) <= 2 * limits.DIGESTS_KEPT + 1
    assert not digests.record_peer(3, EVERY, 5, BAD, THREE)


def test_digests_of_removed_member_are_dropped() -> None:
    digests = Digests(1)
    digests.record_peer(2, EVERY, 5, GOOD, THREE)
    digests.keep_members({3})
    digests.record_own(EVERY, 5, BAD, THREE)
    assert not digests.record_peer(3, EVERY, 5, GOOD, THREE)
