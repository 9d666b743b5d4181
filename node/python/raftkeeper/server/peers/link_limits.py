"""Every bound of the links between members that is not a setting, each with its reason.

Nothing here is computed at run time.
"""

from typing import Final

PROTOCOL_MIN: Final = 1
PROTOCOL_MAX: Final = 1
"""Versions of what members say to each other. A release speaks its own and the one before, so that
members of N and N+1 work side by side; both ends use the highest that both know."""

# ---- making a connection ----------------------------------------------------------------------

HELLO_BYTES_MAX: Final = 4096
"""A stranger may make us keep no more than this before it has said who it is; with Kerberos a ticket."""

HANDSHAKES_MAX: Final = 64
"""Unfinished handshakes at a time. All members of an ensemble fit in, even all at once. When there are more, somebody
holds connections open, and the oldest one of the address with most of them is closed."""

TICKET_BYTES_MAX: Final = 64 * 1024
"""Of a ticket of Kerberos. Active Directory makes long ones, of up to 48,000 bytes."""

KDC_TIMEOUT_S: Final = 1.5
"""For a ticket, within the time of a discovery. One that comes later is kept, and serves the next attempt."""

HANDSHAKE_TIMEOUT_S: Final = 3.0
"""From an accepted socket to a checked hello, TLS included: two round trips over any sane network."""

CONNECT_TIMEOUT_S: Final = 1.0
"""A lost SYN is sent again by the kernel after a second; a new attempt with a fresh look at the
address does the same and more."""

RESOLVE_TIMEOUT_S: Final = 3.0
"""A name server that does not answer must not hold an attempt for its own half minute."""

BACKOFF_FIRST_S: Final = 0.02
"""The first wait after a loss: a process that was restarted is back quickly."""

BACKOFF_LAST_S: Final = 0.5
"""The longest wait. After a partition has healed the ensemble is whole this much later at most, and
two tries a second cost nothing."""

STABLE_AFTER_S: Final = 1.0
"""A link that lived shorter has failed, whatever the handshake said: its next try waits longer."""

CROSSING_S: Final = HANDSHAKE_TIMEOUT_S + CONNECT_TIMEOUT_S
"""Two members that dial each other at once do it within one handshake. Who dials later than this
after our link was made has lost its end of it."""

ACCEPT_BACKLOG: Final = 128
"""More than members and their snapshot connections can be, even all restarted at once."""

# ---- a connection that is there ---------------------------------------------------------------

STALL_TIMEOUT_MS: Final = 3_000
"""Sent bytes that are not acknowledged for so long end the connection (TCP_USER_TIMEOUT). Left alone
the kernel would wait a quarter of an hour, and double its pauses, so that a healed partition stays
one; a new connection is tried every half second instead. Longer than any pause of a healthy host."""

KEEPALIVE_IDLE_S: Final = 3
KEEPALIVE_INTERVAL_S: Final = 1
KEEPALIVE_PROBES: Final = 3
"""Followers say nothing to each other for hours; the kernel asks for us whether the other end still
is there. Between leader and followers Raft's heartbeats do it."""

MESSAGE_QUEUE_BYTES_MAX: Final = 8 * 1024 * 1024
"""Unsent bytes at which Raft's messages are dropped; Raft sends again what matters. Twice the window
of appends in flight to one follower, so that a healthy follower never gets there."""

BATCH_QUEUE_BYTES_MAX: Final = 16 * 1024 * 1024
"""Unsent bytes at which a link is reset rather than leave out a batch. A follower keeps at most
4 MiB of batches and one more, which may itself be longer than this limit. The messages' bound comes
first, so this means a broken network."""

FRAME_BYTES_MAX: Final = 16 * 1024 * 1024
"""The longest frame between members, unless the longest log entry needs more."""

# ---- flow control of appends, batches and snapshots -------------------------------------------

QUEUE_DELAY_US: Final = 50_000
"""The queueing delay that bulk data may cause on a short path: a fifth of the default election timeout."""

WINDOW_BYTES_MIN: Final = 8 * 1024
"""Bytes in flight while the bandwidth is unknown: 65 ms at 1 Mbit/s."""

WINDOW_BYTES_MAX: Final = 4 * 1024 * 1024
"""The same as Raft's append window and Linux's default maximum send buffer."""

WINDOW_FRAGMENTS: Final = 4
"""Fragments per window: enough to keep the path busy while an acknowledgement returns."""

FRAGMENT_BYTES_MAX: Final = 256 * 1024
"""Large enough to make the cost per fragment negligible on a fast link."""

WINDOW_MEMORY_US: Final = 1_000_000
"""How long a measured bandwidth is trusted, so that short pauses between writes do not shrink the window."""

ROUND_TRIP_MEMORY_US: Final = 5_000_000
"""How long a saturated connection trusts its round-trip time. Measuring it again costs a few round trips."""

# ---- snapshots --------------------------------------------------------------------------------

SNAPSHOT_SENDS_MAX: Final = 2
"""Snapshots sent at a time; each takes disk and network away from appends. A third asker is told
to come again."""

SNAPSHOT_ANSWER_TIMEOUT_S: Final = 10.0
"""The longest silence in a snapshot's connection, whichever side is to speak: a slow disk's worth."""

SNAPSHOT_TRIES: Final = 8
"""Connections in a row that brought nothing new before a fetch is given up; the leader's next offer
begins another."""

SNAPSHOT_RETRY_S: Final = 0.5
"""Between them."""

SNAPSHOT_PAUSE_MAX_S: Final = 5.0
"""The longest pause before the core hears of one more fetch in a row that brought nothing, and takes
the next offer: a sender can be busy, or without a snapshot, for minutes, and it offers one forty times
a second."""

# ---- what is kept for people ------------------------------------------------------------------

CAUSES_KEPT: Final = 256
"""Refusals that were logged and are not repeated. Beyond it the memory is emptied: a scanner may
then be logged twice."""

REASON_BYTES_MAX: Final = 300
"""Of a refusal's sentence: what a stranger says goes into our log."""

ACCEPTED_PEERS_MAX: Final = 16
"""Links of members that our membership does not know, because it is older than theirs, or because
they were removed and do not know it. More than two whole ensembles of them are no members."""

CLOSE_TIMEOUT_S: Final = 1.0
"""How long the last words to others may take when the node stops."""
