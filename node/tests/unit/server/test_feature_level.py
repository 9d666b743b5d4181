"""Neighbouring releases work together, and nothing is written that one of them cannot read."""

from raftkeeper.server.ensemble.feature_level import (
    FEATURE_LEVEL,
    LEVELS,
    LOWEST_LEVEL,
    level_of_all,
    why_incompatible,
    why_too_low,
)


def test_the_table_of_levels_has_no_gaps() -> None:
    """Each says what it brought; the last is this release's, the one before is the lowest it works beside."""
    assert sorted(LEVELS) == list(range(1, FEATURE_LEVEL + 1))
    assert LOWEST_LEVEL == max(FEATURE_LEVEL - 1, 1)


def test_only_neighbouring_releases_meet() -> None:
    """Members are updated one release at a time."""
    meet = [not why_incompatible(FEATURE_LEVEL, other) for other in range(FEATURE_LEVEL + 3)]
    assert meet == [
        level > 0 and abs(level - FEATURE_LEVEL) <= 1 for level in range(FEATURE_LEVEL + 3)
    ]
    assert why_incompatible(2, 4), "one that is held at a level is no more than that"


def test_who_speaks_less_than_what_is_in_use_is_told_what_to_start() -> None:
    """Not before it is in use."""
    assert why_too_low(1, 1, "member 3") == why_too_low(2, 1, "member 3") == ""
    assert why_too_low(1, 2, "member 3") == (
        "feature level 2 is in use in this ensemble, but member 3 supports only 1: "
        "upgrade it to a release that supports level 2"
    )


def test_a_new_form_waits_for_the_last_member() -> None:
    """One of the release before, or that is not linked, holds it back; a newer one does not."""
    assert level_of_all(5, [5, 4]) == 4
    assert level_of_all(5, [5, 0]) == 0
    assert level_of_all(5, [5, 6]) == 5
    assert level_of_all(5, []) == 5
