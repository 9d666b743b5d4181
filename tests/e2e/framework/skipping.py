"""Pytest hooks that turn `Unsupported` from a test or fixture into a skip."""

from collections.abc import Iterator

import pytest

from e2e.framework.provider import Unsupported


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_setup() -> Iterator[None]:
    yield from _skip_unsupported()


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_call() -> Iterator[None]:
    yield from _skip_unsupported()


def _skip_unsupported() -> Iterator[None]:
    outcome = yield
    error = outcome.excinfo  # type: ignore[attr-defined]  # pluggy's Result is untyped
    if error is not None and isinstance(error[1], Unsupported):
        outcome.force_exception(pytest.skip.Exception(str(error[1])))  # type: ignore[attr-defined]
