"""Tests of feature level compatibility between adjacent releases."""

from raftkeeper.server.basics.feature_level import (
    FEATURE_LEVEL,
    LEVELS,
    LOWEST_LEVEL,
    why_incompatible,
    why_not_raise,
    why_too_low,
)


def test_feature_levels_are_consecutive() -> None:
    assert sorted(LEVELS) == list(range(1, FEATURE_LEVEL + 1))
    assert max(FEATURE_LEVEL - 1, 1) == LOWEST_LEVEL


def test_feature_levels_more_than_one_apart_are_incompatible() -> None:
    compatible = [not why_incompatible(FEATURE_LEVEL, other) for other in range(FEATURE_LEVEL + 3)]
    assert compatible == [
        level > 0 and abs(level - FEATURE_LEVEL) <= 1 for level in range(FEATURE_LEVEL + 3)
    ]
    assert why_incompatible(2, 4), "a member pinned to a level counts as that level"


def test_outdated_feature_level_error_suggests_an_upgrade() -> None:
    assert why_too_low(1, 1, "member 3") == why_too_low(2, 1, "member 3") == ""
    assert why_too_low(1, 2, "member 3") == (
        "feature level 2 is in use in this ensemble, but member 3 supports only 1: "
        "upgrade it to a release that supports level 2"
    )


def test_level_can_rise_only_if_every_member_supports_it() -> None:
    assert not why_not_raise(5, {1: 5, 2: 6})
    assert why_not_raise(5, {1: 5, 2: 4, 3: 0}).endswith(
        "member 2 supports only level 4, member 3 is unreachable"
    )
