"""Dashboards and alerts made for ZooKeeper find their data on a node's metrics page: the names that their queries
use, with ZooKeeper's types. What cannot be there is listed, with its reason, where people read about monitoring.
"""

from __future__ import annotations

import re
import urllib.request
from pathlib import Path

import pytest
from kazoo.client import KazooClient
from tests.compat.dashboard import ALERTS, panels

from harness.cluster import Ensemble, RaftKeeper, Server, ServerProfile, ZooKeeper

pytestmark = pytest.mark.compat

MONITORING = Path(__file__).parents[3] / "docs" / "operating" / "monitoring.md"


class Page:
    """What an ensemble of three shows in all, after some requests."""

    def __init__(self, kind: type[Server]) -> None:
        self.types: dict[str, str] = {}
        self.samples: set[str] = set()
        with Ensemble(
            server=kind, profile=ServerProfile(metrics=True, java_heap="300m")
        ) as ensemble:
            client = KazooClient(ensemble.address)
            client.start(timeout=30)
            client.create("/a", b"")
            client.get("/a", watch=print)
            client.set("/a", b"x")
            client.stop()
            client.close()
            for member in ensemble.members:
                self._read(f"http://127.0.0.1:{member.metrics_port}/metrics")

    def _read(self, url: str) -> None:
        with urllib.request.urlopen(url, timeout=10) as answer:
            text: str = answer.read().decode()
        self.types |= dict(line.split()[2:] for line in text.splitlines() if "# TYPE" in line)
        lines = (line for line in text.splitlines() if not line.startswith("#"))
        self.samples |= {re.split(r"[{ ]", line)[0] for line in lines}


@pytest.fixture(scope="module")
def node() -> Page:
    """Of RaftKeeper."""
    return Page(RaftKeeper)


def test_panels_have_data_but_for_those_that_the_manual_lists(node: Page) -> None:
    """And none of those has any: the reasons are up to date."""
    empty = {title for title, names in panels().items() if not names & node.samples}
    assert empty == listed_as_empty()


def test_alerts_have_data(node: Page) -> None:
    """Whoever relies on one would never hear that it cannot fire."""
    assert set(ALERTS) - node.samples == set()


def test_names_have_the_types_of_zookeeper(node: Page) -> None:
    """Where both have a name, it is the same kind of thing."""
    zookeeper = Page(ZooKeeper)
    shared = node.types.keys() & zookeeper.types.keys()
    assert {name: node.types[name] for name in shared} == {
        name: zookeeper.types[name] for name in shared
    }
    asked = set().union(*panels().values()) - node.samples
    assert asked & zookeeper.samples <= set().union(
        *(panels()[title] for title in listed_as_empty())
    )


def listed_as_empty() -> set[str]:
    """The first column of the table about panels without data."""
    _, _, section = MONITORING.read_text().partition("## ZooKeeper's dashboard")
    rows = re.findall(r"^\| ((?:`\w+`(?:, )?)+) \|", section.partition("\n## ")[0], re.MULTILINE)
    return {name for row in rows for name in re.findall(r"`(\w+)`", row)}
