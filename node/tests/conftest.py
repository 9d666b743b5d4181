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
    """Collect in-memory nodes between modules, so that their engines are not dropped on another thread."""
    gc.collect()
