"""Tests that docs/reference/compatibility.md lists all tested software at the currently pinned versions."""

import re
from pathlib import Path

import pytest

from harness.guides import DOCUMENTS

HERE = Path(__file__).resolve().parent
PAGE = DOCUMENTS / "reference/compatibility.md"

NOT_ABOUT_SOFTWARE = {
    "test_apply_oracle.py",
    "test_authentication.py",
    "test_as_text.py",
    "test_audit_log.py",
    "test_bench.py",
    "test_translation.py",
    "test_java_files.py",
    "test_image_reverted.py",
    "java/test_curator_console.py",
    "takeover/test_logins.py",
    "test_compatibility_page.py",
}
"""Test files that need no row on the compatibility page."""

PINS = {
    "Curator": ("java/curator/pom.xml", "<curator.version>"),
    "kazoo": ("kazoo_suite/requirements.in", "kazoo=="),
    "go-zookeeper/zk": ("go/go.mod", "zk v"),
    "Java client": ("../../../tests/harness/cluster/pom.xml", "<zookeeper.version>"),
    "ZooKeeper": ("../../../tests/harness/cluster/pom.xml", "<zookeeper.version>"),
    "ClickHouse Keeper": ("../../../tests/harness/cluster/keeper-requirements.in", "chdb-core=="),
    "ClickHouse": ("clickhouse/requirements.in", "chdb-core=="),
    "HBase": ("sasl/hbase/pom.xml", "hbase-server"),
    "Kafka": ("sasl/kafka/pom.xml", "kafka_2.13"),
    "Flink": ("java/flink/pom.xml", "flink-runtime"),
}
"""For each name on the page, the file that pins its version, and the text that precedes the version there."""


@pytest.mark.parametrize("name", PINS)
def test_compatibility_page_names_the_pinned_version(name: str) -> None:
    file, marker = PINS[name]
    pinned = re.search(re.escape(marker) + r"\D*(\d[\w.]*)", (HERE / file).read_text())
    assert pinned, f"{marker!r} not found in {file}"
    named = re.findall(re.escape(name) + r" (\d+\.\d+\.\d+)", PAGE.read_text())
    assert set(named) == {pinned[1]}


def test_compatibility_page_lists_every_third_party_test_file() -> None:
    files = {str(path.relative_to(HERE)): path.read_text() for path in HERE.rglob("test_*.py")}
    needing = {name for name, text in files.items() if "pytest.mark.compat" in text}
    listed = re.findall(r"node/tests/compat/((?:\w+/)?test_\w+\.py)", PAGE.read_text())
    assert needing - NOT_ABOUT_SOFTWARE == set(listed)
