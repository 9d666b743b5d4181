"""Runs `raftkeeper console` as a user would."""

import json
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from harness.cluster.node import Node


@contextmanager
def run_console(node: Node, *flags: str) -> Iterator[Callable[[], str]]:
    """Start a web console for `node`, and yield a function that returns a sign-in link."""
    command = [
        *(sys.executable, "-m", "raftkeeper", "console", "--port=0", "--json", "--exit-with-stdin"),
        *(f"--endpoints={node.host}:{node.admin_port}", f"--token-file={node.token_file}"),
        *("--timeout=10", *flags),
    ]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        assert process.stdin is not None
        assert process.stdout is not None
        output = process.stdout
        try:
            yield lambda: json.loads(output.readline())["url"]
            process.stdin.close()
            assert process.wait(60) == 0
        finally:
            process.kill()


class NodeWithConsole(Node):
    """A node that starts its own console."""

    def command(self) -> list[str]:
        return [*super().command(), "--console"]
