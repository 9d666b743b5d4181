"""The driver's components that concern this member's place in the ensemble: leadership, membership and catching up.

These modules are synchronous and get their network, clock and randomness through `server.interfaces`, so the
simulator runs the same code.

- Failover. If the leader's connections are reset, followers start a pre-vote immediately. A hung leader is detected by
  the election timeout. A member that is replaying its log or loading a snapshot campaigns last, and hands over if it
  wins (`driver/ticker.py`).
- Slow disks and links (docs/design/consensus.md#slow-disks-and-links). Elections wait for votes in progress, bulk data
  is flow-controlled, and a member with a slow disk avoids leadership.
- Membership. It is stored in the log, and changed by joint consensus with compare-and-swap. IDs are never reused. A
  node with an empty directory never votes under an old ID or bootstraps a second ensemble.
- Disruptions (docs/design/membership.md#disruption-grants). The leader decides whether a member may stop
  (`protocol/disruption.py`), and the membership holds one grant. A member whose files would not let it rejoin may not
  stop (`restart_check`).
- Catch-up. A member that is far behind downloads a snapshot over a separate connection. It disconnects its clients and
  fails readiness while it cannot apply committed entries. The leader limits the rate, unless writes wait for that
  member (`awaited_members`).
- Upgrades (docs/design/membership.md#feature-levels). Finalizing an upgrade raises the feature level. A change to a
  replicated format, or to the result of applying an entry, needs a new level in `basics/feature_level.py`. Always read
  the new format, but write it only when the level is in use.
- Divergence. Members compare state digests every thousand entries, after catching up at startup, and about once a
  minute when idle. A member that differs stops serving, records that on disk, and installs a snapshot from the
  majority (`state/consistency_check.py`).
- Restored disks (docs/design/recovery.md#histories-after-a-restore). A member whose committed entries differ from the
  leader's stops. No message stops a leader.
"""
