"""Handlers for the Secrets behind spec.applications. The clients' CA and certificates are generated here."""

from collections.abc import Mapping
from typing import Any

from raftkeeper_operator.act.action_context import ActionContext, create_owned
from raftkeeper_operator.api import labels
from raftkeeper_operator.api.applications import issued_user_id
from raftkeeper_operator.api.names import Names
from raftkeeper_operator.clients.kube import Kube
from raftkeeper_operator.clients.resources import SECRETS
from raftkeeper_operator.decide.plan import WriteApplicationList
from raftkeeper_operator.manifests.credentials import build_unowned_secret
from raftkeeper_operator.observe.application_list import authority_of, credentials_of, encode_list
from raftkeeper_operator.observe.applications import application_secrets
from raftkeeper_operator.observe.fields import is_owned, name_of, uid_of
from raftkeeper_operator.observe.observed_applications import ApplicationList
from raftkeeper_operator.observe.secret_data import decode
from raftkeeper_operator.tls.authority import CLIENT_DAYS, issue_client, make_authority
from raftkeeper_operator.tls.rotation import Data


async def write_list(context: ActionContext, action: WriteApplicationList) -> None:
    """Write the list Secret, provided that it is unchanged since the observation."""
    cluster = context.observation.cluster
    name = cluster.names.applications_secret
    before = decode(context.observation.objects.get(SECRETS, name))
    common_name = f"clients of {cluster.name}.{cluster.namespace}"
    data = issue_list(action.content, before, common_name, context.clients.clock_ms())
    desired = build_unowned_secret(cluster, name, data)
    if not action.resource_version:
        await create_owned(context, desired)
        return
    # A stale write could bring back a revoked certificate.
    desired["metadata"]["resourceVersion"] = action.resource_version
    await context.clients.kube.replace(desired)


def issue_list(
    content: ApplicationList, before: Data, common_name: str, now_ms: int
) -> dict[str, str]:
    """Return the data of the list Secret. Keep the usable CA and certificates in `before`, and generate the others."""
    authority = authority_of(before) or make_authority(common_name, now_ms, days=CLIENT_DAYS)
    kept = credentials_of(before)
    credentials = {
        name: kept.get(name) or issue_client(authority, issued_user_id(name), now_ms)
        for name in content.holders
    }
    return encode_list(content, authority, credentials)


async def delete_application_secrets(kube: Kube, cluster: Mapping[str, Any]) -> None:
    """Delete the applications' Secrets with a RaftKeeperCluster, as Kubernetes would if it owned them."""
    metadata = cluster["metadata"]
    if "orphan" in metadata.get("finalizers", ()):
        return
    names = Names(metadata["name"], metadata["namespace"])
    selector = f"{labels.CLUSTER}={names.cluster}"
    labeled = await kube.list_objects(SECRETS, names.namespace, labels=selector)
    own = (secret for secret in labeled if is_owned(secret, names.cluster, uid_of(cluster)))
    for secret in application_secrets(names, own).values():
        await kube.delete(SECRETS, names.namespace, name_of(secret), uid=uid_of(secret))
