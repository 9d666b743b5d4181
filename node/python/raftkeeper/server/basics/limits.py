"""Fixed limits and timeouts of the server, each with its rationale. Configurable ones are in `settings`."""

from typing import Final

# Limits on connections

CLIENT_ACCEPT_BACKLOG: Final = 65_535
"""Listen backlog of the client ports. The kernel lowers it to net.core.somaxconn.

When a member fails, all of its clients reconnect within a second. The backlog must hold them all, because a client
that finds it full waits a second before retrying.
"""

HTTP_ACCEPT_BACKLOG: Final = 1024
"""Listen backlog of the HTTP and admin ports."""

COMMAND_DRAIN_TIMEOUT_S: Final = 10.0
"""Timeout for sending one chunk of a long HTTP response.

It keeps a client that stops reading from tying up the response's memory.
"""

DOWNLOAD_STALL_S: Final = 60.0
"""Time that a client has to receive one page of the log or one chunk of a snapshot."""

FILES_CHECK_EVERY_S: Final = 1.0
"""Interval between checks of the certificate, token and password files, and between retries of a failed reload."""

FILES_WAIT_S: Final = 0.25
"""How long the event loop waits for a check of those files, from its start. It is well below the election timeout."""

FROZEN_US: Final = 2_000_000
"""After a gap of this length between ticks, a member does not know for as long when its messages were sent."""

APPLICATIONS_SETTLE_S: Final = 4.0
"""How long `auth.applications_file` must lack a line before it is removed. Rewriting the file takes far less."""

APPLICATION_LINES_MAX: Final = 4096
"""Maximum number of lines in that file. Each new connection is compared with every `ip` line."""

FILES_HUNG_S: Final = 10.0
"""Time after which an unfinished check of those files counts as a failed reload."""

CERTIFICATES_EXPORTED_MAX: Final = 32
"""Number of certificates of one file whose expiry is exported. A system's CA bundle has more than a hundred."""

CERTIFICATE_LIFETIME_DIVISOR: Final = 5
"""A certificate is due only in the last fifth of its lifetime, because a short-lived one is always near expiry."""

CERTIFICATE_EXPIRY_WARNING_DAYS: Final = 7
"""Warn about a certificate that expires within this many days. Automatic renewal happens much earlier."""

ACCEPT_RETRY_S: Final = 0.25
"""Delay after a failed accept, which usually means that file descriptors are exhausted."""

RESPONSE_CHUNK_PIECES: Final = 200
"""Maximum number of pieces (usually lines) of a long admin response to generate per event loop iteration.

Generating that many takes about 3 ms.
"""

RESPONSE_CHUNK_BYTES: Final = 64 * 1024
"""Size of one chunk of a long admin response. The next chunk is generated only after this one has been sent."""

STARTUP_CONNECTIONS_MAX: Final = 32
"""Maximum connections on the client port while the node is starting. A new connection evicts the oldest."""

STARTUP_COMMAND_TIMEOUT_S: Final = 5.0
"""How long the node waits for a client's four-letter command while it is starting."""

HTTP_CONNECTIONS_MAX: Final = 32
"""Connection limit for each HTTP listener. Scrapers, probes and the operator need one or two each."""

HTTP_IDLE_TIMEOUT_S: Final = 75.0
"""Idle timeout on the HTTP and admin ports. Most monitoring systems scrape at least once a minute."""

HTTP_PARSE_BYTES: Final = 1024
"""Bytes of HTTP input that are parsed before yielding to other work.

This is enough for a typical request, and limits one parsing step to a few dozen pipelined requests.
"""

REMOTE_SLICE_US: Final = 2_000
"""How long the scheduler may run auxiliary requests, such as HTTP requests, before it pauses.

The pause lasts several event loop iterations, so that a client write can finish without delay.
"""

REMOTE_STEP_CHARGE_US_MAX: Final = 10_000
"""Maximum run time that one callback can add to its scheduler lane's usage.

A callback that appears to run longer was descheduled by the operating system. Its lane should not be penalized for
that.
"""

SPARE_DESCRIPTORS: Final = 288
"""Number of file descriptors that are reserved for uses other than client connections.

96 are for the HTTP listeners, 64 for peer handshakes, 82 for peer links, 12 for the log segments being written,
and the rest for other files and libraries.
"""

# Limits on log output

LOG_BURST_LINES: Final = 30
"""Number of log lines of one event type that may be written in a burst before the rate limit applies.

This is more than a restart or an election produces.
"""

LOG_LINE_INTERVAL_US: Final = 1_000_000
"""Minimum interval between log lines of one event type after LOG_BURST_LINES is exceeded.

One line per second is enough to identify the source of a flood.
"""

LOG_EVENTS_MAX: Final = 1024
"""Maximum number of event types that get their own log rate limit. Further types share one limit.

This is several times the number of event types that exist.
"""

LOG_REPORT_INTERVAL_S: Final = 5.0
"""Interval between reports of suppressed log lines, long enough that the reports themselves add little volume."""

SHUTDOWN_WAIT_LOGGED_S: Final = 1.0
"""How long one step of a shutdown may take before the node logs what it is waiting for."""

REJECTION_LOG_INTERVAL_US: Final = 60_000_000
"""Minimum interval between log lines about one cause of rejections. EVENTS_KEPT then covers over an hour of them."""

LOG_FIELD_MAX: Final = 1500
"""Maximum characters logged for one field. The longest error messages fit, including their paths."""

LOG_TRACEBACK_LINE_MAX: Final = 300
"""Maximum characters logged for one line of a traceback, which may quote remote input."""

LOG_TRACEBACK_MAX: Final = 6000
"""Maximum characters logged for a whole traceback: about 30 frames."""

# Limits on event loop work

LATE_TICK_S: Final = 1.0
"""A tick delayed by more than this is logged as an event loop stall."""

HOUSEKEEPING_EVERY_S: Final = 1.0
"""Interval between checks for a due snapshot or a renewed certificate."""

FSYNC_WARNING_MS: Final = 1000.0
"""An fsync slower than this is logged, as in ZooKeeper (fsync.warningthresholdms).

A disk that is this far behind the committed log is reported as stalled.
"""

REPLAY_SLICE_US: Final = 5_000
"""Time spent applying log entries per event loop iteration, so that heartbeats are not delayed.

It is longer after a slow iteration: see `write_path/applier.py`.
"""

READ_RETRY_S: Final = 0.5
"""Delay before retrying a log read that failed for lack of file descriptors."""

# Limits on snapshots

SNAPSHOT_PIECE_BYTES: Final = 192 * 1024
"""Amount of a snapshot that the engine serializes at once, which takes well under a millisecond.

It is below the size from which malloc maps new pages for every buffer (`tune_allocator`).
"""

SNAPSHOT_CHUNK_BYTES: Final = 5 * SNAPSHOT_PIECE_BYTES
"""Amount of a running node's snapshot that is compressed and written at once.

After each chunk, a worker thread can wait 5 ms for a busy event loop's GIL. Smaller chunks would starve the snapshot.
"""

SNAPSHOT_SLICE_US: Final = 5_000
"""The longest time spent serializing a snapshot per event loop iteration."""

SNAPSHOT_BACKLOG_WAIT_S: Final = 0.001
"""Delay before applying more log entries while a snapshot in progress holds too many copy-on-write records.

This is about the time needed to write one piece of a snapshot.
"""

SNAPSHOT_RETRY_S: Final = 60.0
"""Delay before retrying a failed snapshot."""

SNAPSHOT_FULL_RETRY_S: Final = 5.0
"""Delay before retrying a snapshot that found no space. Writes may be waiting for the space that it frees."""

RESTORE_SLICE_US: Final = 5_000
"""Duration of one time slice of a snapshot restore, after which the node handles votes and heartbeats."""

RESTORE_CHECK_ZNODES: Final = 5_000
"""Number of znodes to validate per step at the end of a snapshot restore.

One step takes about a millisecond.
"""

# Shutdown timeouts

DRAIN_TIMEOUT_S: Final = 10.0
"""How long a shutdown waits for writes in flight. Writes that have not finished by then are never acknowledged."""

CLOSE_TIMEOUT_S: Final = 2.0
"""How long a shutdown waits for clients to read their last responses."""

ABANDONED_SESSIONS_TIMEOUT_S: Final = 5.0
"""How long a shutdown waits for ClickHouse's sessions to be closed, which takes one commit."""

PROGRESS_SAMPLE_S: Final = 2.0
"""Interval at which a member that is catching up measures its lag."""

PROGRESS_SAMPLES_PER_LINE: Final = 15
"""Number of samples after which the work in progress is logged."""

STALL_CHECK_S: Final = 0.25
"""Interval at which a wait for long work checks that it advances, and passes its progress on."""

SHUTDOWN_SNAPSHOT_STALL_S: Final = 60.0
"""How long a shutdown waits for its final snapshot (snapshot.on_exit) to advance.

If the snapshot is aborted, the next start replays the log instead.
"""

# Limits on replication and membership

ENTRY_INTERVAL_US_MAX: Final = 3_000
"""Maximum interval between log entries while writes are waiting."""

ENTRIES_IN_FLIGHT_MAX: Final = 1024
"""Maximum number of uncommitted entries. At the maximum interval, this covers a commit latency of 3 s."""

FORWARDED_BATCHES_UNPACED: Final = 8
"""Number of write batches that a follower may have in flight before FORWARD_INTERVAL_US applies."""

FORWARD_INTERVAL_US: Final = 1_000
"""Minimum interval between the write batches of a busy follower. Each batch is one message to the leader."""

BATCH_LINK_LOSSES_MAX: Final = 3
"""A pending write batch is discarded after the connection to the leader has failed this many times.

An ordinary leader failover counts as one link failure.
"""

TIMER_US_MIN: Final = 1_000
"""Shortest timer delay. Event loops have millisecond resolution, so a shorter timer would busy-loop."""

STREAM_GAP_US: Final = 2_000
"""Log entries that are at most this far apart count as a steady stream of writes.

A single synchronous client writes every 0.5 to 1 ms.
"""

COMMIT_NOTICE_WAIT_US: Final = 2_000
"""How long the leader may delay announcing a commit, so that the next append can carry it.

Watch events on followers can be delayed this much.
"""

INTERNAL_BARRIERS_MAX: Final = 1_000
"""Maximum number of pending read barriers that the node has started for itself rather than for clients."""

SLOW_TICK_S: Final = 0.25
"""Interval of the maintenance timer (the slow tick), which handles session expiry and other periodic work."""

REPEAT_REPORTS_US: Final = 2_000_000
"""Interval at which a follower repeats an unchanged report of eligibility or memory capacity, in case it was lost."""

RECONFIG_TIMEOUT_S: Final = 3.0
"""How long a follower waits for the result of a reconfig request that it forwarded to the leader.

This exceeds the leader's own timeout for the change. Waiting longer would not help a client with the minimum
session timeout, which disconnects at about this point.
"""

RECONFIGS_FORWARDED_MAX: Final = 16
"""Maximum number of forwarded reconfig requests. The leader executes only one at a time."""

DISK_STALL_ELECTIONS: Final = 4
"""A log write counts as hung after this many minimum election timeouts.

Shorter stalls are normal on a busy disk.
"""

DISK_STALL_FACTOR: Final = 3
"""A log write counts as hung only after taking `DISK_STALL_FACTOR` times as long as the previous write.

This avoids false alarms on disks that are always slow.
"""

LOG_STALL_S: Final = 5.0
"""How long an entry may stay unapplied before the readiness check fails.

If the entry is committed, clients are also disconnected, which bounds how stale a read can be. The
limit allows for several one-second fsyncs; ZooKeeper's usual syncLimit is ten seconds.
"""

DISK_DEAD_STALLS: Final = 6
"""A member serves from memory until its disk is `DISK_DEAD_STALLS * LOG_STALL_S` seconds behind the committed log.

That is Linux's default timeout for a block device. If one write hangs for so long, the liveness check fails too,
provided that the other members are healthy.
"""

WRITE_STALL_US: Final = 3_000_000
"""A pause of writes that counts as a stall. The election after a host failure takes up to two seconds."""

WRITE_OUTAGE_US: Final = 15_000_000
"""A stall that counts as an outage. A scrape after 30 s and an evaluation after 15 s then alert within a minute."""

WRITE_OUTAGE_KEPT_US: Final = 120_000_000
"""For how long the metrics describe an outage after its end: two of Prometheus's default scrape intervals."""

HELD_RESPONSES_MAX: Final = 4096
"""Maximum number of `Ready` batches whose Raft replies may be waiting for an fsync to complete.

Beyond this limit the oldest replies are dropped, which Raft tolerates.
"""

VOTER_LINKS_WAIT_US: Final = 60_000_000
"""How long a voter that has started stays unready for want of a link to another voter.

It outlasts two DNS caches in a row: CoreDNS and NodeLocal DNSCache each keep an answer for up to 30 seconds.
"""

LEASE_REPORT_EVERY_US: Final = 500_000
"""Interval at which a member reports its clients' activity to the leader, to renew their session leases.

A member reports sooner if a lease is about to expire. A report that lists sessions costs one round of heartbeats.
"""

OUTAGE_TOLERANCE_MS: Final = 10_000
"""The default of `ensemble.outage_tolerance_ms`. It equals ZooKeeper's usual `syncLimit`, five ticks of two seconds."""

FORWARDING_PATIENCE_US: Final = 1_000_000
"""How long after the grace period of leases a leader still accepts a silent member's batches.

A member echoes a grant only in its next report, so the limit must exceed two report intervals and the round trips. It
is shorter than what the member adds for a session of more than 3 s, so the leader stops before the member disconnects.
It does not depend on the outage tolerance, because a member that returns resends the batches that it still wants.
"""

LEASE_REPORTS_DEFERRED_MAX: Final = 64
"""Maximum number of client activity reports that a new leader queues until it can grant session leases.

Further reports are dropped, and the members resend them.
"""

SLOW_DISK_INTERVAL_US: Final = 1_000_000
"""Members average their fsync times over this interval, and exchange the result."""

SLOW_DISK_FACTOR: Final = 4
"""A disk is slow if its fsync time exceeds that of the other voters by this factor, plus SLOW_DISK_MARGIN_US.

A slow disk counts as recovered when its fsync time drops to half of that threshold.
"""

SLOW_DISK_MARGIN_US: Final = 20_000
"""Margin added to the threshold for a slow disk. Healthy local and network volumes differ by less than this."""

SLOW_DISK_INTERVALS: Final = 5
"""Number of consecutive measurement intervals with slow fsyncs after which a member avoids leadership.

A snapshot or a single stall does not last this long.
"""

SLOW_DISK_RECOVERY_INTERVALS: Final = 30
"""Number of consecutive measurement intervals with normal fsyncs before a slow member may lead again.

The wait prevents leadership from flapping.
"""

DEPARTED_LINK_S: Final = 5.0
"""How long the link to a removed member stays open, so that the member learns that its removal is committed."""

DIGEST_EVERY_ENTRIES: Final = 1_000
"""Number of log entries between comparisons of the members' state digests.

Digests are compared at indexes that are multiples of this value, which is every few seconds under load.
"""

DIGEST_EVERY_S: Final = 60.0
"""Interval between digest comparisons on an idle ensemble, which would otherwise never detect divergence."""

DIGESTS_KEPT: Final = 16
"""Number of recent log indexes whose state digests are kept, for comparison with those of lagging followers."""

LEADER_NEW_TIMEOUTS: Final = 3
"""Election timeouts for which a new leader grants no disruption. By then, it has heard from every live member."""

TRANSFER_PAUSE_S: Final = 10.0
"""Minimum time after an election or a leadership transfer before leadership moves to a preferred member."""

LEADER_TRANSFER_TIMEOUT_S: Final = 2.0
"""How long a shutdown waits for the leadership transfer. After that, the other members hold an election."""

SNAPSHOT_FETCH_RETRY_S: Final = 3.0
"""Interval between attempts to repair the state from a snapshot. The sender may need time to take one."""

DRAIN_PER_TICK: Final = 64
"""Number of clients that a draining member disconnects every 250 ms.

At this rate, 2,000 clients take 8 seconds, which avoids a reconnect storm.
"""

SHED_ROUNDS_KEPT: Final = 32
"""Number of recent load balancing requests that the status reports, so that callers can check their effect."""

FOLLOWER_LOG_FACTOR: Final = 8
"""The leader keeps up to `FOLLOWER_LOG_FACTOR * snapshot.every_log_bytes` of log for active followers.

If a snapshot is larger than that setting, its size counts instead. A follower that is further behind receives a
snapshot.
"""

DISCONNECT_POLL_S: Final = 0.005
"""Polling interval while waiting for client connections to close before the state is replaced."""

CATCH_UP_ENTRY_COST_BYTES: Final = 512
"""Each log entry read for a lagging member counts as at least this many bytes against the rate limit.

It is the size of a disk sector.
"""

CATCH_UP_PAUSE_MIN_S: Final = 0.001
"""Minimum delay between log reads for lagging members while the catch-up rate limit is exceeded.

Without it, exceeding the limit by a few bytes would busy-loop.
"""

CATCH_UP_PAUSE_MAX_S: Final = 0.025
"""Maximum delay between log reads for lagging members.

The rate limit is recomputed after each delay, because new writes raise it.
"""

CATCH_UP_WRITE_RATE_FACTOR: Final = 2
"""Extra read rate that each lagging member is allowed, as a multiple of the current write rate.

It must exceed 1, or the member might never catch up.
"""

DISCOVERY_TIMEOUT_S: Final = 2.0
"""Timeout for a discovery request during bootstrap."""

NO_LEADER_LOG_INTERVAL_US: Final = 15_000_000
"""Interval between warnings that there is no leader. The first may precede the errors of slow dials and lookups."""

MISSING_MEMBERS_LOG_INTERVAL_S: Final = 30.0
"""Interval between warnings about members that are missing during bootstrap."""

DISCOVERY_EVERY_S: Final = 0.25
"""Interval between discovery requests to missing members."""

AUDIT_EVERY_S: Final = 0.1
"""Interval at which the audit log is flushed, which limits the number of lines that a crash can lose."""

AUDIT_FILE_BYTES_MAX: Final = 10_000_000
"""Size at which the audit log is rotated, as in ZooKeeper's default logging configuration."""

AUDIT_FILES_KEPT: Final = 10
"""Number of rotated audit log files to keep."""

AUDIT_RETRY_S: Final = 1.0
"""Delay before retrying a failed audit log write."""

AUDIT_OPEN_S: Final = 5.0
"""How long a starting node waits to learn whether the audit log is writable."""

AUDIT_CLOSE_S: Final = 5.0
"""How long a shutdown waits for the last audit log lines to be written."""

AUDIT_RECORDS_MAX: Final = 2_000
"""Maximum number of admin API audit records that are queued for writing. Further records are dropped."""

AUDIT_FIELD_MAX: Final = 2_000
"""Maximum length of a field in an admin API record of the audit log."""

# Diagnostics and reloading

HTTP_LINE_BYTES_MAX: Final = 8_190
"""Maximum length of a request line on the HTTP port."""

ADMIN_LINE_BYTES_MAX: Final = 128 * 1024
"""Maximum length of a request line on the admin port, where it can hold a long, percent-encoded znode path."""

EVENTS_KEPT: Final = 100
"""Number of most recent occurrences of each log event that the event history keeps."""

EVENT_TOPICS_MAX: Final = 5
"""Number of different occurrences of one warning that the event history tells apart within a minute."""

EVENT_FIELD_MAX: Final = 400
"""Maximum length of a field in the event history."""

CONFIG_RELOAD_TIMEOUT_S: Final = 30.0
"""Time allowed for reading and validating the configuration after SIGHUP."""
