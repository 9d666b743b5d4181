"""Asynchronous API server client that represents objects as plain JSON.

Every call has a timeout, and reads are never cached. Writes are either server-side applies or carry
the caller's preconditions.
"""

import asyncio
from collections.abc import AsyncIterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from raftkeeper_operator.clients.errors import NotFound, Unreachable
from raftkeeper_operator.clients.kube_access import (
    APPLY_PATCH,
    FIELD_MANAGER,
    MERGE_PATCH,
    ByteBudget,
    Call,
    KubeAccess,
)
from raftkeeper_operator.clients.resources import CLUSTERS, PODS, Resource, resource_of

Object = dict[str, Any]

WORKERS = 8
"""Maximum number of concurrent requests to the API server."""
DEADLINE_S = 10.0
"""Timeout for one request."""
THREAD_GRACE_S = 5.0
"""Extra time that the event loop waits for a worker thread, so that the request's own timeout fires first."""
PAGE_OBJECTS = 50
"""Pages are small, because each object can have 1.5 MB."""
PAGES_MAX = 2000
"""Maximum number of pages in one list, as a safeguard against unbounded memory use."""


class Kube:
    """API server client, safe for concurrent use by the tasks of one event loop.

    All methods raise a `KubeError` subclass if the request fails.
    """

    def __init__(self, access: KubeAccess) -> None:
        self._access = access
        self._threads = ThreadPoolExecutor(WORKERS, thread_name_prefix="kube")

    async def get(self, resource: Resource, namespace: str, name: str) -> Object | None:
        """Return the object, or None if it does not exist."""
        try:
            return await self._object(Call("GET", resource.path(namespace, name)))
        except NotFound:
            return None

    async def list_objects(
        self,
        resource: Resource,
        namespace: str = "",
        *,
        labels: str = "",
        fields: str = "",
        budget: ByteBudget | None = None,
    ) -> list[Object]:
        """List the objects that match the label and field selectors. An empty `namespace` means all namespaces.

        A list in one namespace counts against `budget`, or one of its own. The clusters are exempt, because the
        operator cannot serve any namespace without listing them.
        """
        if budget is None and namespace and resource is not CLUSTERS:
            budget = ByteBudget()
        found: list[Object] = []
        async for page in self.pages(
            resource, namespace, labels=labels, fields=fields, budget=budget
        ):
            found += page
        return found

    async def pages(
        self,
        resource: Resource,
        namespace: str = "",
        *,
        labels: str = "",
        fields: str = "",
        objects: int = 0,
        budget: ByteBudget | None = None,
    ) -> AsyncIterator[list[Object]]:
        """Yield the matching objects one page at a time, to bound memory use. `objects` is the page size."""
        limit = objects or PAGE_OBJECTS
        query = [("limit", str(limit))]
        query += [("labelSelector", labels)] if labels else []
        query += [("fieldSelector", fields)] if fields else []
        path, continue_token = resource.path(namespace), ""
        for _ in range(PAGES_MAX):
            more = [("continue", continue_token)] if continue_token else []
            page = await self._call(Call("GET", path, [*query, *more], budget=budget))
            yield page.get("items") or []
            continue_token = page.get("metadata", {}).get("continue", "")
            if not continue_token:
                return
        raise Unreachable(
            0, "TooMany", f"cannot list {path}: it has more than {PAGES_MAX * limit} objects"
        )

    async def apply(self, desired: Object, *, subresource: str = "") -> Object:
        """Apply an object server-side, removing fields that the operator previously set and now omits."""
        resource, (namespace, name) = resource_of(desired["kind"]), _key(desired)
        query = [("fieldManager", FIELD_MANAGER), ("force", "true")]
        path = resource.path(namespace, name, subresource)
        return await self._object(Call("PATCH", path, query, desired, APPLY_PATCH))

    async def apply_status(self, resource: Resource, body: Object, status: Object) -> None:
        """Set the status of the observed object `body`, and never that of a new object with the same name."""
        metadata = {key: body["metadata"][key] for key in ("namespace", "name", "uid")}
        desired = {"apiVersion": resource.api_version, "kind": resource.kind, "metadata": metadata}
        await self.apply({**desired, "status": status}, subresource="status")

    async def create(self, desired: Object) -> Object:
        """Create an object. Raise Conflict if it already exists."""
        resource, (namespace, _) = resource_of(desired["kind"]), _key(desired)
        query = [("fieldManager", FIELD_MANAGER)]
        return await self._object(Call("POST", resource.path(namespace), query, desired))

    async def replace(self, changed: Object) -> Object:
        """Replace an object. Raise Conflict if its metadata.resourceVersion is stale."""
        resource, (namespace, name) = resource_of(changed["kind"]), _key(changed)
        if not changed["metadata"].get("resourceVersion"):
            raise ValueError(
                "replace requires metadata.resourceVersion, to avoid overwriting concurrent changes"
            )
        path = resource.path(namespace, name)
        return await self._object(Call("PUT", path, [("fieldManager", FIELD_MANAGER)], changed))

    async def patch(
        self, resource: Resource, namespace: str, name: str, patch: Mapping[str, Any]
    ) -> Object:
        """Apply a JSON merge patch to an object."""
        path = resource.path(namespace, name)
        query = [("fieldManager", FIELD_MANAGER)]
        return await self._object(Call("PATCH", path, query, patch, MERGE_PATCH))

    async def delete(
        self, resource: Resource, namespace: str, name: str, *, uid: str, version: str = ""
    ) -> bool:
        """Delete an object and its dependents.

        Returns:
            Whether the object existed.

        Raises:
            Conflict: The object's UID differs from `uid`, or its resource version from a non-empty
                `version`.
        """
        return await self._delete("Background", resource.path(namespace, name), uid, version)

    async def orphan(
        self, resource: Resource, namespace: str, name: str, *, uid: str, version: str = ""
    ) -> bool:
        """Delete an object like `delete`, but orphan its dependents."""
        return await self._delete("Orphan", resource.path(namespace, name), uid, version)

    async def evict(self, namespace: str, pod: str, *, uid: str) -> bool:
        """Evict a pod through the Eviction API.

        Returns:
            Whether the pod existed.

        Raises:
            TooManyRequests: The PodDisruptionBudget does not allow the eviction.
        """
        body = {
            "apiVersion": "policy/v1",
            "kind": "Eviction",
            "metadata": {"name": pod, "namespace": namespace},
            "deleteOptions": {"preconditions": {"uid": uid}},
        }
        try:
            await self._call(Call("POST", PODS.path(namespace, pod, "eviction"), (), body))
        except NotFound:
            return False
        return True

    async def close(self) -> None:
        """Wait for in-flight requests, then close the connections."""
        await asyncio.to_thread(self._threads.shutdown, cancel_futures=True)
        self._access.close()

    async def _delete(self, policy: str, path: str, uid: str, version: str) -> bool:
        preconditions = {"uid": uid} | ({"resourceVersion": version} if version else {})
        body = {"propagationPolicy": policy, "preconditions": preconditions}
        try:
            await self._call(Call("DELETE", path, (), body))
        except NotFound:
            return False
        return True

    async def _object(self, call: Call) -> Object:
        response = await self._call(call)
        if not isinstance(response, dict):
            raise Unreachable(
                0, "NoObject", f"{call.method} {call.path}: the response is not a JSON object"
            )
        return response

    async def _call(self, call: Call) -> Any:
        loop = asyncio.get_running_loop()
        work = loop.run_in_executor(self._threads, self._access.request, call, DEADLINE_S)
        try:
            return await asyncio.wait_for(work, DEADLINE_S + THREAD_GRACE_S)
        except TimeoutError as error:
            message = f"{call.method} {call.path}: no response within {DEADLINE_S:g}s"
            raise Unreachable(0, "Unreachable", message) from error


def _key(desired: Object) -> tuple[str, str]:
    meta = desired["metadata"]
    return meta.get("namespace", ""), meta["name"]
