"""The driver's components that a write passes through, and those that notice when writes make no progress.

The steps are those of "Life of a write" in ARCHITECTURE.md.

1.  An I/O thread reads its ready sockets, takes the engine lock once and feeds it the bytes.
2.  The engine splits the frames and adds the request to the current batch, without validating it against the tree.
    Later reads on this connection queue behind it.
3.  The I/O thread wakes the event loop, and `server.driver` runs the remaining stages.
4.  After a short wait if the load is high, `batchers` has the engine encode this batch and those forwarded by followers
    as one timestamped entry, which is opaque to Python.
5.  The Raft core assigns the entry an index and a term, and returns the work to do in a `Ready`.
6.  The entry is sent to the followers before it is durable locally.
7.  The entries are framed as one checksummed block. The log writer thread (`crates/bindings/src/disk.rs`) writes and
    syncs it without the GIL.
8.  A follower checks that the logs match, accepts the entry and appends it to its log.
9.  When the entry is durable, the follower reports its last durable index.
10. The leader updates the follower's progress. It counts itself only once its own write is durable. The entry is
    committed when it is durable on a majority.
11. In `applier`, the engine assigns each request a zxid, validates it in the same order as ZooKeeper, and executes or
    rejects it. Followers do the same when they learn that the entry is committed.
12. Responses go to the I/O threads. Watch events precede the response to the write that triggered them, and queued
    reads execute before their connection's next write.

Forwarding. A follower numbers its batches, forwards them after step 3, and resends the pending ones to a new leader.
The state machine deduplicates them (docs/design/consensus.md#batches-are-applied-exactly-once). Each member responds to
its own clients when it applies the entry. Writes that still wait when their member's lease ends are discarded
(`write_deadlines`; see docs/design/consensus.md#writes-end-with-the-lease). After a session moves to a new connection,
writes from the old one fail with SESSIONMOVED.

Commit offers (docs/design/consensus.md#commit-offers). A follower with waiting clients may commit entries as soon as
they are durable on its own disk: with three voters after the leader's fsync, because those two are a majority, and
otherwise after the leader's commit. It responds in step 9 without waiting for step 10, so the write takes one round
trip, as it does at the leader (`node/tests/unit/server/driver/test_message_delays.py`). Its commit index can therefore
be ahead of the leader's. The other followers learn of a commit with the next append, or within 2 ms.

Stalls (docs/design/consensus.md#serving-through-a-disk-stall). Step 11 also waits for the member's own disk, unless
that is stalled (`stall_buffer`).

The cost of a write depends mostly on the number of Python functions on this path.
`python bench/write_path.py --nodes 3 --calls` lists them.
"""
