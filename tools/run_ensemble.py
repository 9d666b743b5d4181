"""Run a local ensemble and its web console until Ctrl-C (`make run NODES=3`).

Prints each node's PID, so that you can kill one to try out a failover. The nodes' logs go to
standard error, prefixed with the member ID.
"""

import argparse
import shlex
import signal
import subprocess
import sys
import threading
from pathlib import Path
from typing import IO

# All ports are computed as offsets from the first node's client port. To run several ensembles at once, give each
# one a different client port.
PEER_PORT_OFFSET = 2888 - 2181
HTTP_PORT_OFFSET = 8080 - 2181
CONSOLE_PORT_OFFSET = 8090 - 2181
ADMIN_PORT_OFFSET = 8091 - 2181
NODES_MAX = 9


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
        print(f"node {number}: 127.0.0.1:{first + number - 1}, process {process.pid}")
        threading.Thread(target=relay, args=(number, process.stderr), daemon=True).start()
        processes.append(process)
    clients = ",".join(f"127.0.0.1:{first + number - 1}" for number in numbers)
    endpoints = ",".join(f"127.0.0.1:{admin_port + number - 1}" for number in numbers)
    print("To use the command line in another terminal, run:")
    print(f"  export RAFTKEEPER_SERVERS={clients}")
    print(f"  export RAFTKEEPER_ADMIN_ENDPOINTS={endpoints}")
    print(f"  export RAFTKEEPER_ADMIN_TOKEN_FILE={shlex.quote(str(token_file))}", flush=True)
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
    with subprocess.Popen(command, stdin=subprocess.PIPE):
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


if __name__ == "__main__":
    sys.exit(main())
