"""Command-line flags and their environment variables.

For example, `--lease-name` corresponds to RAFTKEEPER_OPERATOR_LEASE_NAME. Flags take precedence.
"""

import argparse
import socket
import uuid
from collections.abc import Mapping, Sequence
from dataclasses import dataclass

PREFIX = "RAFTKEEPER_OPERATOR_"


@dataclass(frozen=True, slots=True)
class Settings:
    """The settings of one operator process."""

    kubeconfig: str
    namespaces: tuple[str, ...]
    """Namespaces to watch. Empty means all."""
    lease_namespace: str
    lease_name: str
    identity: str
    listen: str
    port: int
    cluster_domain: str
    node_image: str
    """Default image repository for nodes."""
    runbook_base: str
    """Base URL under which the `docs` directory is published, for links in alerts."""
    user_ids: str
    """Default for spec.userIds."""
    concurrent_upgrades: int
    """Maximum number of clusters that may perform a rolling restart at the same time after an operator upgrade."""
    log_level: str
    log_format: str
    failpoint: str
    cluster_failpoints: bool
    """Whether failpoint annotations on clusters are honored."""


def read_settings(arguments: Sequence[str], environment: Mapping[str, str]) -> Settings:
    """Parse the flags and environment, exiting with a usage message if a value is invalid."""
    parser = argparse.ArgumentParser(
        prog="raftkeeper-operator",
        description="Run the RaftKeeper Kubernetes operator.",
        epilog="Each flag can also be set through an environment variable, for example "
        "RAFTKEEPER_OPERATOR_LEASE_NAME for --lease-name.",
    )

    def add(flag: str, default: str, text: str) -> None:
        name = PREFIX + flag.strip("-").replace("-", "_").upper()
        value = environment.get(name, default)
        parser.add_argument(flag, default=value, help=f"{text} (default: {default or 'none'})")

    add(
        "--kubeconfig",
        environment.get("KUBECONFIG", ""),
        "path to a kubeconfig file; not needed when running in a pod",
    )
    add("--namespaces", "", "comma-separated namespaces to watch; all namespaces if empty")
    add(
        "--lease-namespace",
        environment.get("POD_NAMESPACE", "default"),
        "namespace of the leader election Lease",
    )
    add(
        "--lease-name",
        "raftkeeper-operator",
        "name of the leader election Lease, shared by all replicas",
    )
    add("--identity", _identity(environment), "identity of this replica in leader election")
    add("--listen", "::", "listen address for health probes and metrics; :: is dual-stack")
    add("--port", "8080", "port for health probes and metrics")
    add("--cluster-domain", "cluster.local", "the Kubernetes cluster's DNS domain")
    add("--node-image", "localhost/raftkeeper", "default image repository for RaftKeeper nodes")
    add(
        "--runbook-base",
        "",
        "base URL of this release's published docs/ directory, used for runbook links in alerts",
    )
    add("--user-ids", "Fixed", "default value of a cluster's spec.userIds: Fixed or Platform")
    add(
        "--concurrent-upgrades",
        "1",
        "maximum number of clusters in a rolling restart at the same time after the operator is upgraded",
    )
    add("--log-level", "info", "log level: debug, info, warning or error")
    add("--log-format", "json", "log format: json or console")
    add("--failpoint", "", "crash the process at after:ACTION or before:ACTION (testing only)")
    add(
        "--cluster-failpoints",
        "false",
        "if true, honor the raftkeeper.io/failpoint annotation on clusters (testing only)",
    )
    given = parser.parse_args(arguments)
    if not str(given.port).isdecimal() or not 0 <= int(given.port) <= 65535:
        parser.error(f"--port {given.port}: expected a number between 0 (any) and 65535")
    if not given.concurrent_upgrades.isdecimal() or int(given.concurrent_upgrades) < 1:
        parser.error(f"--concurrent-upgrades {given.concurrent_upgrades}: expected 1 or more")
    if given.log_level not in {"debug", "info", "warning", "error"}:
        parser.error(f"--log-level {given.log_level}: expected debug, info, warning or error")
    if given.user_ids not in {"Fixed", "Platform"}:
        parser.error(f"--user-ids {given.user_ids}: expected Fixed or Platform")
    if given.log_format not in {"json", "console"}:
        parser.error(f"--log-format {given.log_format}: expected json or console")
    if given.cluster_failpoints not in {"true", "false"}:
        parser.error(f"--cluster-failpoints {given.cluster_failpoints}: expected true or false")
    namespaces = tuple(name.strip() for name in given.namespaces.split(",") if name.strip())
    read = {
        "namespaces": namespaces,
        "port": int(given.port),
        "concurrent_upgrades": int(given.concurrent_upgrades),
        "cluster_failpoints": given.cluster_failpoints == "true",
    }
    return Settings(**{**vars(given), **read})


def _identity(environment: Mapping[str, str]) -> str:
    """Return the pod name, which is stable across container restarts, or a random name outside Kubernetes."""
    return environment.get("POD_NAME") or f"{socket.gethostname()}-{uuid.uuid4().hex[:8]}"
