"""Fixtures and settings shared by all node tests."""

import gc

import pytest
from hypothesis import HealthCheck, settings

# Disable Hypothesis's timing checks, which fail spuriously on a busy machine.
settings.register_profile(
    "any_machine", deadline=None, suppress_health_check=[HealthCheck.too_slow]
)
settings.load_profile("any_machine")


@pytest.fixture(scope="module", autouse=True)
def _no_garbage() -> None:
    """Run the garbage collector between modules, so that leftover engines are not freed on another thread."""
    gc.collect()
