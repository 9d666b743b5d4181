"""Inputs shared by all manifest builders: the cluster, its names and the operator's settings."""

import hashlib
import re
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from functools import cached_property
from typing import Any

from raftkeeper_operator.api import labels
from raftkeeper_operator.api.backup import BackupSource
from raftkeeper_operator.api.cluster import ClusterSpec
from raftkeeper_operator.api.names import (
    CLIENT_PORT,
    CLIENT_TLS_PORT,
    OBSERVERS,
    Names,
    certificate_name,
    owned_labels,
)
from raftkeeper_operator.api.placement import members_per_zone
from raftkeeper_operator.api.serving import POD_PLACEHOLDER, ServiceSpec

Object = dict[str, Any]

VERSION_TAG = re.compile(r"^v?(\d+\.\d+\.\d+)($|[-+._])")
"""Image tags that start with a release version, optionally followed by a build suffix."""


@dataclass(frozen=True, slots=True)
class OperatorContext:
    """Operator settings that apply to all clusters."""

    namespace: str
    """The namespace where the operator runs."""
    version: str
    """The operator's version, which is also the default node version."""
    repository: str = "localhost/raftkeeper"
    """Default image repository for nodes."""
    domain: str = "cluster.local"
    """The Kubernetes cluster's DNS domain."""
    runbook_base: str = ""
    """Base URL under which the `docs` directory is published, for links in alerts."""
    user_ids: str = "Fixed"
    """Default for spec.userIds."""
    watched_namespaces: tuple[str, ...] = ()
    """Namespaces that the operator manages. Empty means all."""
    concurrent_upgrades: int = 1
    """Maximum number of clusters that may perform a rolling restart at the same time after an operator upgrade."""

    @property
    def revision(self) -> str:
        """A hash of the operator settings that can change the pod template of every cluster."""
        settings = f"{self.repository}:{self.version} {self.user_ids}"
        return hashlib.sha256(settings.encode()).hexdigest()[:10]


@dataclass(frozen=True, slots=True)
class Exposure:
    """What can reach the members now, and which restrictions of the spec are not in effect yet."""

    services: Mapping[str, ServiceSpec] = field(default_factory=dict)
    """The existing Services, by name."""
    admits_anonymous: bool = False
    """Whether a revision that runs, or that a restart or a rollback would run, requires no login."""
    lacks_policy: bool = False
    """Whether the NetworkPolicy has yet to be created."""


@dataclass(frozen=True)
class ClusterContext:
    """A cluster's identity and spec, with the operator settings and observed state that its manifests depend on."""

    name: str
    namespace: str
    uid: str
    spec: ClusterSpec
    operator: OperatorContext
    restart: str = ""
    """Value of the restart annotation. It is part of the pod template, so changing it creates a new revision."""
    restore: BackupSource | None = None
    """The backup to restore, or None after bootstrap."""
    wanted_source: str = ""
    """The backup or import that the spec names, in the form of `observe/data_source.py`."""
    actual_source: str = ""
    """The backup or import from which the ensemble was filled, in the same form."""
    importing: bool = False
    """Whether an import has yet to complete. A new ensemble is then created held."""
    served: frozenset[int] = frozenset()
    """The client ports used by the existing pods or the target pod template. If empty, the spec's ports are used."""
    existing_pods: frozenset[str] = frozenset()
    """Names of the member pods that exist, including those that are due for removal."""
    superuser_fingerprint: str = ""
    """A fingerprint of the superuser digest in the Secret named by spec.auth.superDigest, used to detect changes."""
    exposure: Exposure = field(default_factory=Exposure)
    assigned_hosts: frozenset[str] = frozenset()
    """The hosts that members advertise or are about to, and those of the client Service's load balancer."""
    why_no_routes: str = ""
    """Why clients could not authenticate the members through the route Services, or '' if they can."""
    has_list: bool = False
    """Whether there is a list of applications whose end has not been recorded. The spec need not have one."""

    @cached_property
    def names(self) -> Names:
        names, multi_site = (
            Names(self.name, self.namespace, self.operator.domain),
            self.spec.multi_site,
        )
        if multi_site is None:
            return names
        domains = {site.name: site.domain for site in multi_site.sites}
        return replace(
            names,
            site_domain=domains.pop(multi_site.local_site),
            other_sites=tuple(domains.items()),
            shared_secret=multi_site.credentials_secret,
        )

    @property
    def version(self) -> str:
        """The desired version from the spec or the operator's default, regardless of any image tag."""
        return self.spec.version or self.operator.version

    @property
    def target_version(self) -> str | None:
        """The desired version, or None if it cannot be derived from a custom tag or digest."""
        image = self.spec.image
        if self.spec.version or not (image.tag or image.digest):
            return self.version
        found = VERSION_TAG.match(image.tag or "")
        return found[1] if found else None

    @property
    def image(self) -> str:
        image = self.spec.image
        repository = image.repository or self.operator.repository
        if image.digest:
            return f"{repository}@{image.digest}"
        return f"{repository}:{image.tag or self.version}"

    @property
    def has_fixed_user_ids(self) -> bool:
        return (self.spec.user_ids or self.operator.user_ids) == "Fixed"

    @property
    def serves_plain(self) -> bool:
        return self.spec.tls.client.mode != "Required"

    @property
    def serves_tls(self) -> bool:
        return self.spec.tls.client.mode != "Disabled"

    @property
    def confines_clients(self) -> bool:
        """Whether the members should enforce a list of applications."""
        return bool(self.spec.applications) or self.has_list

    @property
    def client_ports(self) -> tuple[int, ...]:
        """The client ports to expose in the Service and NetworkPolicy.

        These are the ports that the pods actually serve, which may lag behind the spec during a
        rollout.
        """
        own = {CLIENT_PORT: self.serves_plain, CLIENT_TLS_PORT: self.serves_tls}
        return tuple(sorted(self.served or {port for port, serves in own.items() if serves}))

    @property
    def published_port(self) -> int:
        """The port that is published to clients: the plaintext port, unless the spec disables plaintext connections."""
        return self.client_ports[0 if self.serves_plain else -1]

    @cached_property
    def wanted_pods(self) -> tuple[str, ...]:
        """Names of the voters' and observers' pods according to the spec."""
        sizes = members_per_zone(self.spec.replicas, self.spec.placement.zones)
        sizes[OBSERVERS] = self.spec.observers.replicas
        return tuple(
            self.names.pod(zone, ordinal) for zone, size in sizes.items() for ordinal in range(size)
        )

    @property
    def pods(self) -> tuple[str, ...]:
        """Names of the member pods that exist or that the spec requires."""
        return tuple(sorted({*self.wanted_pods, *self.existing_pods}))

    def configured_address(self, pod: str) -> str:
        """Return spec.services.advertise.address for a pod, or '' if it is not set."""
        return (self.spec.services.advertise.address or "").replace(POD_PLACEHOLDER, pod)

    def certificate_names(self) -> tuple[str, ...]:
        """Return the DNS names and IP addresses under which clients reach the members."""
        hosts = {self.configured_address(pod).rpartition(":")[0] for pod in self.pods}
        if self.serves_tls:
            hosts |= {*self.assigned_hosts, *self.spec.tls.client.extra_names}
        hosts -= {"", *map(self.names.pod_host, self.pods)}  # a wildcard covers the pods
        external = sorted(map(certificate_name, hosts))
        return tuple(dict.fromkeys((*self.names.certificate_names(), *external)))

    @property
    def peer_tls_secret(self) -> str:
        return self.spec.tls.peer.secret_name or self.names.tls_secret

    @property
    def client_tls_secret(self) -> str:
        client = self.spec.tls.client
        default = self.names.client_certificate if client.issuer_ref else self.names.tls_secret
        return client.secret_name or default

    @property
    def issues_certificates(self) -> bool:
        """Whether any certificate comes from the operator's own CA."""
        own = self.names.tls_secret
        return self.peer_tls_secret == own or (self.serves_tls and self.client_tls_secret == own)

    def owned(self) -> dict[str, str]:
        """Return the labels for an object owned by the cluster."""
        return owned_labels(self.name)

    def metadata(
        self,
        name: str,
        *,
        component: str = "",
        annotations: dict[str, str] | None = None,
        more_labels: dict[str, str] | None = None,
    ) -> Object:
        """Return metadata for an object that is garbage-collected with the cluster."""
        found = {**(more_labels or {}), **self.owned()}
        if component:
            found[labels.COMPONENT] = component
        metadata: Object = {
            "name": name,
            "namespace": self.namespace,
            "labels": found,
            "ownerReferences": [self.owner_reference()],
        }
        if annotations:
            metadata["annotations"] = dict(annotations)
        return metadata

    def owner_reference(self) -> Object:
        """Return an owner reference to the cluster."""
        return controller_reference("RaftKeeperCluster", self.name, self.uid)


def controller_reference(kind: str, name: str, uid: str) -> Object:
    """Return the owner reference that makes one of the operator's custom resources an object's controller."""
    owner = {"apiVersion": labels.API_VERSION, "kind": kind, "name": name, "uid": uid}
    return {**owner, "controller": True, "blockOwnerDeletion": True}
