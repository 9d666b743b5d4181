"""Connection to the API server: address, credentials, one blocking request. Only this module imports
`kubernetes`.

Objects are plain JSON; the library's models are not used. Everything here blocks, so it is called from threads:
by `clients.kube`, the Lease and the watches, each with its own deadlines.
"""

import json
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any

import urllib3
from kubernetes import client, config, watch

from raftkeeper_operator.clients.errors import KubeError, Unreachable, from_status

FIELD_MANAGER = "raftkeeper-operator"
CONNECT_TIMEOUT_S = 5.0
"""The API server is near. If the connection takes longer, the machine is gone."""
MESSAGE_CHARACTERS_MAX = 500
"""Limit for an answer that is no Status object: enough to recognise, for example, the page of a proxy."""

JSON = "application/json"
MERGE_PATCH = "application/merge-patch+json"
JSON_PATCH = "application/json-patch+json"
APPLY_PATCH = "application/apply-patch+yaml"

Count = Callable[[str, str, float], None]
"""Called for each request with its method, its result, and its duration in seconds."""

Query = Sequence[tuple[str, str]]


@dataclass(frozen=True, slots=True)
class Call:
    """One request, as data."""

    method: str
    path: str
    query: Query = ()
    body: Any = None
    content_type: str = JSON


class KubeAccess:
    """Requests with the credentials of a kubeconfig or of the pod's service account."""

    def __init__(self, configuration: Any, *, connections: int, count: Count | None = None) -> None:
        # The operator repeats failed requests itself. The library must not do so too.
        configuration.retries = urllib3.Retry(total=False)
        configuration.connection_pool_maxsize = connections
        self._count = count
        self._client: Any = client.ApiClient(configuration)
        self._client.user_agent = FIELD_MANAGER

    @classmethod
    def from_environment(
        cls, kubeconfig: str = "", *, connections: int = 16, count: Count | None = None
    ) -> "KubeAccess":
        """From the given kubeconfig; else from the pod's service account; else from the user's own kubeconfig."""
        configuration: Any = client.Configuration()
        load: Any = config
        try:
            if kubeconfig:
                load.load_kube_config(kubeconfig, client_configuration=configuration)
            else:
                try:
                    load.load_incluster_config(client_configuration=configuration)
                except config.ConfigException:
                    load.load_kube_config(client_configuration=configuration)
        except (config.ConfigException, OSError) as error:
            raise KubeError(
                0,
                "NoConfiguration",
                f"no way to an API server: {error}; run in a pod with a service account, "
                "or set KUBECONFIG to the path of a kubeconfig",
            ) from error
        return cls(configuration, connections=connections, count=count)

    @classmethod
    def to_address(cls, url: str) -> "KubeAccess":
        """Without credentials, for tests."""
        configuration = client.Configuration()
        configuration.host = url
        return cls(configuration, connections=16)

    def request(self, call: Call, deadline_s: float) -> Any:
        """The JSON of the answer; a KubeError when the request failed. Blocks."""
        started, result = time.monotonic(), "ok"
        try:
            return self._answer(call, deadline_s)
        except KubeError as error:
            result = str(error.status or "unreachable")
            raise
        finally:
            if self._count is not None:
                self._count(call.method, result, time.monotonic() - started)

    def _answer(self, call: Call, deadline_s: float) -> Any:
        response = self._send(call, deadline_s)
        try:
            body = response.read()
        except (urllib3.exceptions.HTTPError, OSError) as error:
            raise _no_answer(call, error) from error
        return _checked(call, response.status, body)

    def watch(self, call: Call, idle_s: float) -> Iterator[dict[str, Any]]:
        """Yield the object of each watch event until the server closes the stream.

        Args:
            call: A list request. `watch=true` is added to its query.
            idle_s: The read timeout.

        Raises:
            KubeError: The request failed or timed out, or the server sent an ERROR event.
        """

        def send(**_options: Any) -> Any:
            response = self._send(replace(call, query=[*call.query, ("watch", "true")]), idle_s)
            if response.status != 200:
                _checked(call, response.status, response.read())
            return response.response

        watcher: Any = watch.Watch()
        try:
            # Passing timeout_seconds disables the library's own reconnection. The caller retries with backoff.
            for event in watcher.stream(send, timeout_seconds=None):
                if event is not None:
                    yield event["raw_object"]
        except client.ApiException as error:
            raise from_status(
                error.status, "WatchFailed", f"{call.path}: {error.reason}"
            ) from error
        except (urllib3.exceptions.HTTPError, OSError) as error:
            raise _no_answer(call, error) from error

    def connection(self) -> Mapping[str, Any]:
        """Address and credentials for another client."""
        configuration = self._client.configuration
        headers: dict[str, str] = {}
        self._client.update_params_for_auth(headers, [], ["BearerToken"], "", "GET", None)
        return {
            "server": configuration.host,
            "ca_path": configuration.ssl_ca_cert,
            "insecure": not configuration.verify_ssl,
            "certificate_path": configuration.cert_file,
            "private_key_path": configuration.key_file,
            "authorization": headers.get("authorization", ""),
        }

    def close(self) -> None:
        self._client.close()

    def _send(self, call: Call, deadline_s: float) -> Any:
        headers = {"Accept": JSON, "Content-Type": call.content_type}
        try:
            request = self._client.param_serialize(
                call.method,
                call.path,
                query_params=list(call.query),
                header_params=headers,
                body=call.body,
                auth_settings=["BearerToken"],
            )
            return self._client.call_api(
                *request, _request_timeout=(min(CONNECT_TIMEOUT_S, deadline_s), deadline_s)
            )
        except (
            urllib3.exceptions.HTTPError,
            client.ApiException,
            # Credentials are read again from time to time, and the token's file may be missing for a moment.
            config.ConfigException,
            OSError,
        ) as error:
            raise _no_answer(call, error) from error


def _checked(call: Call, status: int, body: bytes) -> Any:
    try:
        answer = json.loads(body) if body else {}
    except ValueError:
        answer = {"message": body[:MESSAGE_CHARACTERS_MAX].decode(errors="replace")}
    if 200 <= status < 300:
        return answer
    message = str(answer.get("message", "")) or f"HTTP status {status}"
    where = f"{call.method} {call.path}: {message}"
    raise from_status(status, str(answer.get("reason", "")), where)


def _no_answer(call: Call, error: Exception) -> Unreachable:
    return Unreachable(0, "Unreachable", f"{call.method} {call.path}: {error}")
