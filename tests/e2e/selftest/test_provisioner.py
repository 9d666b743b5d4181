"""Tests of the local volume provisioner."""

import pytest

from e2e.providers.local.provisioner import bytes_of


@pytest.mark.parametrize(
    ("text", "value"),
    [("1024", 1024), ("1Ki", 1024), ("2Gi", 2 << 30), ("500M", 500_000_000), ("1.5Gi", 3 << 29)],
)
def test_quantities_are_converted_to_bytes(text: str, value: int) -> None:
    assert bytes_of(text) == value
