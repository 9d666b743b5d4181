"""Handlers for actions on supporting objects, Secrets, certificates and the PodDisruptionBudget."""

import secrets as randomness

from raftkeeper_operator.act.action_context import (
    ActionContext,
    PreconditionFailed,
    get_owned,
)
from raftkeeper_operator.act.application_actions import delete_application_secrets
from raftkeeper_operator.clients.resources import BUDGETS, SECRETS, Resource, resource_of
from raftkeeper_operator.decide.plan import (
    AdoptObject,
    ApplyObject,
    DeleteDisruptionBudget,
    FinishDeletion,
    RenewCertificate,
    SetDisruptionBudget,
)
from raftkeeper_operator.manifests.credentials import (
    build_admin_secret,
    build_authority_secret,
    build_certificate_secret,
    build_secret,
)
from raftkeeper_operator.manifests.supporting_objects import build_disruption_budget
from raftkeeper_operator.observe.drift import find_wanted, with_digest
from raftkeeper_operator.observe.fields import Object, is_owned, name_of, uid_of, version_of
from raftkeeper_operator.observe.secret_data import decode, missing_secrets
from raftkeeper_operator.tls.rotation import renew_authority, renew_leaf

SECRET_BYTES = 32
"""Entropy of generated tokens and secrets (256 bits)."""


async def apply_object(context: ActionContext, action: ApplyObject) -> None:
    """Apply a supporting object, or delete it if the spec no longer requires it."""
    resource = resource_of(action.kind)
    if action.unwanted:
        await _remove(context, resource, action.name)
    elif (resource, action.name) == (SECRETS, context.observation.cluster.names.admin_secret):
        await _ensure_admin_secret(context)
    elif resource is SECRETS and action.name in context.observation.application_secrets:
        await apply_owned(context, context.observation.application_secrets[action.name])
    else:
        for desired in find_wanted(context.observation.cluster, context.observation.objects):
            if (desired["kind"], name_of(desired)) == (action.kind, action.name):
                await apply_owned(context, desired)
                return
        raise PreconditionFailed(f"{action.kind} {action.name} is no longer required")


async def apply_owned(context: ActionContext, desired: Object) -> None:
    """Apply an object, unless an object of that name has a different owner."""
    resource, name = resource_of(desired["kind"]), name_of(desired)
    await get_owned(context, resource, name)
    context.clients.applied.remember(await context.clients.kube.apply(with_digest(desired)))


async def adopt_object(context: ActionContext, action: AdoptObject) -> None:
    """Make the cluster the controller of an object, provided that it is unchanged since the observation."""
    resource = resource_of(action.kind)
    observation = context.observation
    body = observation.objects.of(resource)[action.name]
    owners = [*body["metadata"].get("ownerReferences", ()), observation.cluster.owner_reference()]
    patch = {"metadata": {"resourceVersion": version_of(body), "ownerReferences": owners}}
    await context.clients.kube.patch(resource, context.namespace, action.name, patch)


async def set_budget(context: ActionContext, action: SetDisruptionBudget) -> None:
    """Apply the PodDisruptionBudget, provided that it is unchanged since the observation."""
    cluster, version = context.observation.cluster, action.resource_version
    name = cluster.names.disruption_budget
    if version_of(await get_owned(context, BUDGETS, name) or {}) != version:
        raise PreconditionFailed(f"PodDisruptionBudget {name} changed since it was observed")
    desired = build_disruption_budget(cluster, action.min_available)
    if not version:
        await context.clients.kube.create(desired)
        return
    # Server-side apply would keep a maxUnavailable that someone else has set, and a budget cannot have both.
    spec = desired["spec"] | {"maxUnavailable": None}
    patch = {"metadata": {"resourceVersion": version}, "spec": spec}
    await context.clients.kube.patch(BUDGETS, context.namespace, name, patch)


async def delete_budget(context: ActionContext, action: DeleteDisruptionBudget) -> None:
    name = context.observation.cluster.names.disruption_budget
    await _remove(context, BUDGETS, name, action.resource_version)


async def renew_certificate(context: ActionContext, action: RenewCertificate) -> None:
    """Renew the CA or the members' certificate, using the current contents of their Secrets.

    A CA rotation has several stages, and each call performs at most one.
    """
    cluster = context.observation.cluster
    kube = context.clients.kube
    names, now_ms = cluster.names, context.clients.clock_ms()
    authority_now = await get_owned(context, SECRETS, names.ca_secret)
    authority = decode(authority_now)
    if action.secret == names.ca_secret:
        common_name = f"{cluster.name}.{cluster.namespace} CA"
        leaf = decode(await get_owned(context, SECRETS, names.tls_secret))
        data = renew_authority(authority, leaf, common_name, now_ms)
        desired = build_authority_secret(cluster, data)
        before = authority_now
    elif action.secret == names.tls_secret:
        before = await get_owned(context, SECRETS, names.tls_secret)
        data = renew_leaf(decode(before), authority, cluster.certificate_names(), now_ms)
        desired = build_certificate_secret(cluster, data)
    else:
        raise PreconditionFailed(
            f"Secret {action.secret} does not hold an operator-issued certificate"
        )
    if before is None:
        # Two operator replicas may each generate a CA at the same time. Use create, so that the second write fails.
        # Server-side apply could combine one replica's key with the other's certificate.
        await kube.create(desired)
    elif decode(before) != data:
        desired["metadata"]["resourceVersion"] = version_of(before)
        await kube.replace(desired)


async def finish_deletion(context: ActionContext, _action: FinishDeletion) -> None:
    """Delete the applications' Secrets. Let Kubernetes delete the CAs and the list, unless the volumes are retained."""
    cluster = context.observation.cluster
    # After `--cascade=orphan` the members keep running, and Kubernetes may have removed its finalizer already.
    if not context.observation.state.orphans:
        await delete_application_secrets(context.clients.kube, context.observation.body)
    for name in (cluster.names.ca_secret, cluster.names.applications_secret):
        secret = context.observation.objects.get(SECRETS, name)
        if secret is not None and context.observation.state.desired.delete_volumes:
            desired = build_secret(cluster, name, decode(secret))
            desired["metadata"]["resourceVersion"] = version_of(secret)
            await context.clients.kube.replace(desired)


async def _ensure_admin_secret(context: ActionContext) -> None:
    """Generate the admin token and the peer secret if they are missing, keeping existing values."""
    cluster = context.observation.cluster
    kube = context.clients.kube
    before = await get_owned(context, SECRETS, cluster.names.admin_secret)
    data = {key: randomness.token_urlsafe(SECRET_BYTES) for key in missing_secrets(before)}
    desired = build_admin_secret(cluster, decode(before) | data)
    if before is None:
        await kube.create(desired)
    elif data:
        desired["metadata"]["resourceVersion"] = version_of(before)
        await kube.replace(desired)


async def _remove(context: ActionContext, resource: Resource, name: str, version: str = "") -> None:
    cluster = context.observation.cluster
    kube = context.clients.kube
    found = await kube.get(resource, context.namespace, name)
    if found is not None and is_owned(found, cluster.name, cluster.uid):
        await kube.delete(resource, context.namespace, name, uid=uid_of(found), version=version)
