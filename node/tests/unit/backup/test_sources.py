"""Tests of which members a backup may come from."""

from typing import cast

import pytest

from raftkeeper.backup.operations import is_source
from raftkeeper.protocol.admin_models.ensemble import Status
from raftkeeper.protocol.serving_state import BEHIND


@pytest.mark.parametrize(
    ("state", "reason", "expected"),
    [
        ("serving", "", True),
        ("no_quorum", "no leader", True),
        ("catching_up", BEHIND, True),
        ("catching_up", "replaying the log: entry 7", False),
        ("diverged", "the digests differ", False),
    ],
)
def test_member_that_is_behind_is_a_source_but_not_one_that_replays(
    state: str, reason: str, *, expected: bool
) -> None:
    assert is_source(cast("Status", {"state": state, "reason": reason})) is expected
