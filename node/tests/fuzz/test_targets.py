"""Run the fuzz targets on their seeds, without a fuzzer, to detect targets that no longer work."""

from contextlib import suppress

import pytest
from tests.fuzz.targets import TARGETS


@pytest.mark.parametrize("name", TARGETS)
def test_fuzz_seed_inputs_are_accepted(name: str) -> None:
    """Valid seeds must parse. Otherwise the fuzzer would be stuck at a header or checksum check."""
    seeds = list(TARGETS[name].seeds())
    assert seeds
    for seed in seeds:
        TARGETS[name].run(seed)


@pytest.mark.parametrize("name", TARGETS)
def test_corrupt_fuzz_input_raises_only_expected_errors(name: str) -> None:
    target = TARGETS[name]
    seed = next(target.seeds())
    for at, byte in enumerate(seed[:200]):
        with suppress(*target.rejections):
            target.run(seed[:at] + bytes([byte ^ 0xFF]) + seed[at + 1 :])


@pytest.mark.parametrize(
    ("name", "data"),
    [
        pytest.param("snapshot_file", b"[]", id="metadata is not an object"),
        pytest.param(
            "raftkeeper_cpp",
            b"\3\x28\xb5\x2f\xfd\xe0" + (1 << 60).to_bytes(8, "little"),
            id="zstd frame declares an exabyte",
        ),
    ],
)
def test_fuzz_regression_inputs_are_rejected_cleanly(name: str, data: bytes) -> None:
    """Each of these inputs once raised an exception that no caller handles."""
    with pytest.raises(TARGETS[name].rejections):
        TARGETS[name].run(data)
