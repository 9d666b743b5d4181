"""Tests for the lease checker, which reports any node that responds to an expired session."""

import pytest

from harness.faults.ensemble.lease_probe import LeaseChecker


@pytest.mark.parametrize(
    ("seen", "seen_zxid", "sent_us", "violations"),
    [
        pytest.param([], 6, 21, ["holder"], id="request after the expiry"),
        pytest.param([], 6, 19, [], id="response in flight during the expiry"),
        pytest.param([], 4, 21, [], id="observer has not applied the create"),
        pytest.param(["holder"], 6, 21, [], id="session is alive"),
    ],
)
def test_checker_detects_a_response_after_session_expiry(
    seen: list[str], seen_zxid: int, sent_us: int, violations: list[str]
) -> None:
    checker = LeaseChecker()
    checker.created("holder", zxid=5)
    checker.listed("observer", seen, zxid=seen_zxid, sent_us=10, received_us=20)
    checker.listed("holder", ["holder"], zxid=5, sent_us=sent_us, received_us=30)
    assert list(checker.violations) == violations
