"""The Jobs that import a source. The operator, not the Job controller, decides when to retry one.

Source volumes are usually bound to different zones, so each source member is inspected by a
separate Job. The source claims are mounted read-only, which also keeps the kubelet from changing
their ownership to the pod's fsGroup. The Jobs get read access through supplemental groups instead.
"""

import json
from dataclasses import dataclass, field
from typing import Final

from raftkeeper_operator.api import labels
from raftkeeper_operator.api.imports import (
    ImportSpec,
    SourceEnsemble,
    SourceMember,
    SourceVolumes,
    Takeover,
)
from raftkeeper_operator.api.names import ADMIN_PORT, CLIENT_PORT, CLIENT_TLS_PORT, selector
from raftkeeper_operator.api.security import SecretReference
from raftkeeper_operator.manifests.cluster_context import ClusterContext, Object
from raftkeeper_operator.manifests.job_pod import (
    RESULT_FILE,
    admin_mounts,
    admin_volumes,
    build_job_pod,
)
from raftkeeper_operator.manifests.node_config import (
    CLIENT_TLS_DIR,
    PEER_TLS_DIR,
    TOKEN_DIR,
    TOKEN_FILE,
    digest,
)
from raftkeeper_operator.manifests.pod_security import secret_source

IMPORT_COMPONENT: Final = "import"
CONTAINER: Final = "import"
SOURCE_DIR: Final = "/source"
SOURCE_TLS_DIR: Final = "/etc/raftkeeper/source-tls"
SOURCE_CONFIG_DIR: Final = "/etc/raftkeeper/source-config"
QUORUM_TLS_DIR: Final = "/etc/raftkeeper/quorum-tls"
REQUEST_DIR: Final = "/etc/raftkeeper/request"
CUTOVER_FILE: Final = "cutover"
ZOOKEEPER_GROUPS: Final = (1000, 1001)
"""IDs of the groups that own the data volumes in the official and Bitnami ZooKeeper images."""


@dataclass(slots=True)
class _Command:
    """The arguments of a container, and the environment variables and volumes that they refer to."""

    arguments: list[str]
    environment: list[Object] = field(default_factory=list)
    mounts: list[Object] = field(default_factory=list)
    volumes: list[Object] = field(default_factory=list)

    def mount(self, name: str, path: str, source: Object) -> None:
        self.volumes.append({"name": name, **source})
        self.mounts.append({"name": name, "mountPath": path, "readOnly": True})

    def set_secret(self, variable: str, secret: SecretReference | None) -> None:
        if secret is not None:
            reference = {"name": secret.name, "key": secret.key}
            self.environment.append({"name": variable, "valueFrom": {"secretKeyRef": reference}})

    def mount_tls(self, secret: str, path: str, prefix: str, *, certificate: bool) -> None:
        """Mount a CA and optionally a client certificate, and pass their paths in flags that start with `prefix`."""
        files = {"ca": "ca.crt"}
        if certificate:
            files |= {"certificate": "tls.crt", "key": "tls.key"}
        self.mount(path.rpartition("/")[2], path, secret_source(secret, *files.values()))
        self.arguments += [f"--{prefix}{flag}={path}/{name}" for flag, name in files.items()]


def import_selector(cluster: str) -> dict[str, str]:
    """Return the label selector for a cluster's import Jobs and their pods."""
    return {labels.CLUSTER: cluster, labels.COMPONENT: IMPORT_COMPONENT}


def source_member(cluster: ClusterContext, member: int) -> SourceMember:
    """Return the source member with the index `member`."""
    return _volumes(cluster).members[member]


def source_claims(member: SourceMember) -> list[str]:
    """Return the names of the volume claims that hold a source member's files, without duplicates."""
    return list(dict.fromkeys(part.claim_name for part in (member.data, member.log) if part))


def import_digest(cluster: ClusterContext, template: Object) -> str:
    """Return a digest of the settings that import Jobs are built from, used to detect outdated Jobs.

    The cutover request and the list of target pods are excluded, because changing them does not
    make a Job outdated.
    """
    command = _Command([])
    _add_target(command, cluster, ())
    if takeover := _takeover(cluster):
        _add_takeover(command, cluster, takeover)
    source = _spec(cluster).model_dump(mode="json", exclude={"cutover"})
    return digest([source, _pod(cluster, template, command)])


def build_inspection_job(cluster: ClusterContext, template: Object, member: int) -> Object:
    """Build the Job that verifies one source member's files and reports how recent they are."""
    name = f"{cluster.name}-import-{member}"
    command = _read_files("position", _volumes(cluster), member)
    return _job(cluster, template, name, command, {labels.SOURCE_MEMBER: str(member)})


def build_rehearsal_job(
    cluster: ClusterContext, template: Object, member: int, pods: tuple[str, ...], node: str
) -> Object:
    """Build the Job that does everything except write. `node` is where the source member runs, or '' if it does not."""
    command = _read_files("directory", _volumes(cluster), member)
    command.arguments.append("--dry-run")
    _add_target(command, cluster, pods)
    annotations = {labels.SOURCE_MEMBER: str(member), labels.REHEARSAL: "true"}
    job = _job(cluster, template, f"{cluster.name}-import-{member}", command, annotations)
    if node:  # a ReadWriteOnce volume can be shared only on its node, whatever that node's labels
        job["spec"]["template"]["spec"] |= {"nodeName": node, "nodeSelector": {}, "affinity": {}}
    return job


def build_copy_job(
    cluster: ClusterContext,
    template: Object,
    *,
    pods: tuple[str, ...],
    member: int,
    position: tuple[int, ...],
) -> Object:
    """Build the Job that copies the source to the members in `pods`.

    When importing from volumes, `member` is the source member to read, and `position` is its
    inspected log position.
    """
    spec = _spec(cluster)
    if spec.volumes is not None:
        command = _read_files("directory", spec.volumes, member)
        command.arguments.append(f"--expect-position={','.join(map(str, position))}")
    else:
        assert spec.ensemble is not None
        command = _read_ensemble(spec.ensemble)
        if spec.ensemble.takeover is not None:
            _add_takeover(command, cluster, spec.ensemble.takeover)
    _add_target(command, cluster, pods)
    return _job(cluster, template, f"{cluster.name}-import", command, {})


def _spec(cluster: ClusterContext) -> ImportSpec:
    assert cluster.spec.bootstrap.import_ is not None
    return cluster.spec.bootstrap.import_


def _volumes(cluster: ClusterContext) -> SourceVolumes:
    volumes = _spec(cluster).volumes
    assert volumes is not None
    return volumes


def _takeover(cluster: ClusterContext) -> Takeover | None:
    ensemble = _spec(cluster).ensemble
    return ensemble.takeover if ensemble else None


def _read_files(subcommand: str, volumes: SourceVolumes, index: int) -> _Command:
    member = volumes.members[index]
    command = _Command(
        ["import", subcommand, f"{SOURCE_DIR}/{member.data.claim_name}/{member.data.path}"]
    )
    if member.log is not None:
        directory = f"{SOURCE_DIR}/{member.log.claim_name}/{member.log.path}"
        command.arguments.append(f"--log-dir={directory}")
    if volumes.ignore_digest:
        command.arguments.append("--ignore-digest")
    for number, claim in enumerate(source_claims(member)):
        source = {"persistentVolumeClaim": {"claimName": claim, "readOnly": True}}
        command.mount(f"source-{number}", f"{SOURCE_DIR}/{claim}", source)
    return command


def _read_ensemble(source: SourceEnsemble) -> _Command:
    command = _Command(["migrate", ",".join(source.servers), "--resume"])
    if source.znode_copy:
        command.arguments.append("--znode-copy")
    command.arguments.append(f"--cutover-file={REQUEST_DIR}/{CUTOVER_FILE}")
    # The operator requests the cutover by annotating the Job's pod. Mount that annotation as a file, which the
    # kubelet keeps up to date, so that the running importer sees the request.
    request = {"fieldPath": f"metadata.annotations['{labels.CUTOVER}']"}
    items = [{"path": CUTOVER_FILE, "fieldRef": request}]
    command.mount("request", REQUEST_DIR, {"downwardAPI": {"items": items}})
    if name := source.config_map_name:
        command.mount("source-config", SOURCE_CONFIG_DIR, {"configMap": {"name": name}})
        command.arguments.append(f"--source-config={SOURCE_CONFIG_DIR}/zoo.cfg")
    if source.skip_source_check:
        command.arguments.append("--skip-source-check")
    command.set_secret("RAFTKEEPER_AUTH", source.credentials)
    if source.tls is not None:
        tls = source.tls
        command.mount_tls(tls.secret_name, SOURCE_TLS_DIR, "", certificate=tls.client_certificate)
    return command


def _add_takeover(command: _Command, cluster: ClusterContext, takeover: Takeover) -> None:
    ports = [(takeover.service_port, CLIENT_PORT)] if cluster.serves_plain else []
    ports += [(takeover.service_tls_port, CLIENT_TLS_PORT)] if cluster.serves_tls else []
    control = {
        "name": takeover.stateful_set,
        "quorum_port": takeover.quorum_port,
        "first_id": takeover.first_server_id,
        "service": takeover.service or "",
        "selector": {**selector(cluster.name), labels.ROUTED: "true"},
        "ports": ports,
        "tls_port": takeover.service_tls_port if cluster.serves_tls else 0,
    }
    command.arguments.append(f"--stateful-set={json.dumps(control)}")
    if takeover.ignore_digest:
        command.arguments.append("--ignore-digest")
    command.set_secret("RAFTKEEPER_QUORUM_AUTH", takeover.quorum_credentials)
    if secret := takeover.quorum_tls_secret_name:
        command.mount_tls(secret, QUORUM_TLS_DIR, "quorum-", certificate=True)


def _add_target(command: _Command, cluster: ClusterContext, pods: tuple[str, ...]) -> None:
    """Add the arguments and volumes that the importer needs to write to this cluster.

    The members are addressed by pod name, because each has its own superuser token.
    """
    # Prefer TLS, because the connection carries the superuser token and all imported data. However, the importer
    # may be unable to verify a user-provided certificate, which may come without ca.crt. With such a certificate,
    # use TLS only if there is no plaintext port.
    has_own_certificate = cluster.client_tls_secret == cluster.names.tls_secret
    uses_tls = not cluster.serves_plain or (cluster.serves_tls and has_own_certificate)
    port = CLIENT_TLS_PORT if uses_tls else CLIENT_PORT
    command.arguments += [
        # Kubernetes expands $(NAME) in arguments to the value of an environment variable. Escape `$`, or a crafted
        # path could expand to the source credentials and leak them in an error message.
        f"--path={_spec(cluster).path.replace('$', '$$')}",
        ",".join(f"{cluster.names.pod_host(pod)}:{port}" for pod in pods),
        f"--admin-port={ADMIN_PORT}",
        f"--token-file={TOKEN_DIR}/{TOKEN_FILE}",
        f"--admin-ca={PEER_TLS_DIR}/ca.crt",
        *(f"--accept={name}" for name in _spec(cluster).accept),
    ]
    command.mounts += admin_mounts()
    command.volumes += admin_volumes(cluster)
    if uses_tls:
        needed = cluster.spec.tls.client.client_auth == "Need"
        command.mount_tls(cluster.client_tls_secret, CLIENT_TLS_DIR, "target-", certificate=needed)
    if uses_tls and not has_own_certificate:  # it need only be valid for one name of the Service
        service = f"{cluster.names.client_service}.{cluster.namespace}"
        names = (cluster.names.client_host, f"{service}.svc", service, cluster.names.client_service)
        command.arguments += [f"--target-name={name}" for name in names]


def _pod(cluster: ClusterContext, template: Object, command: _Command) -> Object:
    container = {
        "name": CONTAINER,
        "args": [*command.arguments, f"--result-file={RESULT_FILE}"],
        "env": command.environment,
        "volumeMounts": command.mounts,
    }
    pod_labels = cluster.owned() | import_selector(cluster.name)
    pod = build_job_pod(
        cluster, template, container, pod_labels=pod_labels, volumes=command.volumes
    )
    if takeover := _takeover(cluster):
        pod["spec"]["serviceAccountName"] = takeover.service_account_name
        pod["spec"]["automountServiceAccountToken"] = True
    if groups := _source_groups(cluster):
        security = pod["spec"].get("securityContext") or {}
        groups = (*(security.get("supplementalGroups") or ()), *groups)
        pod["spec"]["securityContext"] = security | {"supplementalGroups": sorted(set(groups))}
    return pod


def _source_groups(cluster: ClusterContext) -> tuple[int, ...]:
    """Return the supplemental group IDs that an import Job needs to read the source volumes."""
    volumes = _spec(cluster).volumes
    if volumes is None:
        return ()
    if volumes.supplemental_groups is not None:
        return volumes.supplemental_groups
    # Add no groups on a platform that assigns user and group IDs, such as OpenShift. There, this pod gets the same
    # fsGroup as the source pods and can already read their files, and a pod that requests other groups may be
    # rejected.
    return ZOOKEEPER_GROUPS if cluster.has_fixed_user_ids else ()


def _job(
    cluster: ClusterContext,
    template: Object,
    name: str,
    command: _Command,
    annotations: dict[str, str],
) -> Object:
    annotations = {**annotations, labels.IMPORT_DIGEST: import_digest(cluster, template)}
    return {
        "apiVersion": "batch/v1",
        "kind": "Job",
        "metadata": cluster.metadata(name, component=IMPORT_COMPONENT, annotations=annotations),
        "spec": {"backoffLimit": 0, "template": _pod(cluster, template, command)},
    }
