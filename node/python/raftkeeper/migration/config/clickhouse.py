"""keeper_config.xml, or the configuration of a ClickHouse server with <keeper_server> in it, as TOML."""

from pathlib import Path, PurePosixPath

from raftkeeper.migration.config.keeper_xml import SECURITY_NAME
from raftkeeper.migration.config.members import ALL_ADDRESSES, Member, put_members
from raftkeeper.migration.config.translation import (
    DATA_DIR,
    FALSE,
    SettingReader,
    Translation,
    UnusedTable,
)
from raftkeeper.server.settings import FOUR_LETTER_WORDS
from raftkeeper.server.settings.section import MIB

KEEPER = "keeper_server"
SETTINGS = f"{KEEPER}.coordination_settings"

FRAME_BYTES_MAX = 16 * MIB
"""ClickHouse Keeper has no bound unless told one, and ClickHouse writes thousands of parts in one multi. Four of the
longest requests must fit into a segment of the log, so more would cost disk space."""

FRAME_LIMIT = f"requests are now limited to {FRAME_BYTES_MAX // MIB} MiB: raise client.frame_bytes_max if needed"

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
"""Of their loggers, and ours."""

CLIENT_AUTH = {"none": "none", "relaxed": "want", "strict": "need", "once": "need"}

NO_EQUIVALENT = {
    "check_node_acl_on_remove": "a delete checks only the ACL of the parent",
    "client_password": "there is no connection password; use auth.required_schemes with ACLs, or TLS certificates",
}
"""Reasons for rejecting a security setting, by the start of its name."""

SERVER_SECTIONS = (KEEPER, "logger", "listen_", "openSSL", "prometheus", "max_connections")
"""What of a ClickHouse server's configuration is the keeper's too."""


def translate_clickhouse(file: Path, values: dict[str, str]) -> Translation:
    """What the file says, in our words."""
    translation = Translation(f"{file}, a configuration of ClickHouse Keeper")
    ours = {name: value for name, value in values.items() if name.startswith(SERVER_SECTIONS)}
    if len(ours) < len(values):
        others = sorted({name.partition(".")[0].partition("[")[0] for name in values.keys() - ours})
        said = f"belongs to ClickHouse itself and stays there: {', '.join(others)}"
        translation.changes.append(said)
    reader = SettingReader(str(file), ours)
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
    """The nearest of ours."""
    level = reader.text("logger.level")
    if level:
        translation.put("log.level", LEVELS.get(level, "info"), f"logger.level = {level}")


def put_known(translation: Translation, reader: SettingReader, places: dict[str, str]) -> None:
    """Whole numbers that mean the same in both."""
    for name, place in places.items():
        if name in reader:
            translation.put(place, reader.number(name, 0), name.rpartition(".")[2])


def _put_clients(translation: Translation, reader: SettingReader) -> None:
    hosts = [reader.text(name) for name in reader.names() if name.startswith("listen_host")]
    everywhere = [host for host in hosts if host in ALL_ADDRESSES]
    host = (sorted(everywhere, key=len) or hosts or ["127.0.0.1"])[0]
    translation.put("client.listen", host, "listen_host" if hosts else "there is no listen_host")
    others = [other for other in hosts if other != host]
    if others and not everywhere:
        translation.changes.append(f"listen_host: one address is used, {host}, and not {others}")
    plain, secure = (
        (name, reader.number(f"{KEEPER}.{name}", 0)) for name in ("tcp_port", "tcp_port_secure")
    )
    translation.put_ports(plain, secure)
    put_known(translation, reader, {"max_connections": "client.connections_max"})
    size = reader.number(f"{SETTINGS}.max_request_size", 0)
    origin = "max_request_size" if size else "ClickHouse Keeper has no bound by default"
    translation.put("client.frame_bytes_max", size or FRAME_BYTES_MAX, origin)
    if not size:
        translation.changes.append(FRAME_LIMIT)
    if f"{SETTINGS}.quorum_reads" in reader:
        reads = reader.flag(f"{SETTINGS}.quorum_reads", default=False)
        translation.put("client.linearizable_reads", reads, "quorum_reads")


def _put_sessions(translation: Translation, reader: SettingReader) -> None:
    for name, place, default in (
        ("min_session_timeout_ms", "session.min_timeout_ms", 10_000),
        ("session_timeout_ms", "session.max_timeout_ms", 100_000),
    ):
        translation.put(place, reader.number(f"{SETTINGS}.{name}", default), name)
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
    whole, log, snapshots = (reader.text(name).rstrip("/") for name in names)
    folder = PurePosixPath(whole or "/var/lib/clickhouse/coordination")
    if not whole and (log or snapshots):
        folder = PurePosixPath(log or snapshots).parent
    said = f"the service's folder; the old data are in {folder}"
    translation.put("storage.data_dir", DATA_DIR, said)
    put_known(
        translation,
        reader,
        {
            f"{SETTINGS}.snapshot_distance": "snapshot.every_entries",
            f"{SETTINGS}.snapshots_to_keep": "snapshot.retain",
        },
    )
    name = f"{KEEPER}.create_snapshot_on_exit"
    if name in reader:
        translation.put("snapshot.on_exit", reader.flag(name, default=True), name)


def _put_monitoring(translation: Translation, reader: SettingReader) -> None:
    put_log_level(translation, reader)
    port = reader.number("prometheus.port", 0) or reader.number(f"{KEEPER}.http_control.port", 0)
    if port:
        translation.put("http.port", port, "the port of metrics, or else of http_control")
        translation.put("http.listen", translation.get("client.listen"), "listen_host")
    default = [word for word in FOUR_LETTER_WORDS if word not in {"dump", "wchc", "wchp"}]
    words, origin = default, "ClickHouse Keeper answers these unless told otherwise"
    for name in ("four_letter_word_white_list", "four_letter_word_allow_list"):  # the last one wins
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
        asks = CLIENT_AUTH.get(mode, "need") if ca or mode not in {"relaxed", "none"} else "none"
        if section == "client":
            translation.put("client.tls_client_auth", asks, f"verificationMode {mode}")
        if ca or section == "peer" or asks != "none":
            translation.put(f"{section}.tls_ca", ca or missing, "caConfig")
            if not ca:
                said = f"put the CA that signed the certificates of each {section} into {missing}"
                translation.tasks.append(said)


def _check_security(translation: Translation, reader: SettingReader) -> None:
    """Reject the security settings that are in effect and that no other function has translated."""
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
        members.append(Member(number, host, reader.number(f"{server}port", 9234)))
        can_lead = reader.flag(f"{server}can_become_leader", default=True)
        priority = reader.number(f"{server}priority", 1) if can_lead else 0
        if number == own_number and priority != 1:
            translation.put("ensemble.priority", priority, "priority, or can_become_leader")
    put_members(translation, members, own_number, "raft_configuration")


# ---- what has no counterpart, and what that changes for who had set it


def _under(prefix: str, names: str) -> str:
    return " ".join(prefix + name for name in names.split())


UNUSED: UnusedTable = (
    (
        _under(
            f"{SETTINGS}.",
            "operation_timeout_ms dead_session_check_period_ms session_shutdown_timeout "
            "shutdown_timeout startup_timeout sleep_before_leader_change_ms "
            "configuration_change_tries_count stale_log_gap fresh_log_gap",
        ),
        "not needed; a node waits as long as there is progress",
    ),
    (
        _under(
            f"{SETTINGS}.",
            "heart_beat_interval_ms election_timeout_* leadership_expiry_ms raft_limits_*",
        ),
        (
            "ensemble.tick_ms and ensemble.election_ticks say how soon a silent leader is missed: in "
            "less than half a second; make them longer between distant places"
        ),
    ),
    (
        _under(
            f"{SETTINGS}.",
            "reserved_log_items rotate_log_storage_interval max_log_file_size "
            "log_file_overallocate_size compress_logs compress_snapshots_with_zstd_format "
            "write_snapshot_version snapshot_transfer_chunk_size disk_move_*",
        ),
        "the log is kept from the oldest snapshot on, in segments of storage.segment_bytes",
    ),
    (
        _under(f"{SETTINGS}.", "force_sync"),
        "every write is on the disk before it is answered; this cannot be switched off",
    ),
    (_under(f"{SETTINGS}.", "auto_forwarding"), "every member forwards writes to the leader"),
    (_under(f"{SETTINGS}.", "raft_logs_level"), "there is one level, log.level"),
    (_under(f"{SETTINGS}.", "use_xid_64"), "clients must not set it either"),
    (
        (
            f"{SETTINGS}.* keeper_server.max_memory_usage_soft_limit* "
            "keeper_server.digest_enabled* keeper_server.use_rocksdb"
        ),
        "belongs to how ClickHouse Keeper is built; nothing changes for clients",
    ),
    (
        "keeper_server.raft_configuration.*",
        "not needed; a new member is added with `raftkeeper member add`",
    ),
    (
        "keeper_server.hostname_checks_enabled keeper_server.enable_ipv6 keeper_server.host",
        "client.listen and peer.listen say it",
    ),
    (
        "keeper_server.feature_flags.*",
        "nothing is switched: a client finds in /keeper/feature_flags what there is",
    ),
    (
        "keeper_server.http_control.*",
        "whether a node is ready is told at /health/ready of http.port",
    ),
    (
        "keeper_server.*disk* keeper_server.*path storage_configuration.* s3.*",
        "log and snapshots are in storage.data_dir, on a local disk; `raftkeeper backup` writes to S3",
    ),
    ("logger.*", "logs go to standard error; see [log]"),
    ("prometheus.*", "all metrics are at /metrics"),
    (
        "openSSL.*",
        "TLS 1.2 and 1.3 with the ciphers that are safe today; there is nothing to choose",
    ),
    ("listen_* interserver_listen_host", "client.listen and peer.listen say it"),
)

UNKNOWN = "is no setting of ClickHouse Keeper that is known here, and is not used"
