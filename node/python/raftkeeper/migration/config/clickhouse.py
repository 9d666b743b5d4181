"""Translation of keeper_config.xml, or of a ClickHouse server configuration with a <keeper_server> section."""

from pathlib import Path, PurePosixPath

from raftkeeper.migration.config.keeper_xml import SECURITY_NAME
from raftkeeper.migration.config.members import Member, put_members
from raftkeeper.migration.config.translation import (
    DATA_DIR,
    FALSE,
    SettingReader,
    Translation,
    UnusedTable,
)
from raftkeeper.protocol.addresses import is_wildcard
from raftkeeper.server.settings import FOUR_LETTER_WORDS
from raftkeeper.server.settings.section import MIB

KEEPER = "keeper_server"
SETTINGS = f"{KEEPER}.coordination_settings"

FRAME_BYTES_MAX = 16 * MIB
"""The request size limit to use when ClickHouse Keeper had none.

The limit must be high, because ClickHouse writes thousands of parts in one multi. A still higher limit would cost
disk space, because each log segment must hold four maximum-size requests.
"""

FRAME_LIMIT = f"requests are now limited to {FRAME_BYTES_MAX // MIB} MiB: raise client.frame_bytes_max if needed"

DATA_ADVICE = "found the empty target of a znode copy with `raftkeeper data init`"
"""How an ensemble that replaces Keeper gets its data. Keeper's files cannot be converted."""

LEVELS = {
    "fatal": "error",
    "critical": "error",
    "error": "error",
    "warning": "warning",
    "notice": "info",
    "information": "info",
    "debug": "debug",
    "trace": "debug",
}
"""ClickHouse log levels, mapped to the closest RaftKeeper level."""

CLIENT_AUTH = {"none": "none", "relaxed": "want", "strict": "need", "once": "need"}

NO_EQUIVALENT = {
    "check_node_acl_on_remove": "a delete checks only the ACL of the parent",
    "client_password": "there is no connection password; use auth.required_schemes with ACLs, or TLS certificates",
}
"""The reason for rejecting each untranslatable security setting, keyed by name prefix."""

SERVER_SECTIONS = (KEEPER, "logger", "listen_", "openSSL", "prometheus", "max_connections")
"""Prefixes of the ClickHouse server settings that also apply to its embedded Keeper."""


def translate_clickhouse(file: Path, values: dict[str, str]) -> Translation:
    """Translate the flattened values of a ClickHouse Keeper configuration."""
    translation = Translation(f"{file}, a ClickHouse Keeper configuration")
    keeper_values = {
        name: value for name, value in values.items() if name.startswith(SERVER_SECTIONS)
    }
    if len(keeper_values) < len(values):
        others = sorted(
            {name.partition(".")[0].partition("[")[0] for name in values.keys() - keeper_values}
        )
        note = f"ignored ClickHouse server settings: {', '.join(others)}"
        translation.changes.append(note)
    reader = SettingReader(str(file), keeper_values)
    _put_clients(translation, reader)
    _put_sessions(translation, reader)
    _put_storage(translation, reader)
    _put_monitoring(translation, reader)
    secure = reader.flag(f"{KEEPER}.raft_configuration.secure", default=False)
    _put_tls(translation, reader, is_peer_secure=secure)
    _check_security(translation, reader)
    _put_members(translation, reader)
    translation.add_unused(reader, UNUSED, UNKNOWN)
    return translation


def put_log_level(translation: Translation, reader: SettingReader) -> None:
    """Translate `logger.level` to the closest RaftKeeper log level."""
    level = reader.text("logger.level")
    if level:
        translation.put("log.level", LEVELS.get(level, "info"), f"logger.level = {level}")


def put_snapshots(
    translation: Translation, reader: SettingReader, settings: str, retain: str
) -> None:
    """Translate the snapshot settings. `retain` names the element of `settings` that limits their number."""
    _put_integer(translation, reader, f"{settings}.snapshot_distance", "snapshot.every_entries")
    _put_integer(translation, reader, f"{settings}.{retain}", "snapshot.retain")
    name = f"{settings.partition('.')[0]}.create_snapshot_on_exit"
    if name in reader:
        translation.put("snapshot.on_exit", reader.flag(name, default=True), name)


def _put_integer(translation: Translation, reader: SettingReader, name: str, setting: str) -> None:
    if name in reader:
        translation.put(setting, reader.number(name, 0), name.rpartition(".")[2])


def _put_clients(translation: Translation, reader: SettingReader) -> None:
    hosts = [reader.text(name) for name in reader.names() if name.startswith("listen_host")]
    everywhere = [host for host in hosts if is_wildcard(host)]
    host = (sorted(everywhere, key=len) or hosts or ["127.0.0.1"])[0]
    translation.put("client.listen", host, "listen_host" if hosts else "listen_host is not set")
    others = [other for other in hosts if other != host]
    if others and not everywhere:
        translation.changes.append(f"listen_host: only {host} is used; ignored {others}")
    plain, secure = (
        (name, reader.number(f"{KEEPER}.{name}", 0)) for name in ("tcp_port", "tcp_port_secure")
    )
    translation.put_ports(plain, secure)
    _put_integer(translation, reader, "max_connections", "client.connections_max")
    size = reader.number(f"{SETTINGS}.max_request_size", 0)
    origin = "max_request_size" if size else "ClickHouse Keeper has no limit by default"
    translation.put("client.frame_bytes_max", size or FRAME_BYTES_MAX, origin)
    if not size:
        translation.changes.append(FRAME_LIMIT)
    if f"{SETTINGS}.quorum_reads" in reader:
        reads = reader.flag(f"{SETTINGS}.quorum_reads", default=False)
        translation.put("client.linearizable_reads", reads, "quorum_reads")


def _put_sessions(translation: Translation, reader: SettingReader) -> None:
    for name, setting, default in (
        ("min_session_timeout_ms", "session.min_timeout_ms", 10_000),
        ("session_timeout_ms", "session.max_timeout_ms", 100_000),
    ):
        translation.put(setting, reader.number(f"{SETTINGS}.{name}", default), name)
    digest = reader.text(f"{KEEPER}.superdigest")
    if digest:
        translation.put("auth.super_digest", digest, "superdigest")
    name = f"{KEEPER}.enable_reconfiguration"
    if name in reader:
        translation.put("features.reconfig", reader.flag(name, default=False), name)


def _put_storage(translation: Translation, reader: SettingReader) -> None:
    names = [
        f"{KEEPER}.{name}" for name in ("storage_path", "log_storage_path", "snapshot_storage_path")
    ]
    base, log, snapshots = (reader.text(name).rstrip("/") for name in names)
    directory = PurePosixPath(base or "/var/lib/clickhouse/coordination")
    if not base and (log or snapshots):
        directory = PurePosixPath(log or snapshots).parent
    note = f"default for the systemd service; the old data is in {directory}"
    translation.put("storage.data_dir", DATA_DIR, note)
    put_snapshots(translation, reader, SETTINGS, "snapshots_to_keep")


def _put_monitoring(translation: Translation, reader: SettingReader) -> None:
    put_log_level(translation, reader)
    port = reader.number("prometheus.port", 0) or reader.number(f"{KEEPER}.http_control.port", 0)
    if port:
        translation.put("http.port", port, "prometheus.port or http_control.port")
        translation.put("http.listen", translation.get("client.listen"), "listen_host")
    default = [word for word in FOUR_LETTER_WORDS if word not in {"dump", "wchc", "wchp"}]
    words, origin = default, "ClickHouse Keeper's default commands"
    # `white_list` is the old name of `allow_list`. If both are set, `allow_list` takes precedence.
    for name in ("four_letter_word_white_list", "four_letter_word_allow_list"):
        if f"{KEEPER}.{name}" in reader:
            words, origin = reader.text(f"{KEEPER}.{name}").replace(",", " ").split(), name
    translation.put_words(words, origin)
    zone = reader.text(f"{KEEPER}.availability_zone.value")
    if zone:
        translation.put("ensemble.zone", zone, "availability_zone")


def _put_tls(translation: Translation, reader: SettingReader, *, is_peer_secure: bool) -> None:
    tls = "openSSL.server."
    certificate = reader.text(f"{tls}certificateFile")
    key, ca = reader.text(f"{tls}privateKeyFile"), reader.text(f"{tls}caConfig")
    mode = reader.text(f"{tls}verificationMode", "relaxed")
    missing = "/etc/raftkeeper/ca.pem"
    for section, is_on in (
        ("client", bool(translation.get("client.tls_port"))),
        ("peer", is_peer_secure),
    ):
        if not is_on:
            continue
        translation.put(f"{section}.tls_certificate", certificate, "certificateFile")
        translation.put(f"{section}.tls_key", key, "privateKeyFile")
        client_auth = (
            CLIENT_AUTH.get(mode, "need") if ca or mode not in {"relaxed", "none"} else "none"
        )
        if section == "client":
            translation.put("client.tls_client_auth", client_auth, f"verificationMode {mode}")
        if ca or section == "peer" or client_auth != "none":
            translation.put(f"{section}.tls_ca", ca or missing, "caConfig")
            if not ca:
                note = f"copy the CA certificate for {section} connections to {missing}"
                translation.add_task(note)


def _check_security(translation: Translation, reader: SettingReader) -> None:
    """Reject the enabled security settings that have no RaftKeeper equivalent."""
    for name in reader.names():
        tag = name.rpartition(".")[2]
        is_off = reader.peek(name).lower() in FALSE and "password" not in tag
        if name.startswith(KEEPER) and SECURITY_NAME.fullmatch(tag) and not is_off:
            reasons = (reason for start, reason in NO_EQUIVALENT.items() if tag.startswith(start))
            translation.reject(name, next(reasons, "RaftKeeper has no equivalent"))
    if not translation.get("client.tls_port") and not translation.get("peer.tls_ca"):
        return
    tls = "openSSL.server."
    if reader.peek(f"{tls}cipherList"):
        translation.reject(f"{tls}cipherList", "cipher suites are not configurable")
    if "tlsv1_2" in reader.peek(f"{tls}disableProtocols"):
        translation.reject(f"{tls}disableProtocols", "TLS versions are not configurable")
    if reader.flag(f"{tls}extendedVerification", default=False):
        translation.reject(
            f"{tls}extendedVerification",
            "client certificates are not matched against client addresses",
        )


def _put_members(translation: Translation, reader: SettingReader) -> None:
    own_number = reader.number(f"{KEEPER}.server_id", 1)
    prefix = f"{KEEPER}.raft_configuration."
    servers = [
        name.removesuffix("id") for name in reader.names() if name.startswith(f"{prefix}server")
    ]
    members = []
    for server in [name for name in servers if name.endswith(".")]:
        number = reader.number(f"{server}id", 0)
        host = reader.text(f"{server}hostname").strip("[]")
        port = reader.number(f"{server}port", 9234)
        # Despite its name, this setting decides whether the server votes. One with priority 0 still does.
        votes = reader.flag(f"{server}can_become_leader", default=True)
        members.append(Member(number, host, port, votes=votes))
        priority = reader.number(f"{server}priority", 1)
        if number == own_number and priority != 1:
            translation.put("ensemble.priority", priority, "priority")
    put_members(translation, members, own_number, "raft_configuration", data_advice=DATA_ADVICE)
    if translation.get("features.reconfig"):
        translation.add_task(
            "with enable_reconfiguration, Keeper's voters and learners may differ from raft_configuration: compare "
            "it with the znode /keeper/config, and translate a corrected copy if they differ"
        )


# Settings that have no RaftKeeper equivalent


def _under(prefix: str, names: str) -> str:
    return " ".join(prefix + name for name in names.split())


ELECTION_TIMEOUT = (
    "ensemble.tick_ms and ensemble.election_ticks set the election timeout, which "
    "defaults to less than half a second; increase it for high-latency networks"
)

UNUSED: UnusedTable = (
    (
        _under(
            f"{SETTINGS}.",
            "operation_timeout_ms dead_session_check_period_ms session_shutdown_timeout "
            "shutdown_timeout startup_timeout sleep_before_leader_change_ms "
            "configuration_change_tries_count stale_log_gap fresh_log_gap",
        ),
        "not needed; operations do not time out while they make progress",
    ),
    (
        _under(
            f"{SETTINGS}.",
            "heart_beat_interval_ms election_timeout_* leadership_expiry_ms raft_limits_*",
        ),
        ELECTION_TIMEOUT,
    ),
    (
        _under(
            f"{SETTINGS}.",
            "reserved_log_items rotate_log_storage_interval max_log_file_size "
            "log_file_overallocate_size compress_logs compress_snapshots_with_zstd_format "
            "write_snapshot_version snapshot_transfer_chunk_size disk_move_*",
        ),
        "the log is retained back to the oldest snapshot, in segments of storage.segment_bytes",
    ),
    (
        _under(f"{SETTINGS}.", "force_sync"),
        "every write is synced to disk before it is acknowledged; this cannot be disabled",
    ),
    (_under(f"{SETTINGS}.", "auto_forwarding"), "every member forwards writes to the leader"),
    (_under(f"{SETTINGS}.", "raft_logs_level"), "log.level applies to all components"),
    (_under(f"{SETTINGS}.", "use_xid_64"), "not needed; every client may use 64-bit xids"),
    (
        (
            f"{SETTINGS}.* keeper_server.max_memory_usage_soft_limit* "
            "keeper_server.digest_enabled* keeper_server.use_rocksdb"
        ),
        "specific to ClickHouse Keeper's implementation; does not affect clients",
    ),
    (
        "keeper_server.raft_configuration.*",
        "not needed; add members with `raftkeeper member add`",
    ),
    (
        "keeper_server.hostname_checks_enabled keeper_server.enable_ipv6 keeper_server.host",
        "use client.listen and peer.listen instead",
    ),
    (
        "keeper_server.feature_flags.*",
        "features are not configurable; /keeper/feature_flags lists the supported ones",
    ),
    (
        "keeper_server.http_control.*",
        "the readiness probe is /health/ready on http.port",
    ),
    (
        "keeper_server.*disk* keeper_server.*path storage_configuration.* s3.*",
        (
            "the log and snapshots are stored locally in storage.data_dir; use `raftkeeper backup "
            "create` for object storage"
        ),
    ),
    ("logger.*", "logs go to standard error; see [log]"),
    ("prometheus.*", "all metrics are at /metrics"),
    (
        "openSSL.*",
        "not configurable; TLS 1.2 and 1.3 are enabled with modern cipher suites",
    ),
    ("listen_* interserver_listen_host", "use client.listen and peer.listen instead"),
)

UNKNOWN = "unknown ClickHouse Keeper setting; ignored"
