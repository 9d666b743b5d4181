"""Tests that the timeline does not date an election by a member that was frozen during it."""

import time
from pathlib import Path

import pytest
from tests.integration.admin_caller import Caller

from harness.cluster.admin import AdminEnsemble
from harness.polling import wait_until
from raftkeeper.diagnostics.timeline import merge_events
from raftkeeper.protocol import admin_routes as routes
from raftkeeper.server.basics import limits


@pytest.mark.slow
def test_member_that_votes_after_its_thaw_only_finds_the_leader(tmp_path: Path) -> None:
    with AdminEnsemble(tmp_path) as ensemble:
        leader = ensemble.leader()
        successor, late = (number for number in ensemble.nodes if number != leader)
        frozen = ensemble.nodes[late]
        wait_until(lambda: frozen.events("ensemble.leader"))
        frozen.freeze()
        try:
            Caller(ensemble.nodes[leader])(routes.TRANSFER_LEADERSHIP, to=successor)
            time.sleep(limits.FROZEN_US / 1_000_000 + 0.5)  # the length of the freeze is the input
        finally:
            frozen.thaw()

        def reports() -> list[str]:
            entries = merge_events({late: Caller(frozen)(routes.EVENTS)})
            term = f"term {ensemble.status(successor)['term']}"
            return [entry.name for entry in entries if entry.message.endswith(term)]

        assert set(wait_until(reports)) == {"ensemble.leader_found"}
