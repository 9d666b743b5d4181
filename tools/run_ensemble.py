"""Run a local ensemble and its web console until Ctrl-C (`make run NODES=3`).

The nodes' logs go to standard error, prefixed with the member ID. Once the ensemble is ready, this
prints each node's PID, so that you can kill one to try out a failover, and the variables that the
command line needs.
"""

import argparse
import shlex
import signal
import subprocess
import sys
import threading
import time
from contextlib import closing
from http import HTTPStatus
from http.client import HTTPConnection, HTTPException
from pathlib import Path
from typing import IO

# All ports are computed as offsets from the first node's client port. To run several ensembles at once, give each
# one a different client port.
PEER_PORT_OFFSET = 2888 - 2181
# The first node has the default admin port, where the command line looks for it.
ADMIN_PORT_OFFSET = 8081 - 2181
CONSOLE_PORT_OFFSET = 8090 - 2181
HTTP_PORT_OFFSET = 8091 - 2181
NODES_MAX = 9
READY_TIMEOUT_S = 60
POLL_INTERVAL_S = 0.1


def main() -> int:
    """Start the nodes, wait for them, and return the highest exit code."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--nodes", type=int, default=3, choices=range(1, NODES_MAX + 1))
    parser.add_argument("--port", type=int, default=2181, help="client port of the first node")
    parser.add_argument("--data", type=Path, default=Path("data"))
    arguments, server_flags = parser.parse_known_args()
    first = arguments.port
    numbers = range(1, arguments.nodes + 1)
    peer_port, http_port = first + PEER_PORT_OFFSET, first + HTTP_PORT_OFFSET
    admin_port = first + ADMIN_PORT_OFFSET
    members = ",".join(f"{number}=127.0.0.1:{peer_port + number - 1}" for number in numbers)
    token_file = make_secret(arguments.data / "admin-token")
    secret_file = make_secret(arguments.data / "peer.secret")
    processes = []
    for number in numbers:
        command = [sys.executable, "-m", "raftkeeper", "server"]
        command += ["--client-port", str(first + number - 1)]
        command += ["--storage-data-dir", str(arguments.data / str(number))]
        command += ["--http-port", str(http_port + number - 1)]
        command += ["--peer-port", str(peer_port + number - 1)]
        command += ["--admin-port", str(admin_port + number - 1)]
        command += ["--admin-token-file", str(token_file)]
        command += ["--peer-secret-file", str(secret_file)]
        command += ["--ensemble-members", members, "--ensemble-member", str(number)]
        command += ["--ensemble-bootstrap", "true", "--log-format", "console", *server_flags]
        process = subprocess.Popen(command, stderr=subprocess.PIPE, text=True)
        threading.Thread(target=relay, args=(number, process.stderr), daemon=True).start()
        processes.append(process)
    clients = ",".join(f"127.0.0.1:{first + number - 1}" for number in numbers)
    endpoints = ",".join(f"127.0.0.1:{admin_port + number - 1}" for number in numbers)
    # Run the web console as a separate process, so that it stays up when a node stops. The console exits when its
    # stdin is closed.
    command = [sys.executable, "-m", "raftkeeper", "console", "--exit-with-stdin"]
    command += ["--port", str(first + CONSOLE_PORT_OFFSET), "--server", clients]
    command += ["--endpoints", endpoints, "--token-file", str(token_file)]

    def stop(*_: object) -> None:
        for process in processes:
            if process.poll() is None:
                process.send_signal(signal.SIGTERM)

    signal.signal(signal.SIGINT, stop)
    signal.signal(signal.SIGTERM, stop)
    is_ready = wait_until_ready(processes, http_port)
    if all(process.poll() is not None for process in processes):
        return wait_for_exit(processes)
    with subprocess.Popen(
        command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
    ) as console:
        assert console.stdout is not None
        link = console.stdout.readline().rstrip()
        # Print this last and in one piece, so that the logs of the startup neither split it nor scroll it away.
        lines = [
            "",
            "The ensemble is ready." if is_ready else "Not every node is ready; see above.",
        ]
        for number, process in enumerate(processes, 1):
            lines.append(f"Node {number}: 127.0.0.1:{first + number - 1}, process {process.pid}")
        lines += [
            link,
            "",
            "To use the command line in another terminal, run:",
            f"export RAFTKEEPER_SERVERS={clients}",
            f"export RAFTKEEPER_ADMIN_ENDPOINTS={endpoints}",
            f"export RAFTKEEPER_ADMIN_TOKEN_FILE={shlex.quote(str(token_file))}",
        ]
        print("\n".join(lines), flush=True)
        threading.Thread(target=relay_links, args=(console.stdout,), daemon=True).start()
        exit_code = wait_for_exit(processes)
        # Stop the console before its standard output is closed, which would wait for the thread that reads it.
        console.terminate()
    return exit_code


def wait_until_ready(processes: list[subprocess.Popen[str]], first_http_port: int) -> bool:
    """Wait until every node accepts sessions. Return False if one exits, or after READY_TIMEOUT_S."""
    ports = range(first_http_port, first_http_port + len(processes))
    deadline = time.monotonic() + READY_TIMEOUT_S
    while time.monotonic() < deadline:
        if any(process.poll() is not None for process in processes):
            return False
        if all(is_node_ready(port) for port in ports):
            return True
        time.sleep(POLL_INTERVAL_S)
    return False


def is_node_ready(http_port: int) -> bool:
    with closing(HTTPConnection("127.0.0.1", http_port, timeout=1)) as connection:
        try:
            connection.request("GET", "/health/ready")
            return connection.getresponse().status == HTTPStatus.OK
        except (OSError, HTTPException):
            return False


def wait_for_exit(processes: list[subprocess.Popen[str]]) -> int:
    """Wait for every node to exit, and return the highest exit code."""
    return max(abs(process.wait()) for process in processes)


def make_secret(file: Path) -> Path:
    """Create a secret file unless it exists, and return its absolute path."""
    file.parent.mkdir(parents=True, exist_ok=True)
    if not file.exists():
        command = [sys.executable, "-m", "raftkeeper", "secret", "create", str(file)]
        subprocess.run(command, check=True)
    return file.absolute()


def relay(number: int, lines: IO[str] | None) -> None:
    """Copy a node's log lines to standard error, prefixed with its member ID."""
    for line in lines or ():
        sys.stderr.write(f"{number} | {line}")


def relay_links(lines: IO[str]) -> None:
    """Print the links that the console announces after each sign-in."""
    for line in lines:
        print(line, end="", flush=True)


if __name__ == "__main__":
    sys.exit(main())
