"""Tests of how the timeline describes an administrator's requests."""

from dataclasses import fields

import pytest

from raftkeeper.admin.action_text import ACTIONS, describe_action, describe_outcome
from raftkeeper.protocol.admin_routes import ROUTES

UNDESCRIBED = {"timeout_ms", "role", "incarnation", "round", "imbalance"}
"""The parameters that do not help to explain an incident."""


def test_every_action_and_parameter_has_words() -> None:
    parameters = {
        name: {field.name for field in fields(route.request)} - UNDESCRIBED
        for name, route in ROUTES.items()
        if route.method != "GET"
    }
    assert {name: set(clauses) for name, (_, clauses) in ACTIONS.items()} == parameters


@pytest.mark.parametrize(
    ("operation", "parameters", "expected"),
    [
        ("promote_member", {"id": 5}, "promote member 5"),
        ("promote_member", {"id": 5, "force": True}, "promote member 5 (forced)"),
        ("update_member", {"id": 2, "priority": 0}, "update member 2, new priority 0"),
        ("update_member", {"id": 2, "zone": "{id}"}, 'update member 2, new zone "{id}"'),
        ("transfer_leadership", {"from_": 1}, "transfer leadership from member 1"),
        ("drain", {}, "drain this member"),
        ("drain", {"leadership": False}, "drain this member without a leadership transfer"),
        ("set_log_level", {"level": "debug"}, "set the log level to debug"),
        (
            "set_throttle",
            {"target": "0x1a", "requests_per_second": 5},
            "throttle client 0x1a to 5 requests/s for 10 min",
        ),
    ],
)
def test_action_names_the_parameters_in_use(
    operation: str, parameters: dict[str, object], expected: str
) -> None:
    assert describe_action(operation, ROUTES[operation].request(**parameters)) == expected


def test_invalid_request_is_described_without_its_parameters() -> None:
    assert describe_action("add_member", None) == "add a learner"


def test_request_that_may_take_effect_is_not_said_to_have_failed() -> None:
    assert describe_outcome("NOT_CAUGHT_UP") == "failed (not caught up)"
    assert describe_outcome("OUTCOME_UNKNOWN") == "outcome unknown"
