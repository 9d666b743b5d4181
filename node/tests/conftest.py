"""Settings shared by all node tests."""

import pytest
from hypothesis import HealthCheck, settings

from harness.cluster import forking

# Disable Hypothesis's timing checks, which fail spuriously on a busy machine.
settings.register_profile(
    "any_machine", deadline=None, suppress_health_check=[HealthCheck.too_slow]
)
settings.load_profile("any_machine")


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item: pytest.Item) -> None:
    """Choose how the test and the fixtures that it creates start nodes and commands."""
    forking.enabled = not any(map(item.get_closest_marker, ("real_command", "compat")))
