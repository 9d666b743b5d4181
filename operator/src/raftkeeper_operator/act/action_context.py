"""Context, exceptions and ownership checks shared by all action handlers."""

import time
from collections.abc import Callable
from dataclasses import dataclass

from raftkeeper_operator.clients.errors import Conflict
from raftkeeper_operator.clients.keeper import KeeperClient
from raftkeeper_operator.clients.kube import Kube
from raftkeeper_operator.clients.resources import Resource, resource_of
from raftkeeper_operator.observe.drift import Applied
from raftkeeper_operator.observe.fields import Object, is_labeled, is_owned, name_of
from raftkeeper_operator.observe.observer import Observation


class PreconditionFailed(Exception):
    """The action was skipped because its precondition no longer holds."""


class NameConflict(PreconditionFailed):
    """An object that the cluster needs already exists with a different owner. This requires manual intervention."""

    def __init__(self, kind: str, name: str) -> None:
        # Do not advise a deletion: the object may be another application's, and may own its volumes.
        super().__init__(
            f"{kind} {name} exists and does not belong to this cluster; use another cluster name, "
            "or see docs/runbook/name-conflict.md"
        )


@dataclass(frozen=True, slots=True)
class Clients:
    """API clients and shared state used by action handlers."""

    kube: Kube
    keeper: KeeperClient
    applied: Applied
    clock_ms: Callable[[], int] = lambda: time.time_ns() // 1_000_000


@dataclass(frozen=True, slots=True)
class ActionContext:
    """The observed cluster state that an action is based on, and the API clients needed to execute the action."""

    observation: Observation
    clients: Clients

    @property
    def namespace(self) -> str:
        return self.observation.cluster.namespace


async def get_owned(context: ActionContext, resource: Resource, name: str) -> Object | None:
    """Return an object that this cluster owns, or None if it does not exist.

    Raises:
        PreconditionFailed: The object belongs to a previous cluster of the same name.
        NameConflict: The object has an unrelated owner.
    """
    found = await context.clients.kube.get(resource, context.namespace, name)
    cluster = context.observation.cluster
    if found is None or is_owned(found, cluster.name, cluster.uid):
        return found
    if is_labeled(found, cluster.name):
        raise PreconditionFailed(
            f"{resource.kind} {name} belongs to a previous cluster of the same name; waiting for "
            "Kubernetes to garbage-collect it"
        )
    raise NameConflict(resource.kind, name)


async def create_owned(context: ActionContext, body: Object) -> None:
    """Create an object that this cluster owns.

    Raises:
        Conflict: The cluster already owns an object of this name.
        PreconditionFailed: An object of this name has another owner. See `get_owned`.
    """
    try:
        await context.clients.kube.create(body)
    except Conflict:
        await get_owned(context, resource_of(body["kind"]), name_of(body))
        raise
