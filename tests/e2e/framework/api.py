"""A minimal Kubernetes API client that works with plain JSON objects.

The tests send many small requests, and starting kubectl for each would use too much CPU.
"""

import http.client
import json
import re
import select
import ssl
import subprocess
import threading
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any
from urllib.parse import urlencode, urlsplit

from e2e.framework.shell import CommandFailed

# The API server can take several seconds to respond on a busy machine.
TIMEOUT_S = 30.0
PROXY_START_TIMEOUT_S = 30
MERGE = "application/merge-patch+json"
JSON = "application/json"
# Reject unknown fields, as kubectl does.
STRICT_VALIDATION = {"fieldValidation": "Strict"}

Object = dict[str, Any]

# For each resource type that the tests use: its API prefix, and whether the type is namespaced.
PATHS = {
    "nodes": ("/api/v1", False),
    "namespaces": ("/api/v1", False),
    "persistentvolumes": ("/api/v1", False),
    "pods": ("/api/v1", True),
    "events": ("/api/v1", True),
    "services": ("/api/v1", True),
    "secrets": ("/api/v1", True),
    "configmaps": ("/api/v1", True),
    "serviceaccounts": ("/api/v1", True),
    "resourcequotas": ("/api/v1", True),
    "endpoints": ("/api/v1", True),
    "persistentvolumeclaims": ("/api/v1", True),
    "deployments": ("/apis/apps/v1", True),
    "statefulsets": ("/apis/apps/v1", True),
    "daemonsets": ("/apis/apps/v1", True),
    "jobs": ("/apis/batch/v1", True),
    "leases": ("/apis/coordination.k8s.io/v1", True),
    "poddisruptionbudgets": ("/apis/policy/v1", True),
    "networkpolicies": ("/apis/networking.k8s.io/v1", True),
    "roles": ("/apis/rbac.authorization.k8s.io/v1", True),
    "rolebindings": ("/apis/rbac.authorization.k8s.io/v1", True),
    "clusterrolebindings": ("/apis/rbac.authorization.k8s.io/v1", False),
    "customresourcedefinitions": ("/apis/apiextensions.k8s.io/v1", False),
    "servicemonitors": ("/apis/monitoring.coreos.com/v1", True),
    "prometheusrules": ("/apis/monitoring.coreos.com/v1", True),
    "storageclasses": ("/apis/storage.k8s.io/v1", False),
    "raftkeeperclusters": ("/apis/raftkeeper.io/v1beta1", True),
    "raftkeeperbackups": ("/apis/raftkeeper.io/v1beta1", True),
    "raftkeeperbackupschedules": ("/apis/raftkeeper.io/v1beta1", True),
}


class ApiError(Exception):
    """The API server rejected a request."""

    def __init__(self, status: int, reason: str, message: str) -> None:
        super().__init__(f"{status} {reason}: {message}")
        self.status = status
        self.reason = reason
        self.message = message


def path_of(kind: str, namespace: str | None = None, name: str | None = None) -> str:
    """Return the API path of a collection or of one object."""
    base, namespaced = PATHS[kind]
    if namespace is not None and not namespaced:
        raise ValueError(f"{kind} are not namespaced")
    path = base + (f"/namespaces/{namespace}" if namespace is not None else "") + f"/{kind}"
    return path if name is None else f"{path}/{name}"


class Api:
    """A thread-safe API client with one connection per thread."""

    def __init__(self, url: str, context: ssl.SSLContext | None = None) -> None:
        self._url = urlsplit(url)
        self._context = context
        self._local = threading.local()

    def close(self) -> None:
        """Close the calling thread's connection."""
        existing: http.client.HTTPConnection | None = getattr(self._local, "connection", None)
        self._local.connection = None
        if existing is not None:
            existing.close()

    def get(self, kind: str, namespace: str | None, name: str) -> Object:
        return self.call("GET", path_of(kind, namespace, name))

    def find(self, kind: str, namespace: str | None, name: str) -> Object | None:
        """Return the object, or None if it does not exist."""
        try:
            return self.get(kind, namespace, name)
        except ApiError as error:
            if error.status == 404:
                return None
            raise

    def list(self, kind: str, namespace: str | None = None, selector: str = "") -> list[Object]:
        """List objects, optionally filtered by a label selector."""
        query = {"labelSelector": selector} if selector else {}
        items: list[Object] = self.call("GET", path_of(kind, namespace), query=query)["items"]
        return items

    def create(self, kind: str, namespace: str | None, body: Object) -> Object:
        return self.call("POST", path_of(kind, namespace), body, query=STRICT_VALIDATION)

    def patch(
        self, kind: str, namespace: str | None, name: str, body: Object, part: str = ""
    ) -> Object:
        """Apply a merge patch to an object or to its subresource `part`."""
        path = path_of(kind, namespace, name) + (f"/{part}" if part else "")
        return self.call("PATCH", path, body, query=STRICT_VALIDATION, content=MERGE)

    def delete(
        self, kind: str, namespace: str | None, name: str, *, grace_s: int | None = None
    ) -> None:
        """Request the deletion of an object, ignoring one that does not exist."""
        query = {} if grace_s is None else {"gracePeriodSeconds": str(grace_s)}
        try:
            self.call("DELETE", path_of(kind, namespace, name), query=query)
        except ApiError as error:
            if error.status != 404:
                raise

    def evict(self, pod: Object, *, dry_run: bool = False) -> bool:
        """Request the eviction of a pod, and return False if a disruption budget forbids it."""
        namespace, name = pod["metadata"]["namespace"], pod["metadata"]["name"]
        body = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": name}}
        query = {"dryRun": "All"} if dry_run else None
        try:
            self.call("POST", f"{path_of('pods', namespace, name)}/eviction", body, query=query)
        except ApiError as error:
            if error.status != 429:
                raise
            return False
        return True

    def watch(self, kind: str, version: str, *, seconds: int) -> Iterator[Object]:
        """Yield the watch events after resource version `version` for the given number of seconds."""
        query = {"watch": "1", "resourceVersion": version, "timeoutSeconds": str(seconds)}
        connection = self._connect(seconds + TIMEOUT_S)
        try:
            connection.request("GET", f"{path_of(kind)}?{urlencode(query)}")
            response = connection.getresponse()
            if response.status != 200:
                _fail(response.status, response.read())
            for line in response:
                event: Object = json.loads(line)
                yield event
        finally:
            connection.close()

    def text(self, path: str, query: dict[str, str] | None = None) -> str:
        """Return a non-JSON response, such as a log."""
        return self._request("GET", path, None, query or {}, JSON).decode(errors="replace")

    def post_text(self, path: str, body: str) -> str:
        """Post text through the API server's proxy and return the response."""
        return self._request("POST", path, body, {}, "text/plain").decode(errors="replace")

    def call(
        self,
        method: str,
        path: str,
        body: Object | None = None,
        *,
        query: dict[str, str] | None = None,
        content: str = JSON,
    ) -> Object:
        """Send a JSON request and return the response. Raise ApiError if it is rejected."""
        result: Object = json.loads(self._request(method, path, body, query or {}, content))
        return result

    def _request(
        self, method: str, path: str, body: Object | str | None, query: dict[str, str], content: str
    ) -> bytes:
        target = f"{path}?{urlencode(query)}" if query else path
        data = json.dumps(body) if isinstance(body, dict) else body
        for attempt in (1, 2):
            connection, fresh = self._connection()
            try:
                connection.request(method, target, data, {"Content-Type": content})
                response = connection.getresponse()
                payload = response.read()
            except http.client.HTTPException, OSError:
                self._local.connection = None
                connection.close()
                # If the connection was reused, the server may have closed it while it was idle. In that case, retry
                # once on a new connection.
                if fresh or attempt == 2:
                    raise
                continue
            if response.status >= 300:
                _fail(response.status, payload)
            return payload
        raise AssertionError("the second attempt returns or raises")

    def _connection(self) -> tuple[http.client.HTTPConnection, bool]:
        existing: http.client.HTTPConnection | None = getattr(self._local, "connection", None)
        if existing is not None:
            return existing, False
        self._local.connection = fresh = self._connect(TIMEOUT_S)
        return fresh, True

    def _connect(self, timeout_s: float) -> http.client.HTTPConnection:
        host, port = self._url.hostname or "", self._url.port
        if self._context is None:
            return http.client.HTTPConnection(host, port, timeout=timeout_s)
        return http.client.HTTPSConnection(host, port, timeout=timeout_s, context=self._context)


def _fail(status: int, payload: bytes) -> None:
    try:
        result = json.loads(payload)
    except ValueError:
        result = {"reason": "", "message": payload[:1000].decode(errors="replace")}
    raise ApiError(status, result.get("reason", ""), result.get("message", ""))


@contextmanager
def api_of(kubectl: list[str], kubeconfig: Path) -> Iterator[Api]:
    """Yield a client that connects through `kubectl proxy`, which supports any kubeconfig."""
    process = subprocess.Popen(
        [*kubectl, f"--kubeconfig={kubeconfig}", "proxy", "--port=0"],
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
    )
    try:
        assert process.stdout is not None
        ready, _, _ = select.select([process.stdout], [], [], PROXY_START_TIMEOUT_S)
        line = process.stdout.readline() if ready else ""
        found = re.search(r"127\.0\.0\.1:(\d+)", line)
        if found is None:
            raise CommandFailed(f"kubectl proxy did not start: {line.strip() or 'no output'}")
        with closing(Api(f"http://127.0.0.1:{found[1]}")) as api:
            yield api
    finally:
        process.terminate()
        process.communicate(timeout=PROXY_START_TIMEOUT_S)
