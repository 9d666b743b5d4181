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
from concurrent.futures import ProcessPoolExecutor
from contextlib import closing
from http import HTTPStatus
from http.client import HTTPConnection, HTTPException
from multiprocessing import get_context
from pathlib import Path
from typing import IO

from raftkeeper.backup.inspection import InspectionError, Inspector

DEFAULT_PORT = 2181
DEFAULT_DATA = Path("data")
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
    parser.add_argument(
        "--port", type=int, default=DEFAULT_PORT, help="client port of the first node"
    )
    parser.add_argument("--data", type=Path, default=DEFAULT_DATA)
    arguments, server_flags = parser.parse_known_args()
    check_size(arguments.nodes, arguments.port, arguments.data)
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


def check_size(nodes: int, port: int, data: Path) -> None:
    """Exit if `data` holds an ensemble of another size, because only the first start sets the membership."""
    # An inspection keeps the directory locked until its process exits.
    with ProcessPoolExecutor(max_workers=1, mp_context=get_context("spawn")) as pool:
        sizes = pool.submit(allowed_sizes, data).result()
    if nodes in sizes:
        return
    expected = sizes[-1] if nodes > sizes[-1] else sizes[0]
    sys.exit(
        f"make: NODES is {nodes}, but {data} holds an ensemble of {expected} nodes.\n"
        "To start that ensemble, run:\n"
        f"  {make_command(expected, port, data)}\n"
        f"To keep its data, and start a separate ensemble of {nodes} nodes, run:\n"
        f"  {make_command(nodes, port, data / f'{nodes}-nodes')}"
    )


def allowed_sizes(data: Path) -> range:
    """Return the numbers of nodes that start every member in `data`, and no node beyond the membership.

    Counting the directories would not do, because an interrupted first start leaves some that belong to no ensemble.
    """
    any_size = range(1, NODES_MAX + 1)
    needed = []
    node_by_incarnation = {}
    members_by_index = {}
    for number in any_size:
        try:
            found = Inspector(data / str(number)).run()
        except InspectionError as error:
            if isinstance(error.__cause__, BlockingIOError):
                needed.append(number)  # the node is running
            continue  # if the directory is unusable, its node reports that
        if found.identity is not None:
            node_by_incarnation[found.identity.incarnation] = number
        if found.membership is not None:
            index, membership = found.membership
            members_by_index[index] = membership.members

    # A member that was down may have an outdated membership.
    members = members_by_index[max(members_by_index)] if members_by_index else ()
    incarnations = {member.incarnation for member in members}
    needed += [
        number for incarnation, number in node_by_incarnation.items() if incarnation in incarnations
    ]
    if not needed:
        return any_size
    # A member without a directory may have lost it, and need a node for its replacement, or may run elsewhere.
    smallest = max(needed)
    largest = max(smallest, len(members))
    if largest == 1:
        return any_size  # `make run NODES=1` would start a standalone node, on other data
    return range(smallest, largest + 1)


def make_command(nodes: int, port: int, data: Path) -> str:
    """Return the command that starts an ensemble, without the variables that have their defaults."""
    command = ["make", "run", f"NODES={nodes}"]
    if port != DEFAULT_PORT:
        command.append(f"PORT={port}")
    if data != DEFAULT_DATA:
        command.append(f"DATA={data}")
    return shlex.join(command)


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
        except OSError, HTTPException:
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
