"""Checks the modules that both the node and the operator contain, because neither may import the other."""

from pathlib import Path

ROOT = Path(__file__).parents[2]


def test_operator_has_the_same_log_writer_as_the_node() -> None:
    node = ROOT / "node/python/raftkeeper/server/logs/background_writer.py"
    operator = ROOT / "operator/src/raftkeeper_operator/background_writer.py"
    assert operator.read_text() == node.read_text()


def test_operator_has_the_same_thread_dump_as_the_node() -> None:
    node = ROOT / "node/python/raftkeeper/thread_dump.py"
    operator = ROOT / "operator/src/raftkeeper_operator/thread_dump.py"
    assert operator.read_text() == node.read_text()
