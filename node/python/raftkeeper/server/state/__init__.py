"""A member's state as a whole: taking snapshots of it, comparing its digest, and loading or replacing it.

The state lives in the engine's memory and in the data directory. The process can be killed at any point, and the files
on disk must always yield one consistent state. The terms follow etcd and ZooKeeper:

    fetch     copy another member's latest snapshot to this disk
    install   the core discards its log in favor of a snapshot
    restore   the engine loads a snapshot
    replay    the engine applies the log after that snapshot
    recover   read a data directory; a forced recovery also turns it into a new ensemble
    swap      atomically replace the contents of a data directory

1. At run time: `ensemble/snapshot_installer.py`. Names in capitals are values of its `InstallStage` enum.

    The leader has compacted                The state differs from the majority's.
    entries that we need.                   Disconnect clients, write the file `diverged`.
              │                                        │
            fetch                                    fetch from a member of the majority
              │                                        ▼
              │                                     WAITING ───► CLEARING ───► CLEARED
              ▼                                                                   │
         INSTALLING ◄───────── the snapshot is ahead of our commit index ─────────┤
              │ disconnect clients,                                               │
              │ restart the log                                                   │
              ▼                                                                   │
          RESTORING ◄───────── the core has delivered every entry in it ──────────┘
              │ remove `diverged`
              ▼
            NONE ───► replay ───► catch up with the leader ───► accept clients

    A non-voter that skips entries for lack of memory takes the path on the right, without the file `diverged`.

2. At startup: `recovered_state`, called by `server/lifecycle/startup.py`.

    finish any swap ───► recover ───► restore ───► replay ───► catch up ───► accept clients

3. On an administrator's request: `forced_recovery`. The node does not serve meanwhile. `storage/directory_swap.py`
   explains how the swap survives a crash.

    recover ───► restore ───► replay ───► write the state under a new cluster ID ───► swap

Invariants:

-   A snapshot is complete and durable before anything depends on it.
-   The applied state can be ahead of a stalled disk (docs/design/consensus.md#serving-through-a-disk-stall), but a
    snapshot of it waits for the log.
-   An install is written in this order: snapshot, term and vote, the log restart record, new entries. After a crash
    in between, startup detects that the log and the snapshot do not match and restarts the log.
-   While the engine restores a snapshot, no client is connected and no entry is applied.
-   The engine is never ahead of the core, which would otherwise deliver entries that the engine already has.
-   A diverged state is never served, even after a restart. `diverged` stays on disk until the engine has a new state,
    and snapshots of the diverged state are removed first.
"""
