"""Carries out actions on supporting objects, Secrets, certificates and the disruption budget."""

import secrets as randomness

from raftkeeper_operator.act.action_context import ActionContext, PreconditionFailed, get_owned
from raftkeeper_operator.clients.resources import BUDGETS, SECRETS, Resource, resource_of
from raftkeeper_operator.decide.plan import ApplyObject, RenewCertificate, SetDisruptionBudget
from raftkeeper_operator.manifests.credentials import (
    build_admin_secret,
    build_authority_secret,
    build_certificate_secret,
)
from raftkeeper_operator.manifests.supporting_objects import build_disruption_budget
from raftkeeper_operator.observe.drift import find_wanted, with_digest
from raftkeeper_operator.observe.fields import Object, is_owned, name_of, uid_of, version_of
from raftkeeper_operator.observe.secret_data import decode, missing_secrets
from raftkeeper_operator.tls.rotation import renew_authority, renew_leaf

SECRET_BYTES = 32
"""Random bytes of a token or secret, 256 bits: nobody has to type it."""


async def apply_object(context: ActionContext, action: ApplyObject) -> None:
    """Applies the object, or deletes it if the spec does not ask for it any more."""
    resource = resource_of(action.kind)
    if action.unwanted:
        await _remove(context, resource, action.name)
    elif (resource, action.name) == (SECRETS, context.seen.cluster.names.admin_secret):
        await _make_secrets(context)
    else:
        for desired in find_wanted(context.seen.cluster, context.seen.objects):
            if (desired["kind"], name_of(desired)) == (action.kind, action.name):
                await apply_owned(context, desired)
                return
        raise PreconditionFailed(f"{action.kind} {action.name} is not wanted any more")


async def apply_owned(context: ActionContext, desired: Object) -> None:
    """Applies an object, unless there is one of its name that belongs to somebody else."""
    resource, name = resource_of(desired["kind"]), name_of(desired)
    await get_owned(context, resource, name)
    context.clients.applied.remember(await context.clients.kube.apply(with_digest(desired)))


async def set_budget(context: ActionContext, action: SetDisruptionBudget) -> None:
    """Writes the budget, if the existing one is still in the observed version."""
    cluster, version = context.seen.cluster, action.resource_version
    name = cluster.names.disruption_budget
    if action.min_available is None:
        await _remove(context, BUDGETS, name, version)
        return
    if version_of(await get_owned(context, BUDGETS, name) or {}) != version:
        raise PreconditionFailed(f"PodDisruptionBudget {name} has been replaced since")
    desired = with_digest(build_disruption_budget(cluster, action.min_available))
    if version:
        desired["metadata"]["resourceVersion"] = version
    await context.clients.kube.apply(desired)


async def renew_certificate(context: ActionContext, action: RenewCertificate) -> None:
    """Makes the next step in the life of the CA or of the members' certificate, from the Secrets as they are
    now.
    """
    cluster, kube = context.seen.cluster, context.clients.kube
    names, now_ms = cluster.names, context.clients.clock_ms()
    authority_now = await get_owned(context, SECRETS, names.ca_secret)
    authority = decode(authority_now)
    if action.secret == names.ca_secret:
        common_name = f"{cluster.name}.{cluster.namespace} CA"
        leaf = decode(await get_owned(context, SECRETS, names.tls_secret))
        made = renew_authority(authority, leaf, common_name, now_ms)
        desired = build_authority_secret(cluster, made)
        before = authority_now
    elif action.secret == names.tls_secret:
        before = await get_owned(context, SECRETS, names.tls_secret)
        made = renew_leaf(decode(before), authority, names.certificate_names(), now_ms)
        desired = build_certificate_secret(cluster, made)
    else:
        raise PreconditionFailed(f"the operator makes no certificate for Secret {action.secret}")
    if before is None:
        # Created, not applied: if two operators make a CA at the same time, one of them must win as a whole.
        await kube.create(desired)
    elif decode(before) != made:
        desired["metadata"]["resourceVersion"] = version_of(before)
        await kube.replace(desired)


async def _make_secrets(context: ActionContext) -> None:
    """Creates the admin token and the members' secret where they are missing. Existing ones are in use, and
    stay.
    """
    cluster, kube = context.seen.cluster, context.clients.kube
    before = await get_owned(context, SECRETS, cluster.names.admin_secret)
    made = {key: randomness.token_urlsafe(SECRET_BYTES) for key in missing_secrets(before)}
    desired = build_admin_secret(cluster, decode(before) | made)
    if before is None:
        await kube.create(desired)
    elif made:
        desired["metadata"]["resourceVersion"] = version_of(before)
        await kube.replace(desired)


async def _remove(context: ActionContext, resource: Resource, name: str, version: str = "") -> None:
    kube = context.clients.kube
    found = await kube.get(resource, context.namespace, name)
    if found is not None and is_owned(found, context.seen.cluster.uid):
        await kube.delete(resource, context.namespace, name, uid=uid_of(found), version=version)
