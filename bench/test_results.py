"""Tests of the names under which the benchmarks save their runs."""

import importlib
import sys

import pytest
from latency.__main__ import SCENARIOS
from latency.parts import PARTS, PUBLISHED_PARTS
from page.text import NAMES


@pytest.mark.parametrize(
    ("module", "arguments", "suffix"),
    [
        ("many_clients", "--each 100", "-each"),
        ("many_clients", "--each 100 --members 21", "-each"),
        ("many_clients", "--sasl --tls --each 100 --members 5", "-members-each-tls-sasl"),
        ("failover.__main__", "", ""),
        ("failover.__main__", "--only raftkeeper", "-only"),
        ("failover.__main__", "--transfers 0", "-transfers"),
        ("failover.availability.__main__", "--rounds 1", ""),
        ("failover.availability.__main__", "--only disk", "-only"),
        ("latency.__main__", "--only zones sweep", ""),
        ("latency.__main__", "--only local --directory /dev/shm", "-directory"),
        ("trees.__main__", "--only member", ""),
        ("trees.__main__", "--only member --millions 1 2", "-millions"),
        ("trees.__main__", "--directory /dev/shm", "-directory"),
    ],
)
def test_run_that_the_page_does_not_describe_gets_another_name(
    monkeypatch: pytest.MonkeyPatch, module: str, arguments: str, suffix: str
) -> None:
    monkeypatch.setattr(sys, "argv", [module, *arguments.split()])
    assert importlib.import_module(module).parse_options().suffix == suffix


def test_unpublished_part_does_not_take_the_name_of_a_published_run() -> None:
    unpublished = [part.name for part in PARTS if part not in PUBLISHED_PARTS]
    assert {*unpublished, *SCENARIOS} & set(NAMES) == set()
