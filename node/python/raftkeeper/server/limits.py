"""Every bound of the server that is not a setting, each with the reason for its number.

A bound that an operator has reason to move is a setting (see `config`); these are the others.
Nothing here is computed at run time.
"""

from typing import Final

# ---- connections ------------------------------------------------------------------------------

ACCEPT_BACKLOG: Final = 1024
"""Connections the kernel may hold for us: a whole fleet that reconnects at once must not be refused
while one batch is applied."""

COMMAND_DRAIN_TIMEOUT_S: Final = 10.0
"""How long a piece of a long answer over HTTP may take to leave: a list can be megabytes, but a reader that takes none
of it must not pin it."""

CERTIFICATE_EXPIRY_WARNING_DAYS: Final = 7
"""A certificate of the node's own that expires sooner is warned of when it is read: what renews by itself
has done so long before, and a person still has a week."""

ACCEPT_RETRY_S: Final = 0.25
"""After an accept that failed, for want of file descriptors mostly: long enough not to spin."""

ANSWER_PIECES: Final = 200
"""Pieces (mostly lines) of a long admin answer that are made in one turn of the loop. A line about a connection takes
fifteen microseconds, so a turn takes three milliseconds at most."""

ANSWER_BYTES: Final = 64 * 1024
"""Characters at which a portion of a long answer ends, where its pieces are long. The next portion is made when the
client has room for it, so however long an answer is, only this much and the socket's buffers are in memory."""

HTTP_CONNECTIONS_MAX: Final = 32
"""Sockets of the HTTP port, and as many of the admin port: some monitoring systems, the probes and the
operator have one or two each."""

HTTP_IDLE_TIMEOUT_S: Final = 75.0
"""How long a connection of these ports may be idle. Most monitoring systems scrape at least once a minute."""

HTTP_PARSE_BYTES: Final = 1024
"""HTTP input parsed in one step. A typical request fits, but only a few dozen pipelined ones do."""

REMOTE_SLICE_US: Final = 2_000
"""Time spent on remotely triggered steps before the scheduler pauses. A write needs several loop iterations; during the
pause it completes them without waiting for a step in each."""

REMOTE_STEP_CHARGE_US_MAX: Final = 10_000
"""The most that one step is charged. A step takes longer only if the process was descheduled, and its lane must not be
penalized for that."""

SPARE_DESCRIPTORS: Final = 256
"""File descriptors that clients cannot take: 64 for the HTTP and admin ports, 64 for unfinished handshakes at the
peer port, 50 for links between members, and the rest for log, snapshots and libraries."""

# ---- log lines --------------------------------------------------------------------------------

LOG_BURST_LINES: Final = 30
"""Lines of one event that are written before the rate limit applies: more than a restart or an election produces."""

LOG_LINE_INTERVAL_US: Final = 1_000_000
"""After the burst, one line per event is written in this interval: enough to identify the source of a flood."""

LOG_EVENTS_MAX: Final = 1024
"""Events with their own rate limit, several times as many as exist. Any further events share one limit."""

LOG_REPORT_INTERVAL_S: Final = 5.0
"""Interval between reports of suppressed lines, so that they add little to the lines that are written."""

LOG_FIELD_MAX: Final = 1500
"""Characters kept of one field. Our longest error messages fit, including their paths."""

LOG_TRACEBACK_LINE_MAX: Final = 300
LOG_TRACEBACK_MAX: Final = 6000
"""Characters kept of each line of a traceback, which may quote remote input, and of all lines: about 30 frames."""

# ---- the loop ---------------------------------------------------------------------------------

LATE_TICK_S: Final = 1.0
"""A tick later than this is logged: the loop stood still for as long."""

HOUSEKEEPING_EVERY_S: Final = 1.0
"""How often it is looked whether a snapshot is due or a certificate was renewed."""

FSYNC_WARNING_MS: Final = 1000.0
"""An fsync slower than this is logged, as in ZooKeeper (fsync.warningthresholdms)."""

REPLAY_SLICE_US: Final = 5_000
"""No further entry is started after this much applying in one turn of the loop, so that heartbeats are not delayed."""

READ_RETRY_S: Final = 0.5
"""Before the log is read again, when there was no descriptor left to open it."""

# ---- snapshots --------------------------------------------------------------------------------

SNAPSHOT_PIECE_BYTES: Final = 256 * 1024
"""One slice of a snapshot: the engine walks about 1 GB/s, so this is well under a millisecond."""

SNAPSHOT_BACKLOG_WAIT_S: Final = 0.001
"""Pause in applying entries while a snapshot holds too many copy-on-write records: the time to write one piece."""

SNAPSHOT_RETRY_S: Final = 60.0
"""After a failed snapshot. The log only grows meanwhile; nothing is lost."""

RESTORE_SLICE_US: Final = 5_000
RESTORE_PAUSE_S: Final = 0.005
"""Another member's snapshot is loaded in slices, with a pause behind each. That takes at most half of
a processor, which the members that serve may share, and votes are answered in between."""

RESTORE_CHECK_ZNODES: Final = 5_000
"""Znodes that are checked at a stretch once the whole snapshot is there: about a millisecond."""

# ---- stopping ---------------------------------------------------------------------------------

DRAIN_TIMEOUT_S: Final = 10.0
"""SIGTERM: how long writes that are under way may take. What is not durable by then was not
acknowledged either."""

CLOSE_TIMEOUT_S: Final = 2.0
"""SIGTERM: how long clients may take to read their last replies."""

SHUTDOWN_SNAPSHOT_TIMEOUT_S: Final = 60.0
"""SIGTERM with snapshot.on_exit: a snapshot that takes longer is left; the log holds everything."""

# ---- the ensemble -----------------------------------------------------------------------------

BATCHES_UNDER_WAY: Final = 2
"""Batches that leave without a wait between them, where clients think between two requests. Measured with three nodes
on two cores: one or two give twice the throughput of four, because the next batch grows meanwhile."""

BATCHES_UNDER_WAY_MAX: Final = 16
"""Batches under way when what they wait for is the network. More would only queue at the disks."""

BATCH_LINK_LOSSES_MAX: Final = 3
"""Links to the leader that may break while one batch is unsettled before it is abandoned. A failover costs one."""

BATCH_SPACING_US: Final = 3_000
"""So long after the one before it, a batch leaves though some prompt clients are missing. On busy processors a round
of thirty clients takes two milliseconds."""

THINKERS_SPACING_US: Final = 1_000
"""The same where clients think between two requests. There is nobody to wait for, only the batches under way."""

TIMER_US_MIN: Final = 1_000
"""Loops count in milliseconds. A shorter timer would be due at once, again and again."""

STREAM_GAP_US: Final = 2_000
"""Entries at most this far apart are a stream, in which the next one is about to come. One
client that waits for each answer makes one in 0.5 to 1 ms."""

COMMIT_NOTICE_WAIT_US: Final = 2_000
"""How long a notice of a commit may wait for the next append, within a stream. Watches of another
member's clients fire that much later at most."""

OWN_BARRIERS_MAX: Final = 1_000
"""Barriers that the admin side waits for at a time."""

SLOW_TICK_S: Final = 0.25
"""Sessions, touches and upkeep, in an ensemble too, whose Raft ticks are shorter."""

RECONFIG_ANSWER_S: Final = 3.0
"""How long a follower waits for the leader's answer to a reconfig. The leader gives up earlier, and a
client with the shortest session timeout gives its connection up at about that time."""

RECONFIGS_ASKED_MAX: Final = 16
"""Of the leader at a time: only one change is carried out at once, so more are refused by it."""

DISK_STALL_ELECTIONS: Final = 4
"""A write of the log that takes as many of the shortest election timeouts: a leader that were cut off
for as long would have been replaced long ago. Shorter ones, of a busy disk, are no reason to move."""

DISK_STALL_FACTOR: Final = 3
"""On a slow disk, a write counts as hung only after this many times the duration of the previous one."""

LOG_STALL_S: Final = 5.0
"""An entry that stays unapplied for this long fails readiness. If it is committed, clients are disconnected too, which
bounds how stale a read can be. Several one-second fsyncs fit in; ZooKeeper's usual syncLimit is ten seconds."""

DISK_DEAD_STALLS: Final = 4
"""Liveness fails after one write has taken this many times LOG_STALL_S, if the other members work."""

HELD_RESPONSES_MAX: Final = 4096
"""Groups of Raft responses that wait for the disk. On a hung disk the oldest are dropped, which Raft treats as loss."""

LEASE_REPORT_EVERY_US: Final = 250_000
"""How often a member reports client activity, unless a lease is running out. Each report costs a heartbeat round."""

LEASE_REPORTS_DEFERRED_MAX: Final = 64
"""Reports that a new leader keeps until it may grant leases: a few per member. Members repeat those it drops."""

SLOW_DISK_INTERVAL_US: Final = 1_000_000
"""Members average their fsync times over this interval, and exchange the result."""

SLOW_DISK_FACTOR: Final = 4
SLOW_DISK_MARGIN_US: Final = 20_000
"""A disk is slow if its fsyncs exceed this multiple of the other voters' by this margin, and has recovered at half of
that. Healthy local and network volumes differ by less."""

SLOW_DISK_INTERVALS: Final = 5
"""Consecutive slow intervals before a member avoids leadership. A snapshot or a single stall affects fewer."""

SLOW_DISK_RECOVERY_INTERVALS: Final = 30
"""Consecutive normal intervals before it may lead again, so that intermittent slowness does not cause flapping."""

DEPARTED_LINK_S: Final = 5.0
"""How long a link to a member that was removed stays: it still has to hear that it is committed."""

DIGEST_EVERY_ENTRIES: Final = 1_000
"""Members compare their state at multiples of this index. An entry is a batch, so every few seconds
under load; comparing costs a short message to each."""

DIGEST_EVERY_S: Final = 60.0
"""And so often where nothing is written: then no index comes, and a state that is wrong would be read
for as long."""

DIGESTS_KEPT: Final = 16
"""Indexes for which digests are remembered: a follower may lag by so many thousand entries."""

TRANSFER_PAUSE_S: Final = 10.0
"""After a leader's start, or a transfer, before leadership is moved to a preferred member: clients
have time to settle, and a transfer that fails is not tried all the time."""

LEADER_TRANSFER_TIMEOUT_S: Final = 2.0
"""SIGTERM: how long a leader tries to hand over before it goes; the others elect without it then."""

HEAL_RETRY_S: Final = 3.0
"""After a failed fetch of a snapshot, by a member that is behind or whose state differs: the one asked
may have none yet and take it first."""

DRAIN_PER_TICK: Final = 64
"""Clients that are moved away in each quarter of a second: two thousand in eight seconds, which
other members take without a wave."""

FOLLOWER_LOG_FACTOR: Final = 8
"""The log is kept for living followers that lag up to so many times snapshot.every_log_bytes; one
that is further behind gets a snapshot."""

CLIENTS_GONE_POLL_S: Final = 0.005
"""How often it is looked whether all clients are gone, before a state is replaced."""

CATCH_UP_ENTRY_COST_BYTES: Final = 512
"""What an old entry that is read counts at least: a sector, as it did when it was logged."""

CATCH_UP_PAUSE_MIN_S: Final = 0.001
"""The shortest pause between two looks at whether old entries may be read: a remainder of a few bytes
must not make the loop spin within one tick of the clock."""

CATCH_UP_PAUSE_MAX_S: Final = 0.025
"""The longest pause between two looks at whether old entries may be read: clients who write more
meanwhile allow more."""

CATCH_UP_TIMES_LOGGED: Final = 2
"""Old entries may be sent to each other member this many times as fast as new ones are logged,
whatever the bound on their rate: once as fast would never end."""

PEER_FRAME_BYTES_MIN: Final = 16 * 1024 * 1024
"""The longest message between members, where log entries need no longer ones."""

DISCOVERY_TIMEOUT_S: Final = 2.0
"""How long a member may take to say who it is, before an ensemble is bootstrapped."""

GATHERING_SAID_EVERY_S: Final = 30.0
"""How often a founder says in its log who is still missing: whoever looks there does not have to go far back,
and a night of waiting is a thousand lines."""

DISCOVERY_EVERY_S: Final = 0.25
"""How often those that are missing are asked again; it is the first start of several processes."""

AUDIT_EVERY_S: Final = 0.1
"""How often lines of the audit log are written: what a crash may lose of them."""

AUDIT_FILE_BYTES_MAX: Final = 10_000_000
"""Length at which a new file of the audit log is begun, as in ZooKeeper's configuration of its logs."""

AUDIT_FILES_KEPT: Final = 10
"""Older files of the audit log that are kept, as there."""

AUDIT_RETRY_S: Final = 1.0
"""How long a file of the audit log is left alone that could not be written: mostly the disk is full."""

AUDIT_CLOSE_S: Final = 5.0
"""How long the end of a node waits for a slow disk to take the last lines."""
