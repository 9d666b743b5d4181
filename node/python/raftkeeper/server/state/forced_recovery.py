"""Begins a new ensemble, the successor, with the state of an old one: by a forced recovery, or from a backup.

A forced recovery makes the data of one survivor an ensemble of one, when a majority is lost for good and a
person says so. Everything in the survivor's log is kept, also what it does not know to be committed: the lost
members may have acknowledged it. What they acknowledged without this one is lost, and nobody can tell what it was.

The successor has an id of its own, so that no member of the old ensemble can ever vote in it or be believed by it.
Its state may be older than what clients have already seen. So it never uses a zxid or session id of the old one
again, and tells every old client that its session has expired: what that client saw, or a lock that it holds, may
be lost (`crates/engine/src/machine/fork.rs`).
"""

import os
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Protocol

from raftkeeper._engine import Engine, EngineError
from raftkeeper.raft import Member, Membership
from raftkeeper.server import limits
from raftkeeper.server.clock import SystemClock
from raftkeeper.server.state.recovered_state import load_state
from raftkeeper.storage import (
    DataDirectory,
    Identity,
    Recovered,
    SnapshotMeta,
    StorageError,
    StorageOptions,
)
from raftkeeper.storage.layout import DIVERGED

SECRET_BYTES = 32
"""Of an ensemble; passwords of sessions are computed from it."""

TERMS_SKIPPED = 1_000_000
"""The lost members may have elected leaders that this one never heard of, but not so many. Only for
those who compare log lines: members of the two ensembles do not talk to each other."""


class RecoveryRejected(Exception):
    """Nothing was changed. The sentence ends with what to do."""


@dataclass(frozen=True, slots=True)
class Survivor:
    """Who goes on alone."""

    epoch: int
    address: str
    """host:port at which members will reach it."""
    zone: str = ""
    """'' for what the membership says."""


@dataclass(frozen=True, slots=True)
class Outcome:
    """What was kept, and as what it goes on."""

    epoch: int
    index: int
    term: int
    """Of the last entry that was kept, as the old ensemble counted."""
    snapshot_index: int
    zxid: int
    """The last of the old ensemble that is known here."""
    zxid_after: int
    """Those of the new one are above it."""
    znodes: int
    sessions: int
    digest: str
    cluster_id: str
    member_id: int
    from_cluster_id: str
    from_member_id: int
    others: tuple[str, ...]
    """Voters of the old membership that may have acknowledged more."""
    lost: str
    """Where the log has lost its end, and with it what was acknowledged; '' where it has not."""
    old_data: Path


def is_due(identity: Identity | None, epoch: int) -> bool:
    """Whether a member's data have not passed this epoch yet. RecoveryRejected where there are none."""
    if identity is None or identity.is_waiting:
        raise RecoveryRejected(
            "the data folder belongs to no ensemble, so there is nothing to recover; name the folder "
            "of a member that has its data"
        )
    if identity.recovery_epoch > epoch:
        raise RecoveryRejected(
            f"these data have passed recovery {identity.recovery_epoch}; epoch {epoch} is none to "
            "come: use a greater one"
        )
    return identity.recovery_epoch < epoch


def recover_alone(directory: DataDirectory, engine: Engine, survivor: Survivor) -> Outcome:
    """Durable on return; killed before, the data are those of before, or a next start finishes it.

    The engine is an empty one of the caller's thread and of no use afterwards. Raises RecoveryRejected
    where the data cannot be read whole.
    """
    old = directory.identity
    if old is None or not is_due(old, survivor.epoch):
        raise RecoveryRejected(f"recovery {survivor.epoch} is done already")
    if directory.diverged is not None:
        raise RecoveryRejected(
            f"the state made of these data is known to be wrong: {directory.diverged.reason}. Recover "
            "one of the members that are right; where none of them is left, remove the file "
            f"{directory.path / DIVERGED} to take this state all the same"
        )
    try:
        recovered = directory.recover()
        try:
            return _succeed(directory, engine, survivor, old, recovered)
        finally:
            directory.release_recovered()
    except (StorageError, EngineError, ValueError) as error:
        raise RecoveryRejected(
            f"{error}. Nothing was changed. These data cannot be the survivor's: recover the member "
            "that knows most of the others, or restore a backup into a new ensemble"
        ) from error


class WholeState(Protocol):
    """An `Engine`, or a `StateImport`."""

    def fork_cluster(self, *, cluster_id: bytes, secret: bytes, now_ms: int) -> None: ...
    def snapshot_begin(self) -> tuple[int, int]: ...
    def snapshot_next(self, bytes_max: int) -> bytes: ...


def begin_successor(
    directory: DataDirectory,
    engine: WholeState,
    identity: Identity,
    membership: Membership,
    term: int,
) -> Path:
    """The engine's state takes the place of all data in the directory, as if applied up to an entry of `term`.

    Returns where the old data are now; the directory's own path where there were none. The engine must not be
    used afterwards, except for metrics. Raises EngineError when it holds no state.
    """
    engine.fork_cluster(
        cluster_id=identity.cluster_id,
        secret=os.urandom(SECRET_BYTES),
        now_ms=SystemClock.wall_ms(),
    )
    index, zxid = engine.snapshot_begin()
    meta = SnapshotMeta(
        index=index,
        term=term,
        zxid=zxid,
        membership=membership.encode(),
        cluster_id=identity.cluster_id,
        installed=True,
        config_index=index,
    )
    swap = directory.prepare_swap()
    job = swap.snapshots.begin(meta)
    try:
        while piece := engine.snapshot_next(limits.SNAPSHOT_PIECE_BYTES):
            job.add(piece)
        job.finish()
    except BaseException:
        job.abandon()
        raise
    return directory.replace(swap, identity, term)


def begin_in(
    folder: Path, state: WholeState, identity: Identity, membership: Membership, term: int
) -> None:
    """Does the same in an empty folder, for the first member of an ensemble. After a crash it has to be done again."""
    directory = DataDirectory.open(folder, StorageOptions(), restoring=True)
    try:
        begin_successor(directory, state, identity, membership, term)
    finally:
        directory.close()


def _succeed(
    directory: DataDirectory,
    engine: Engine,
    survivor: Survivor,
    old: Identity,
    recovered: Recovered,
) -> Outcome:
    snapshot = recovered.snapshot
    pieces = directory.snapshots.read(snapshot) if snapshot else None
    load_state(engine, pieces, directory.read_recovered(recovered))
    before = _newest_membership(recovered)
    index, zxid, digest = engine.digest()
    new = Identity(os.urandom(16), before.next_id, os.urandom(16), recovery_epoch=survivor.epoch)
    term = max(recovered.term, _last_term(recovered)) + TERMS_SKIPPED
    membership = _membership_of_one(before, old, new, survivor)
    old_data = begin_successor(directory, engine, new, membership, term)
    metrics = engine.metrics()
    return Outcome(
        epoch=survivor.epoch,
        index=index,
        term=_last_term(recovered),
        snapshot_index=snapshot.index if snapshot else 0,
        zxid=zxid,
        zxid_after=engine.last_zxid,
        znodes=int(metrics["znode_count"]),
        sessions=sum(1 for _ in engine.sessions()),
        digest=f"{digest:016x}",
        cluster_id=new.cluster_id.hex(),
        member_id=new.member_id,
        from_cluster_id=old.cluster_id.hex(),
        from_member_id=old.member_id,
        others=tuple(
            member.address or str(member.id)
            for member in before.members
            if before.may_vote(member.id) and member.id != old.member_id
        ),
        lost=recovered.lost.finding if recovered.lost is not None else "",
        old_data=old_data,
    )


def _last_term(recovered: Recovered) -> int:
    if recovered.term_starts:
        return recovered.term_starts[-1][1]
    return recovered.snapshot.term if recovered.snapshot else 0


def _newest_membership(recovered: Recovered) -> Membership:
    """Committed or not, with the highest next id that any of them knows."""
    known = [Membership.decode(payload) for _, payload in recovered.configs]
    if recovered.snapshot is not None:
        known.insert(0, Membership.decode(recovered.snapshot.membership))
    if not known:
        raise ValueError(
            "the log holds no membership: no ensemble was ever bootstrapped on these data"
        )
    next_id = max(membership.next_id for membership in known)
    newest = known[-1]
    return replace(newest, next_id=next_id)


def _membership_of_one(
    before: Membership, old: Identity, new: Identity, survivor: Survivor
) -> Membership:
    """Under an id that nobody had, so that no word about the old member is taken for one about it."""
    was = before.member(old.member_id) or Member(old.member_id)
    me = Member(
        new.member_id,
        new.incarnation,
        survivor.address,
        survivor.zone or was.zone,
        was.priority,
    )
    return Membership.of([me.id], details=[me], level=before.level)
