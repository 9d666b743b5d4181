"""Tests the shape of the tree, and that the benchmark notices what it must fail on."""

from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from statistics import fmean

import pytest

from harness.cluster import Node
from harness.polling import wait_until
from raftkeeper.protocol import wire

from . import shape, writers
from .report import Report, Step


@pytest.fixture
def node(tmp_path: Path) -> Iterator[Node]:
    with Node(tmp_path) as node:
        yield node


def test_shape_has_the_published_averages() -> None:
    tree = dict(znode for number in (0, 1, 110_999) for znode in shape.generate_table(number))
    parents, _, names = zip(*(path.rpartition("/") for path in tree), strict=True)
    assert len(tree) == 3 * shape.ZNODES_PER_TABLE
    assert fmean(map(len, names)) == pytest.approx(23.7, rel=0.01)
    assert fmean(map(len, tree)) == pytest.approx(115.1, rel=0.01)
    assert fmean(map(len, tree.values())) == pytest.approx(46.5, rel=0.01)
    assert fmean(map(bool, tree.values())) == pytest.approx(0.57, rel=0.01)
    wide_share = Counter(parents)[shape.WIDE_PARENT] / len(tree)
    assert wide_share == pytest.approx(11_750_268 / 111_360_784, rel=0.01)


def test_tree_grows_in_steps_and_its_sample_notices_a_change(node: Node) -> None:
    shape.grow(node, 0, 1000)
    shape.grow(node, 1000, 2000)
    assert shape.count_znodes(node) == 2000
    sample = shape.hash_sample(node, 2000)
    with pytest.raises(RuntimeError, match="cannot create a table"):
        shape.grow(node, 1000, 2000)
    assert shape.hash_sample(node, 2000) == sample
    with shape.open_session(node) as client:
        client.set(*shape.generate_table(0)[-1])
    assert shape.hash_sample(node, 2000) != sample


def test_rejected_writes_fail_the_step(node: Node) -> None:
    step = Step("load", 0)
    with writers.writing(step, [node]), shape.open_session(node) as client:
        deleted = client.call(wire.DELETE, wire.delete_body(writers.PATH))
        wait_until(lambda: client.exists("/").zxid > deleted.zxid, "another write has arrived")
    assert any("rejected writes" in failure for failure in step.failures)


def test_exception_ends_the_part_only_in_an_essential_step() -> None:
    report = Report()
    with report.step("backup", 0):
        raise OSError("disk full")
    assert report.has_failed
    with pytest.raises(OSError, match="disk full"), report.step("fill", 0, is_essential=True):
        raise OSError("disk full")
    assert [step.failures for step in report.steps] == [["OSError: disk full"]] * 2
