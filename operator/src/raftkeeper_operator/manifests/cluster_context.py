"""What every builder needs to know: the cluster, its names, and the operator's own settings."""

import re
from dataclasses import dataclass
from functools import cached_property
from typing import Any

from raftkeeper_operator.api import labels
from raftkeeper_operator.api.backup import BackupSource
from raftkeeper_operator.api.cluster import ClusterSpec
from raftkeeper_operator.api.names import CLIENT_PORT, CLIENT_TLS_PORT, Names, owned_labels

Object = dict[str, Any]

TAG_OF_A_VERSION = re.compile(r"^v?(\d+\.\d+\.\d+)($|[-+._])")
"""Tags that name a release, also with a suffix of a custom build."""


@dataclass(frozen=True, slots=True)
class OperatorContext:
    """What is the same for all clusters of this operator."""

    namespace: str
    """The namespace where the operator runs."""
    version: str
    """The operator's own version. Clusters whose spec names none run the same."""
    repository: str = "raftkeeper/raftkeeper"
    """Repository of the members' image, if the spec names none."""
    domain: str = "cluster.local"
    """The Kubernetes cluster's DNS domain."""
    runbook_base: str = ""
    """URL of the folder `docs` of this release, for links in alerts."""


@dataclass(frozen=True)
class ClusterContext:
    """One cluster, as the builders see it."""

    name: str
    namespace: str
    uid: str
    spec: ClusterSpec
    operator: OperatorContext
    restart: str = ""
    """Value of the restart annotation. It is part of the pod template, so a new value is a new revision."""
    restore: BackupSource | None = None
    """The backup to restore; None after the bootstrap."""
    served: frozenset[int] = frozenset()
    """Client ports of the existing pods, and of the template that they will get. Empty when only the spec is
    known."""

    @cached_property
    def names(self) -> Names:
        return Names(self.name, self.namespace, self.operator.domain)

    @property
    def version(self) -> str:
        """The version that the spec asks for, without looking at the tag of the image."""
        return self.spec.version or self.operator.version

    @property
    def target_version(self) -> str | None:
        """The version that the spec asks for; None if it cannot be known, because a tag may have any name."""
        image = self.spec.image
        if self.spec.version or not (image.tag or image.digest):
            return self.version
        found = TAG_OF_A_VERSION.match(image.tag or "")
        return found[1] if found else None

    @property
    def image(self) -> str:
        image = self.spec.image
        repository = image.repository or self.operator.repository
        if image.digest:
            return f"{repository}@{image.digest}"
        return f"{repository}:{image.tag or self.version}"

    @property
    def serves_plain(self) -> bool:
        return self.spec.tls.client.mode != "Required"

    @property
    def serves_tls(self) -> bool:
        return self.spec.tls.client.mode != "Disabled"

    @property
    def client_ports(self) -> tuple[int, ...]:
        """The client ports that Service and NetworkPolicy open. They follow the running pods, because the spec
        may be newer.
        """
        own = {CLIENT_PORT: self.serves_plain, CLIENT_TLS_PORT: self.serves_tls}
        return tuple(sorted(self.served or {port for port, serves in own.items() if serves}))

    @property
    def peer_tls_secret(self) -> str:
        peer = self.spec.tls.peer
        made = self.names.peer_certificate if peer.issuer_ref else self.names.tls_secret
        return peer.secret_name or made

    @property
    def client_tls_secret(self) -> str:
        client = self.spec.tls.client
        made = self.names.client_certificate if client.issuer_ref else self.names.tls_secret
        return client.secret_name or made

    @property
    def issues_certificates(self) -> bool:
        """Whether any certificate comes from the operator's own CA."""
        own = self.names.tls_secret
        return self.peer_tls_secret == own or (self.serves_tls and self.client_tls_secret == own)

    def owned(self, **more: str) -> dict[str, str]:
        """Labels of an object of the cluster."""
        return owned_labels(self.name, self.uid) | more

    def metadata(
        self,
        name: str,
        *,
        component: str = "",
        annotations: dict[str, str] | None = None,
        more_labels: dict[str, str] | None = None,
    ) -> Object:
        """Metadata of an object that is deleted with the cluster."""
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
        """Kubernetes deletes what the cluster owns, even when no operator runs."""
        return {
            "apiVersion": labels.API_VERSION,
            "kind": "RaftKeeperCluster",
            "name": self.name,
            "uid": self.uid,
            "controller": True,
            "blockOwnerDeletion": True,
        }
