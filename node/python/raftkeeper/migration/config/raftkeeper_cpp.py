"""Translate the config.xml of RaftKeeper 2.x (C++).

This server has stricter defaults than 2.x for session timeouts, the listen address and four-letter commands. The
translation therefore writes out the 2.x defaults for those settings.
"""

from pathlib import Path, PurePosixPath

from raftkeeper.migration.config.clickhouse import (
    ELECTION_TIMEOUT,
    FRAME_BYTES_MAX,
    FRAME_LIMIT,
    put_log_level,
    put_snapshots,
)
from raftkeeper.migration.config.members import Member, put_members
from raftkeeper.migration.config.translation import (
    DATA_DIR,
    SettingReader,
    Translation,
    UnusedTable,
)

SETTINGS = "keeper.raft_settings"

WORDS = "conf cons crst envi ruok srst srvr stat wchs dirs mntr isro lgif rqld ydld uptm csnp"
"""The four-letter commands that RaftKeeper 2.x enables by default, excluding those for its memory allocator."""

UNUSED: UnusedTable = (
    (f"{SETTINGS}.heart_beat_interval_ms {SETTINGS}.election_timeout_*", ELECTION_TIMEOUT),
    (
        (
            f"{SETTINGS}.operation_timeout_ms {SETTINGS}.client_req_timeout_ms "
            f"{SETTINGS}.dead_session_check_period_ms {SETTINGS}.startup_timeout "
            f"{SETTINGS}.shutdown_timeout {SETTINGS}.fresh_log_gap "
            f"{SETTINGS}.configuration_change_tries_count"
        ),
        "not needed; operations do not time out while they make progress",
    ),
    (
        f"{SETTINGS}.log_fsync_mode {SETTINGS}.log_fsync_interval",
        (
            "every write is synced to disk on a majority before it is acknowledged, as with "
            "fsync_parallel; this cannot be disabled"
        ),
    ),
    (
        f"{SETTINGS}.reserved_log_items {SETTINGS}.max_log_segment_file_size",
        "the log is retained back to the oldest snapshot, in segments of storage.segment_bytes",
    ),
    (f"{SETTINGS}.async_snapshot", "clients are always served while a snapshot is written"),
    (f"{SETTINGS}.raft_logs_level", "log.level applies to all components"),
    (
        (
            f"{SETTINGS}.nuraft_thread_size {SETTINGS}.max_batch_size keeper.parallel "
            "keeper.socket_option_no_delay max_thread_pool_size listen_try"
        ),
        "specific to the implementation of RaftKeeper 2.x; does not affect clients",
    ),
    (
        "keeper.snapshot_create_interval",
        "snapshots are triggered by log size, not by time",
    ),
    (
        "keeper.forwarding_port keeper.cluster.*forwarding_port",
        "writes are forwarded over peer.port",
    ),
    ("keeper.host", "did not restrict the client port; set client.listen to do that"),
    (
        "keeper.super_digest",
        "had no effect, because RaftKeeper 2.x reads superdigest; see auth.super_digest",
    ),
    ("keeper.internal_port", "each member's port is in ensemble.members"),
    ("keeper.cluster.*start_as_follower", "not needed; any voter can be elected"),
    ("core_dump.* max_open_files", "set this with `ulimit` or in the systemd unit"),
    ("timezone", "log timestamps are in UTC"),
    ("logger.*", "logs go to standard error; see [log]"),
)

UNKNOWN = "unknown RaftKeeper 2.x setting; ignored"


def translate_raftkeeper(file: Path, values: dict[str, str]) -> Translation:
    """Translate the flattened values of a RaftKeeper 2.x configuration."""
    translation = Translation(f"{file}, a RaftKeeper 2.x (C++) configuration")
    reader = SettingReader(str(file), values)
    translation.put("client.listen", "0.0.0.0", "RaftKeeper 2.x always listens on all interfaces")
    translation.put(
        "client.frame_bytes_max", FRAME_BYTES_MAX, "RaftKeeper 2.x accepts values of up to 256 MiB"
    )
    translation.changes.append(FRAME_LIMIT)
    translation.put("client.port", reader.number("keeper.port", 8101), "port")
    for name, target, default in (
        ("min_session_timeout_ms", "session.min_timeout_ms", 1_000),
        ("max_session_timeout_ms", "session.max_timeout_ms", 3_600_000),
    ):
        translation.put(target, reader.number(f"{SETTINGS}.{name}", default), name)
    _put_storage(translation, reader)
    put_log_level(translation, reader)
    _put_commands(translation, reader)
    if digest := reader.text("keeper.superdigest"):
        translation.put("auth.super_digest", digest, "superdigest")
    _put_members(translation, reader)
    translation.add_unused(reader, UNUSED, UNKNOWN)
    return translation


def _put_storage(translation: Translation, reader: SettingReader) -> None:
    log = PurePosixPath(reader.text("keeper.log_dir", "./data/log"))
    snapshots = PurePosixPath(reader.text("keeper.snapshot_dir", "./data/snapshot"))
    # The old server often keeps its data directly in DATA_DIR, the systemd state directory. Use a subdirectory, so
    # that the new files are not mixed with the old ones.
    target = f"{DATA_DIR}/node"
    translation.put(
        "storage.data_dir", target, f"default for the systemd service; replaces log_dir = {log}"
    )
    if snapshots.parent != log.parent:
        translation.changes.append(
            f"snapshot_dir = {snapshots}: snapshots are now stored in {target}"
        )
    put_snapshots(translation, reader, SETTINGS, "max_stored_snapshots")


def _put_commands(translation: Translation, reader: SettingReader) -> None:
    name = "keeper.four_letter_word_white_list"
    listed = reader.text(name).split(",") if name in reader else WORDS.split()
    translation.put_words([word.split()[0] for word in listed if word[:1].strip()], name)
    if ignored := [word.strip() for word in listed if word[:1].isspace()]:
        translation.changes.append(
            f"{name}: RaftKeeper 2.x ignores commands after a space, so these stay disabled: {', '.join(ignored)}"
        )


def _put_members(translation: Translation, reader: SettingReader) -> None:
    own_number = reader.number("keeper.my_id", 1)
    members = []
    for name in [name for name in reader.names() if name.startswith("keeper.cluster.server")]:
        if not name.endswith(".id"):
            continue
        server = name.removesuffix("id")
        number = reader.number(name, 0)
        port = reader.number(f"{server}internal_port", 8103)
        is_learner = reader.flag(f"{server}learner", default=False)
        host = reader.text(f"{server}host").strip("[]")
        members.append(Member(number, host, port, votes=not is_learner))
        priority = reader.number(f"{server}priority", 1)
        if number == own_number and priority != 1:
            translation.put("ensemble.priority", priority, "priority")
    put_members(translation, members, own_number, "cluster")
