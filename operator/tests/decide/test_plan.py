"""Tests for plans and operation IDs."""

from raftkeeper_operator.decide.plan import (
    Plan,
    PromoteLearner,
    TransferLeadership,
    act,
    operation_id,
    wait,
)


def test_operation_id_is_deterministic_and_differs_between_actions() -> None:
    first = operation_id("uid", 1, TransferLeadership(1, 2, 5))
    assert operation_id("uid", 1, TransferLeadership(1, 2, 5)) == first
    others = {
        operation_id("uid", 1, TransferLeadership(1, 2, 6)),
        operation_id("uid", 1, TransferLeadership(2, 1, 5)),
        operation_id("uid", 2, TransferLeadership(1, 2, 5)),
        operation_id("uid", 1, PromoteLearner(1, 2)),
    }
    assert first not in others
    assert len(others) == 4


def test_operation_id_fits_the_admin_api_length_limit() -> None:
    assert len(operation_id("u" * 36, 10**9, TransferLeadership(1, 2, 5, "t" * 500))) < 200


def test_plan_exposes_its_name_and_blockers() -> None:
    assert act(PromoteLearner(1, 2), "R", "m").name == "PromoteLearner"
    blocked = wait("R", "m")
    assert (blocked.name, blocked.blocked_by, blocked.idle) == ("Wait", ("m",), False)
    assert Plan(None, "Reconciled", "m").idle
