"""Runs a Curator client in a pod without cluster DNS, to simulate a client outside Kubernetes."""

from dataclasses import dataclass
from pathlib import Path

from e2e.apps.java import QUICK, java_image
from e2e.apps.pods import execute, restricted_container, restricted_pod
from e2e.framework.api import Api, ApiError, path_of
from e2e.framework.provider import Provider
from e2e.framework.shell import CommandFailed

IMAGE = "localhost/curator:5.9"
POD = "curator"
JAVA = [
    *("java", "-Xmx64m", *QUICK, "-Dorg.slf4j.simpleLogger.defaultLogLevel=error"),
    *("-cp", "/curator/classes:/curator/jars/*", "Client"),
]


def image() -> Path:
    """Return the image archive: Debian with Java, plus Curator and the test client."""
    return java_image("curator", IMAGE, Path(__file__).with_name("Client.java"))


@dataclass(frozen=True, slots=True)
class Write:
    """A successful write, as reported by the Curator client."""

    number: int
    session: str
    servers: frozenset[str]
    """Curator's connection string at the time of the write."""


class Curator:
    """The pod that runs the Curator client.

    `last_write` and `login` raise AssertionError until the pod is running.
    """

    def __init__(self, provider: Provider, api: Api, namespace: str) -> None:
        self._provider = provider
        self._api = api
        self._namespace = namespace

    def start(self, servers: str = "") -> None:
        """Create the pod. If `servers` is given, the client keeps a session open and writes twice per second."""
        self._provider.load_image(image())
        args = [*JAVA, "write", servers] if servers else ["sleep", "infinity"]
        pod = restricted_pod(POD, [restricted_container(POD, IMAGE, args, "384Mi")])
        pod["spec"] |= {
            "restartPolicy": "Never",
            "dnsPolicy": "None",
            "dnsConfig": {"nameservers": ["127.0.0.1"]},
        }
        self._api.create("pods", self._namespace, pod)

    def last_write(self) -> Write:
        """Return the most recent successful write."""
        try:
            log = self._api.text(f"{path_of('pods', self._namespace, POD)}/log")
        except ApiError as error:
            raise AssertionError(str(error)) from error
        writes = [line.split() for line in log.splitlines() if line.startswith("wrote ")]
        assert writes, f"no write has succeeded: {log[-1000:]}"
        _, number, session, servers = writes[-1]
        return Write(int(number), session, frozenset(servers.split(",")))

    def login(self, server: str, *credentials: str) -> str:
        """Connect with an optional user and password, and return the SASL identity or an error code."""
        command = [*JAVA, "login", server, *credentials]
        try:
            return execute(self._provider, self._namespace, POD, *command, container=POD).strip()
        except CommandFailed as error:
            raise AssertionError(str(error)) from error
