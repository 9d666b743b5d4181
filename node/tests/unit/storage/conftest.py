"""What tests of storage share."""

import pytest
from tests.unit.storage.log_fixture import LogFixture


@pytest.fixture
def bench() -> LogFixture:
    return LogFixture()
