"""A wrapper for running kubectl.

The plugin uses kubectl for `exec` and `port-forward`, because kubectl supports every kind of kubeconfig.
"""

import subprocess
from collections.abc import Sequence
from dataclasses import dataclass

from raftkeeper_operator.plugin.resources_api import RequestFailed

CALL_TIMEOUT_S = 60.0


@dataclass(frozen=True, slots=True)
class Kubectl:
    """Runs kubectl with the flags that select the user's kubeconfig, context and namespace."""

    command: Sequence[str] = ("kubectl",)

    def call(self, *arguments: str, stdin: str = "") -> str:
        """Run kubectl and return its output. Raise RequestFailed if it fails."""
        with self.start(*arguments, stderr=subprocess.PIPE) as process:
            try:
                output, errors = process.communicate(stdin, CALL_TIMEOUT_S)
            except subprocess.TimeoutExpired:
                process.kill()
                raise RequestFailed(
                    f"kubectl {arguments[0]} did not finish within {CALL_TIMEOUT_S:g}s"
                ) from None
        if process.returncode:
            raise RequestFailed(f"kubectl {arguments[0]} failed: {errors.strip()}")
        return output

    def start(self, *arguments: str, stderr: int | None = None) -> subprocess.Popen[str]:
        """Start kubectl with pipes for its input and output."""
        try:
            return subprocess.Popen(
                [*self.command, *arguments],
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=stderr,
                text=True,
            )
        except OSError as error:
            raise RequestFailed(f"cannot run kubectl: {error.strerror}; add it to PATH") from error
