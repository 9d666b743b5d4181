"""Reading of the list of applications, of the pods and templates that mount it, and of the applications' Secrets."""

from collections.abc import Iterable, Mapping
from dataclasses import replace

from raftkeeper_operator.api import labels
from raftkeeper_operator.api.applications import Application
from raftkeeper_operator.api.names import Names
from raftkeeper_operator.clients.resources import SECRETS, STATEFUL_SETS
from raftkeeper_operator.manifests.applications import Credential, build_application_secret
from raftkeeper_operator.manifests.authentication import APPLICATIONS_FILE
from raftkeeper_operator.manifests.cluster_context import ClusterContext
from raftkeeper_operator.manifests.exposure import requires_login
from raftkeeper_operator.manifests.node_config import node_settings
from raftkeeper_operator.observe.application_list import ENDED, credentials_of, read_list
from raftkeeper_operator.observe.drift import Applied, is_up_to_date
from raftkeeper_operator.observe.fields import (
    Object,
    get_field,
    is_deleting,
    label,
    name_of,
    version_of,
)
from raftkeeper_operator.observe.objects import Objects, members_of
from raftkeeper_operator.observe.observed_applications import (
    Line,
    ObservedApplications,
    PublishedSecret,
)
from raftkeeper_operator.observe.referenced_objects import ReferencedSecrets
from raftkeeper_operator.observe.secret_data import decode
from raftkeeper_operator.observe.stored_state import last_good_template, read_revisions
from raftkeeper_operator.observe.workloads import secret_mounts
from raftkeeper_operator.tls.authority import identity_of
from raftkeeper_operator.tls.rotation import BUNDLE, CERTIFICATE, trusted


def has_list(cluster: ClusterContext, objects: Objects) -> bool:
    """Return whether a list exists or is mounted, and the rules have not recorded its end."""
    if (secret := objects.get(SECRETS, cluster.names.applications_secret)) is not None:
        return ENDED not in decode(secret)
    return _read_mounts(cluster, objects).is_mounted


def read_applications(
    cluster: ClusterContext, objects: Objects, referenced: ReferencedSecrets, applied: Applied
) -> tuple[ObservedApplications | None, dict[str, Object]]:
    """Return the facts about the applications, and the Secrets that follow from the stored list, by name.

    The facts are None if the cluster has no list, and nothing is left of an earlier one.
    """
    secret = objects.get(SECRETS, cluster.names.applications_secret)
    existing = application_secrets(cluster.names, objects.of(SECRETS).values())
    if secret is None and not existing and not cluster.confines_clients:
        return None, {}
    data, client_auth = decode(secret), cluster.spec.tls.client.client_auth
    authority = _members_authority(cluster, objects, referenced)
    wanted = _build_secrets(cluster, data, referenced, authority or "")
    observed = replace(
        _read_mounts(cluster, objects),
        requested=requested_lines(cluster.spec.applications),
        requires_login=requires_login(node_settings(cluster)),
        needs_certificate=client_auth == "Need",
        user_authorities=() if client_auth == "None" else referenced.client_authorities,
        stored=read_list(data, version_of(secret)) if secret is not None else None,
        is_in_desired_template=cluster.confines_clients,
        secrets={
            name: _compare(body, objects.get(SECRETS, name_of(body)), applied)
            for name, body in wanted.items()
        },
        removed_secrets=tuple(name_of(one) for name, one in existing.items() if name not in wanted),
        knows_members_authority=authority is not None,
    )
    return observed, {name_of(body): body for body in wanted.values()}


def requested_lines(applications: Iterable[Application]) -> tuple[Line, ...]:
    """Return the lines for the entries of the spec."""
    return tuple(
        Line(znode, one.identity) if one.identity else Line(znode, holder=one.name)
        for one in applications
        for znode in one.subtrees
    )


def application_secrets(names: Names, secrets: Iterable[Object]) -> dict[str, Object]:
    """Return those of a cluster's Secrets that the operator has written for applications, by application."""
    return {
        application: secret
        for secret in sorted(secrets, key=name_of)
        if (application := label(secret, labels.CLIENT))
        and name_of(secret) == names.application_secret(application)  # and not a user's copy
        and not is_deleting(secret)
    }


def _read_mounts(cluster: ClusterContext, objects: Objects) -> ObservedApplications:
    """Return only the facts about who mounts the list Secret."""
    secret = cluster.names.applications_secret

    def mounting(bodies: Mapping[str, Object], key: str = APPLICATIONS_FILE) -> frozenset[str]:
        mount = f"{secret}/{key}"
        return frozenset(name for name, body in bodies.items() if mount in secret_mounts(body))

    pods = members_of(objects)
    templates = {name: body["spec"]["template"] for name, body in objects.of(STATEFUL_SETS).items()}
    record = objects.get(SECRETS, cluster.names.revisions_secret)
    last_good = last_good_template(read_revisions(record), record)
    return ObservedApplications(
        secret,
        rollback_has_list=bool(mounting({"good": last_good})) if last_good else None,
        stateful_sets_with_list=mounting(templates),
        pods_with_list=mounting(pods),
        pods_with_all_files=mounting(pods, BUNDLE if cluster.serves_tls else APPLICATIONS_FILE),
    )


def _build_secrets(
    cluster: ClusterContext, data: Mapping[str, str], referenced: ReferencedSecrets, authority: str
) -> dict[str, Object]:
    why_no_routes = cluster.why_no_routes or referenced.why_not_covered(
        cluster, cluster.names.route_hosts
    )
    # Unlike the discovery ConfigMap, these Secrets use the TLS port also while plaintext is served.
    through_tls = replace(cluster, why_no_routes=why_no_routes)
    credentials = {
        name: Credential(identity_of(issued.certificate), issued.certificate, issued.key)
        for name, issued in credentials_of(data).items()
    }
    return {
        one.name: build_application_secret(through_tls, one, credentials.get(one.name), authority)
        for one in cluster.spec.applications
    }


def _compare(desired: Object, actual: Object | None, applied: Applied) -> PublishedSecret:
    if actual is None:
        return PublishedSecret(name_of(desired))
    certificates = {get_field(body, "data", CERTIFICATE) for body in (desired, actual)}
    return PublishedSecret(
        name_of(desired),
        exists=True,
        is_current=is_up_to_date(desired, actual, applied),
        has_current_certificate=len(certificates) == 1,
    )


def _members_authority(
    cluster: ClusterContext, objects: Objects, referenced: ReferencedSecrets
) -> str | None:
    """Return the CAs that verify the client port, '' if clients need none from us, or None if that is unknown."""
    if not cluster.serves_tls:
        return ""
    if cluster.client_tls_secret != cluster.names.tls_secret:
        return referenced.client_port_authority
    return trusted(decode(objects.get(SECRETS, cluster.names.ca_secret))) or None
