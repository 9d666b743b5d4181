"""Extracts commands from the documentation and runs them, so that tests run what readers see."""

import base64
import os
import re
import signal
import subprocess
import threading
from collections.abc import Callable, Mapping
from pathlib import Path
from socketserver import StreamRequestHandler, ThreadingTCPServer
from tempfile import TemporaryFile
from textwrap import dedent

DOCUMENTS = Path(__file__).resolve().parents[2] / "docs"

SCRIPT_TIMEOUT_S = 600.0

CALL = r"""
call_test() {
  local test status
  exec {test}<>"/dev/tcp/127.0.0.1/$TEST_PORT"
  printf '%s\0' "$@" | base64 -w0 >&$test
  echo >&$test
  read -r status <&$test
  if [ "$status" = 0 ]; then cat <&$test; else cat <&$test >&2; fi
  exec {test}<&-
  return "$status"
}
"""
"""A shell function that sends its arguments to `run_script`, and returns the result."""


def shell_blocks(page: str, heading: str) -> list[str]:
    """Return the `sh` blocks under a second-level heading. `page` is relative to `docs`."""
    return code_blocks(page, heading, "sh")


def code_blocks(page: str, heading: str, language: str) -> list[str]:
    """Return the blocks of one language under a second-level heading. `page` is relative to `docs`."""
    section = (DOCUMENTS / page).read_text().partition(f"\n## {heading}\n")[2].partition("\n## ")[0]
    blocks = re.findall(rf"(?ms)^ *```{language}\n(.*?)^ *```", section)
    assert blocks, f"{page} has no {language} block under {heading!r}"
    return [dedent(block) for block in blocks]


def clickhouse_session_timeout_ms() -> int:
    """Return the session timeout in the configuration of the ClickHouse guide."""
    page = (DOCUMENTS / "applications/clickhouse.md").read_text()
    (timeout_ms,) = re.findall(r"<session_timeout_ms>(\d+)<", page)
    return int(timeout_ms)


def run_script(
    script: str, directory: Path, commands: Mapping[str, Callable[..., str | None]]
) -> str:
    """Run a Bash script in `directory`, assert that all its commands succeed, and return its output.

    `commands` replaces programs such as `systemctl` with functions of the test. They receive the arguments, return the
    output, and fail by raising an exception.
    """

    class Handler(StreamRequestHandler):
        def handle(self) -> None:
            name, *arguments, _ = base64.b64decode(self.rfile.readline()).decode().split("\0")
            try:
                result = f"0\n{commands[name](*arguments) or ''}"
            except Exception as error:  # The script decides whether the failure matters.
                result = f"1\n{name} {arguments}: {error!r}\n"
            self.wfile.write(result.encode())

    functions = [f'{name}() {{ call_test {name} "$@"; }}' for name in commands]
    text = "\n".join([CALL, *functions, "set -eo pipefail", script])
    with ThreadingTCPServer(("127.0.0.1", 0), Handler) as server, TemporaryFile("w+") as errors:
        threading.Thread(target=server.serve_forever, args=(0.02,), daemon=True).start()
        with subprocess.Popen(
            ["bash", "-ac", text],
            cwd=directory,
            env={**os.environ, "TEST_PORT": str(server.server_address[1])},
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=errors,
            text=True,
            start_new_session=True,
        ) as shell:
            try:
                output, _ = shell.communicate(timeout=SCRIPT_TIMEOUT_S)
            finally:
                if shell.poll() is None:
                    os.killpg(shell.pid, signal.SIGKILL)
                server.shutdown()
        errors.seek(0)
        assert shell.returncode == 0, f"{output}\n{errors.read()}"
    return output
