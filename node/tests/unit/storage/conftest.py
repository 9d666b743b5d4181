import pytest
from tests.unit.storage.log_fixture import LogFixture


@pytest.fixture
def log() -> LogFixture:
    return LogFixture()
