"""config.xml of RaftKeeper 2.x (C++) as TOML, with a table of what has no counterpart.

Its defaults are written where ours are narrower: sessions of up to an hour, all addresses, commands that act.
"""

from pathlib import Path, PurePosixPath

from raftkeeper.migration.config.clickhouse import (
    FRAME_BYTES_MAX,
    FRAME_LIMIT,
    put_known,
    put_log_level,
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
"""Four-letter words that it answers unless told otherwise, except for those about its memory allocator."""

UNUSED: UnusedTable = (
    (
        f"{SETTINGS}.heart_beat_interval_ms {SETTINGS}.election_timeout_*",
        (
            "ensemble.tick_ms and ensemble.election_ticks say how soon a silent leader is missed: in "
            "less than half a second; make them longer between distant places"
        ),
    ),
    (
        (
            f"{SETTINGS}.operation_timeout_ms {SETTINGS}.client_req_timeout_ms "
            f"{SETTINGS}.dead_session_check_period_ms {SETTINGS}.startup_timeout "
            f"{SETTINGS}.shutdown_timeout {SETTINGS}.fresh_log_gap "
            f"{SETTINGS}.configuration_change_tries_count"
        ),
        "not needed; a node waits as long as there is progress",
    ),
    (
        f"{SETTINGS}.log_fsync_mode {SETTINGS}.log_fsync_interval",
        (
            "every write is on the disks of a majority before it is answered, as with fsync_parallel; "
            "this cannot be switched off"
        ),
    ),
    (
        f"{SETTINGS}.reserved_log_items {SETTINGS}.max_log_segment_file_size",
        "the log is kept from the oldest snapshot on, in segments of storage.segment_bytes",
    ),
    (f"{SETTINGS}.async_snapshot", "clients are always served while a snapshot is written"),
    (f"{SETTINGS}.raft_logs_level", "there is one level, log.level"),
    (
        (
            f"{SETTINGS}.nuraft_thread_size {SETTINGS}.max_batch_size keeper.parallel "
            "keeper.socket_option_no_delay max_thread_pool_size listen_try"
        ),
        "belongs to how it was built; nothing changes for clients",
    ),
    (
        "keeper.snapshot_create_interval",
        "snapshots are taken by the length of the log, not by time",
    ),
    ("keeper.forwarding_port keeper.cluster.*forwarding_port", "peer.port serves this as well"),
    ("keeper.host", "did not restrict the client port; set client.listen to do that"),
    (
        "keeper.super_digest",
        "had no effect, because RaftKeeper 2.x reads superdigest; see auth.super_digest",
    ),
    ("keeper.internal_port", "the list of members has the port of each"),
    ("keeper.cluster.*start_as_follower", "not needed; elections find the leader"),
    ("core_dump.* max_open_files", "is a limit of the service: `ulimit`, or systemd's Limit…"),
    ("timezone", "times in logs are UTC"),
    ("logger.*", "logs go to standard error; see [log]"),
)

UNKNOWN = "is no setting of RaftKeeper 2.x that is known here, and is not used"


def translate_raftkeeper(file: Path, values: dict[str, str]) -> Translation:
    """What the file says, in our words."""
    translation = Translation(f"{file}, a configuration of RaftKeeper 2.x (C++)")
    reader = SettingReader(str(file), values)
    translation.put("client.listen", "0.0.0.0", "RaftKeeper 2.x always listens on all interfaces")
    translation.put(
        "client.frame_bytes_max", FRAME_BYTES_MAX, "RaftKeeper 2.x accepts values of up to 256 MiB"
    )
    translation.changes.append(FRAME_LIMIT)
    translation.put("client.port", reader.number("keeper.port", 8101), "port")
    for name, place, default in (
        ("min_session_timeout_ms", "session.min_timeout_ms", 1_000),
        ("max_session_timeout_ms", "session.max_timeout_ms", 3_600_000),
    ):
        translation.put(place, reader.number(f"{SETTINGS}.{name}", default), name)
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
    place = f"{DATA_DIR}/node"  # the old data are often directly in the service's folder
    translation.put("storage.data_dir", place, f"in the service's folder, not log_dir = {log}")
    if snapshots.parent != log.parent:
        translation.changes.append(f"snapshot_dir = {snapshots}: snapshots are in {place} too")
    known = {
        f"{SETTINGS}.snapshot_distance": "snapshot.every_entries",
        f"{SETTINGS}.max_stored_snapshots": "snapshot.retain",
    }
    put_known(translation, reader, known)
    name = "keeper.create_snapshot_on_exit"
    if name in reader:
        translation.put("snapshot.on_exit", reader.flag(name, default=True), name)


def _put_commands(translation: Translation, reader: SettingReader) -> None:
    name = "keeper.four_letter_word_white_list"
    listed = reader.text(name).split(",") if name in reader else WORDS.split()
    translation.put_words([word.split()[0] for word in listed if word[:1].strip()], name)
    if ignored := [word.strip() for word in listed if word[:1].isspace()]:
        translation.changes.append(
            f"{name}: RaftKeeper 2.x ignores commands that follow a space, so these stay off: {', '.join(ignored)}"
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
