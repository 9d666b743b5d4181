"""Tests that a timeout of the test harness says what it waited for."""

from pathlib import Path

import pytest

from harness.polling import WaitTimeoutError, async_wait_until, wait_until


def test_timeout_quotes_a_condition_without_a_description() -> None:
    leaders: list[int] = []
    with pytest.raises(WaitTimeoutError, match=r"len\(leaders\) == 1.* at test_harness_polling"):
        wait_until(lambda: len(leaders) == 1, timeout_s=0)


async def test_timeout_names_the_object_of_a_method(tmp_path: Path) -> None:
    with pytest.raises(WaitTimeoutError, match=r"exists of .*/marker"):
        await async_wait_until((tmp_path / "marker").exists, timeout_s=0)
