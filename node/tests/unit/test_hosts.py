"""Checks that the runbook and the example unit work on hosts, without Kubernetes."""

import re
from configparser import ConfigParser

import pytest

from harness.guides import DOCUMENTS
from raftkeeper.protocol.problems import Runbook

KUBERNETES = re.compile(
    r"kubectl|\bpods?\b|\bSecret\b|resources\.limits|storage\.\w+\.size", re.IGNORECASE
)
HOST_COMMAND = re.compile(r"(?m)(^ *|`)(raftkeeper|systemctl|journalctl) \S")


@pytest.mark.parametrize("name", Runbook)
def test_page_that_status_links_has_steps_without_kubernetes(name: Runbook) -> None:
    page = (DOCUMENTS / "runbook" / f"{name}.md").read_text()
    if not (KUBERNETES.search(page) or "Kubernetes" in page):
        return  # The whole page applies everywhere.
    steps = page.partition("\n## Without Kubernetes\n")[2].partition("\n## ")[0]
    assert HOST_COMMAND.search(steps), "expected commands under '## Without Kubernetes'"
    assert not KUBERNETES.search(steps)


def test_systemd_never_gives_up_on_the_example_unit() -> None:
    unit = ConfigParser()
    unit.read(DOCUMENTS.parent / "examples/raftkeeper.service")
    assert (unit["Service"]["Restart"], unit["Unit"]["StartLimitIntervalSec"]) == ("always", "0")
