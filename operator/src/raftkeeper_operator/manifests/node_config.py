"""The members' configuration as TOML, and the ConfigMap for each of its revisions.

The name of the ConfigMap contains a digest of its content, so after a rollback each template finds its own
configuration. What changes during the bootstrap is in `bootstrap_config`.
"""

import hashlib
import json
from dataclasses import replace
from typing import Final

from raftkeeper_operator.api.cluster import ClusterSpec
from raftkeeper_operator.api.names import (
    ADMIN_PORT,
    CLIENT_PORT,
    CLIENT_TLS_PORT,
    HTTP_PORT,
    PEER_PORT,
)
from raftkeeper_operator.api.scalars import parse_quantity
from raftkeeper_operator.manifests.cluster_context import ClusterContext, Object
from raftkeeper_operator.manifests.data_volumes import DATA_FOLDER

CONFIG_FOLDER: Final = "/etc/raftkeeper/config"
CONFIG_FILE: Final = "raftkeeper.toml"
TOKEN_FOLDER: Final = "/etc/raftkeeper/admin"  # noqa: S105  # a folder, not a password
TOKEN_FILE: Final = "token"  # noqa: S105
MEMBERS_SECRET_FILE: Final = "members-secret"  # noqa: S105
"""Members prove to each other that they know this secret. Certificates alone are not enough, because the CA may
sign others too."""
PEER_TLS_FOLDER: Final = "/etc/raftkeeper/peer-tls"
CLIENT_TLS_FOLDER: Final = "/etc/raftkeeper/client-tls"

EVERYWHERE: Final = "::"
"""All addresses, IPv4 and IPv6. On a machine without IPv6 the node uses IPv4 alone."""
DIGEST_CHARACTERS: Final = 10
"""So many hexadecimal digits are enough to tell the revisions of one cluster apart."""

Section = dict[str, object]


def digest(value: object) -> str:
    """A short name for a value. It must be one that JSON can write."""
    text = json.dumps(value, sort_keys=True, separators=(",", ":"))
    return hashlib.sha256(text.encode()).hexdigest()[:DIGEST_CHARACTERS]


def node_settings(cluster: ClusterContext) -> dict[str, Section]:
    """Settings by section: those that differ from the node's defaults, and those that must not follow them.
    `extra` wins.
    """
    settings = _own_settings(cluster)
    for key, value in sorted(cluster.spec.keeper.extra.items()):
        section, _, name = key.partition(".")
        settings.setdefault(section, {})[name] = value
    return settings


def outranked_settings(cluster: ClusterContext) -> tuple[str, ...]:
    """Settings of `extra` that contradict a field of the spec, if that field was set by the user."""
    asked, unset = _own_settings(cluster), _own_settings(replace(cluster, spec=ClusterSpec()))
    found = []
    for key, value in sorted(cluster.spec.keeper.extra.items()):
        section, _, name = key.partition(".")
        wish = asked.get(section, {}).get(name)
        lost = wish is not None and _toml(wish).strip('"') != value
        if lost and wish != unset.get(section, {}).get(name):
            found.append(key)
    return tuple(found)


def _own_settings(cluster: ClusterContext) -> dict[str, Section]:
    """From the fields of the spec."""
    spec = cluster.spec
    keeper, raft = spec.keeper, spec.raft
    settings: dict[str, Section] = {
        "client": _client(cluster),
        "session": {
            "min_timeout_ms": keeper.min_session_timeout_ms,
            "max_timeout_ms": keeper.max_session_timeout_ms,
        },
        "storage": {"data_dir": DATA_FOLDER},
        "snapshot": {
            "every_log_bytes": parse_quantity(raft.snapshot_every_log_bytes),
            "every_entries": raft.snapshot_every_entries,
            "retain": raft.snapshots_retained,
        },
        "ensemble": {
            "tick_ms": raft.heartbeat_interval_ms,
            "election_ticks": round(raft.election_timeout_ms / raft.heartbeat_interval_ms),
            "preferred_zones": list(spec.placement.leader_zones),
        },
        "peer": {
            "enabled": True,
            "listen": EVERYWHERE,
            "port": PEER_PORT,
            "secret_file": f"{TOKEN_FOLDER}/{MEMBERS_SECRET_FILE}",
            "tls_certificate": f"{PEER_TLS_FOLDER}/tls.crt",
            "tls_key": f"{PEER_TLS_FOLDER}/tls.key",
            "tls_ca": f"{PEER_TLS_FOLDER}/ca.crt",
            # The CA may also sign others than members, above all clients.
            "tls_names": list(cluster.names.member_patterns()),
        },
        "admin": {
            "listen": EVERYWHERE,
            "port": ADMIN_PORT,
            "token_file": f"{TOKEN_FOLDER}/{TOKEN_FILE}",
            "tls_certificate": f"{PEER_TLS_FOLDER}/tls.crt",
            "tls_key": f"{PEER_TLS_FOLDER}/tls.key",
        },
        "http": {"listen": EVERYWHERE, "port": HTTP_PORT},
        "features": {"ttl_nodes": keeper.ttl_nodes},
        "log": {"level": spec.logging.level, "format": spec.logging.format},
    }
    if keeper.four_letter_words:
        settings["four_letter"] = {"whitelist": list(keeper.four_letter_words)}
    return settings


def _client(cluster: ClusterContext) -> Section:
    keeper, tls = cluster.spec.keeper, cluster.spec.tls.client
    section: Section = {
        "listen": EVERYWHERE,
        "port": CLIENT_PORT,
        "connections_max": keeper.max_connections,
        # One address may be a proxy, or a node with many pods. So the limit for all connections is the only
        # one.
        "connections_per_address_max": keeper.max_connections,
        "linearizable_reads": keeper.linearizable_reads,
        "read_only_mode": keeper.read_only_mode,
    }
    if cluster.serves_tls:
        section |= {
            "plaintext": cluster.serves_plain,
            "tls_port": CLIENT_TLS_PORT,
            "tls_certificate": f"{CLIENT_TLS_FOLDER}/tls.crt",
            "tls_key": f"{CLIENT_TLS_FOLDER}/tls.key",
            "tls_client_auth": tls.client_auth.lower(),
        }
        if tls.client_auth != "None":
            section["tls_ca"] = f"{CLIENT_TLS_FOLDER}/ca.crt"
    return section


def write_toml(settings: dict[str, Section]) -> str:
    """The configuration file. Values of `extra` are text, and the node converts them."""
    lines = ["# Written by the RaftKeeper operator from the RaftKeeperCluster; changes are lost."]
    for section, values in settings.items():
        lines += ["", f"[{section}]"]
        lines += [f"{key} = {_toml(value)}" for key, value in values.items()]
    return "\n".join(lines) + "\n"


def _toml(value: object) -> str:
    # JSON's booleans, numbers, strings and lists of strings are valid TOML.
    return json.dumps(value, ensure_ascii=True)


def node_config_name(cluster: ClusterContext) -> str:
    """Name of the ConfigMap that the spec asks for."""
    return cluster.names.node_config(digest(write_toml(node_settings(cluster))))


def build_node_config(cluster: ClusterContext) -> Object:
    """The ConfigMap with the configuration. It is never changed: a new configuration gets a new name."""
    return {
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "metadata": cluster.metadata(node_config_name(cluster), component="config"),
        "immutable": True,
        "data": {CONFIG_FILE: write_toml(node_settings(cluster))},
    }
