"""Tests that the console recognizes a lock that Curator holds."""

import re
from pathlib import Path

import pytest
from tests.compat.java import curator_client

from harness.cluster import Node
from harness.console import run_console
from harness.console_client import ConsoleClient
from harness.kazoo_client import kazoo_client

pytestmark = [pytest.mark.compat, pytest.mark.timeout(600)]

CHECK = "lock-and-watch-survive-a-restart"
ROOT = f"/curator/{CHECK}"


class Onlooker:
    """Reads the console's pages while the Curator program holds its lock and waits for a restart."""

    def __init__(self, node: Node, console: ConsoleClient) -> None:
        self.address = node.address
        self._console = console

    def restart(self) -> None:
        with kazoo_client(self.address) as client:
            (name,) = client.get_children(f"{ROOT}/lock")
            self.path = f"{ROOT}/lock/{name}"
            self.host, stat = client.get(self.path)
        self.session = hex(stat.ephemeralOwner)
        self.locks = [
            self._console.fetch(page)
            for page in (f"/tree?path={ROOT}/lock", f"/lock?path={self.path}")
        ]
        self.deletion = self._console.fetch("/delete?path=/curator")


def test_curator_lock_is_in_the_lock_view_and_in_the_warning_of_a_delete(tmp_path: Path) -> None:
    curator_client.compile_program(tmp_path)
    with Node(admin=True) as node, run_console(node) as next_link:
        seen = Onlooker(node, ConsoleClient(next_link()))
        outcome = curator_client.run(seen, tmp_path, CHECK)
    assert outcome.exit_code == 0, outcome.lines
    for page in seen.locks:
        assert "1 holder, 0 waiters" in page
        (row,) = re.findall(r">Holder<.*?</tr>", page, re.DOTALL)
        assert seen.session in row
        assert seen.host.decode() in row
    assert f"of live sessions, which cannot be restored: {seen.path}." in seen.deletion
