"""From a folder on disk to the parts of a node: identity, snapshot, log, engine, Raft core.

Nothing serves yet when this is done: the log behind the snapshot is applied by the driver. A
damaged file stops the start with its name and the way out; it is never guessed around.
"""

import asyncio
import os
import secrets
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING

from raftkeeper._engine import Engine, EngineError
from raftkeeper.raft import AcknowledgedEntryLost, MembershipTooNew, RaftConfig, RaftCore
from raftkeeper.server.clock import Clock
from raftkeeper.server.ensemble.bootstrap import Discovery, find_identity, resume_bootstrap
from raftkeeper.server.ensemble.feature_level import FEATURE_LEVEL
from raftkeeper.server.logs import get_logger
from raftkeeper.server.memory.budget import read_budget
from raftkeeper.server.node_error import DamagedData, NodeError
from raftkeeper.server.settings.recovery_setting import parse_recovery
from raftkeeper.server.state.forced_recovery import (
    SECRET_BYTES,
    RecoveryRejected,
    Survivor,
    recover_alone,
)
from raftkeeper.server.state.recovered_state import build_core, restore_in_steps
from raftkeeper.storage import (
    CORRUPTION_HINT,
    DataDirectory,
    Identity,
    Recovered,
    SnapshotMeta,
    StorageError,
    StorageOptions,
    discard_data,
)
from raftkeeper.storage.foreign_data import describe_foreign_data

if TYPE_CHECKING:
    from raftkeeper.server.settings.config import Config

log = get_logger(__name__)


@dataclass(frozen=True, slots=True)
class OpenData:
    """A data folder that is locked, checked and read in."""

    directory: DataDirectory
    identity: Identity
    engine: Engine
    core: RaftCore
    snapshot: SnapshotMeta | None
    snapshot_load_us: int


def build_engine(config: "Config") -> Engine:
    """An empty engine with this configuration's bounds."""
    budget = read_budget(config)
    # The largest znode that a client may write must stay readable under any budget.
    response_bytes_max = max(budget.clients_bytes, 2 * config.client.frame_bytes_max)
    engine = Engine(
        origin=secrets.randbits(64),
        min_session_timeout_ms=config.session.min_timeout_ms,
        max_session_timeout_ms=config.session.max_timeout_ms,
        frame_bytes_max=config.client.frame_bytes_max,
        batch_bytes_max=config.storage.batch_bytes_max,
        connection_outstanding_max=config.client.connection_outstanding_max,
        outstanding_max=config.client.outstanding_max,
        unsent_bytes_max=min(config.client.unsent_bytes_max, response_bytes_max),
        memory_bytes_max=budget.clients_bytes,
        digest_algorithm=config.auth.digest_algorithm,
        super_digest=config.auth.super_digest,
        required_schemes=config.auth.required_schemes,
        ensemble_names=config.auth.ensemble_names,
        skip_acl=config.auth.skip_acl,
        sasl_enabled=bool(config.auth.sasl_users_file or config.auth.kerberos_keytab),
        reconfig_enabled=config.features.reconfig,
        ttl_enabled=config.features.ttl_nodes,
        container_unused_ms=config.features.container_unused_ms,
        zone=config.ensemble.zone,
        linearizable_reads=config.client.linearizable_reads,
        read_only_mode=config.client.read_only_mode,
    )
    engine.limit_snapshot_backlog(budget.snapshot_bytes)
    engine.allow_large_writes(config.large_write_bytes_max)
    return engine


def lock_data(config: "Config") -> DataDirectory:
    """Opens the folder for this process alone, having set aside what counts no more."""
    with suppress(OSError):  # open_directory reports an unusable directory
        if foreign := describe_foreign_data(config.storage.data_dir):
            raise NodeError(foreign)
    order = parse_recovery(config.ensemble.recovery)
    if order is not None and order.survivor != config.peer_address:
        try:
            aside = discard_data(config.storage.data_dir, _build_options(config), order.epoch)
        except StorageError as error:
            raise _as_node_error(error) from error
        if aside is not None:
            log.warning(
                "data.set_aside",
                reason=f"recovery {order.epoch} has made another ensemble of the data of "
                f"{order.survivor}",
                old_data=str(aside),
                effect="this node has an empty disk and waits to be added",
            )
    return open_directory(config)


def open_directory(config: "Config") -> DataDirectory:
    """Opens the folder for this process alone, as it is."""
    path: Path = config.storage.data_dir
    try:
        return DataDirectory.open(path, _build_options(config))
    except StorageError as error:
        raise _as_node_error(error) from error
    except OSError as error:
        raise NodeError(
            f"cannot use {path} as data folder (storage.data_dir): {error.strerror}"
        ) from error


def _build_options(config: "Config") -> StorageOptions:
    return StorageOptions(
        segment_bytes=config.storage.segment_bytes,
        snapshots_kept=config.snapshot.retain,
        record_bytes_max=config.record_bytes_max,
        large_write_bytes_max=config.large_write_bytes_max,
    )


async def open_data(
    config: "Config", directory: DataDirectory, transport: Discovery | None, clock: Clock
) -> OpenData:
    """Reads everything a locked folder holds, or makes it a new node's, which may take for ever:
    until others are there, or take this node in.
    """
    await asyncio.to_thread(_follow_recovery_setting, config, directory)
    engine = build_engine(config)
    try:
        identity, bootstrap = await find_identity(config, directory, transport)
        engine.set_member(identity.member_id)
        # The scan of the log may take seconds of reading; health is asked meanwhile.
        recovered = await asyncio.to_thread(directory.recover)
        core = build_core(_build_core_config(config, identity), recovered, directory.path)
        _say_loss(recovered)
        began_us = clock.now_us()
        if recovered.snapshot is not None:
            await _restore(engine, directory, recovered.snapshot)
        snapshot_load_us = clock.now_us() - began_us
    except MembershipTooNew as error:
        held = config.ensemble.feature_level_max < FEATURE_LEVEL
        way_out = ", or leave ensemble.feature_level_max out" if held else ""
        raise NodeError(f"{error}{way_out}") from error
    except StorageError as error:
        raise _as_node_error(error) from error
    if core.last_index == 0 and identity.bootstraps:
        bootstrap = bootstrap or await resume_bootstrap(config, identity, transport)
        if bootstrap is None:
            raise DamagedData(
                "the members of ensemble.members belong to an ensemble without this one: start this "
                "node with an empty directory, and let it be added"
            )
        core.bootstrap(bootstrap)
    elif len(config.ensemble.members) > 1 and core.membership.members and not core.members:
        log.warning(
            "ensemble.members_ignored",
            reason="this data folder has a membership of its own, and this node is its only member",
            hint="add the others with `raftkeeper member add HOST:PORT`",
        )
    if core.members and not config.talks_to_members:
        raise NodeError(
            f"the data folder belongs to an ensemble with members {sorted(core.members)} beside this "
            "one: set peer.enabled"
        )
    return OpenData(directory, identity, engine, core, recovered.snapshot, snapshot_load_us)


def _say_loss(recovered: Recovered) -> None:
    if recovered.lost is not None:
        log.error(
            "log.tail_lost",
            reason=recovered.lost.finding,
            effect="the other members bring it back; until then this one votes as if it had it",
        )


def _build_core_config(config: "Config", identity: Identity) -> RaftConfig:
    budget = read_budget(config)
    return RaftConfig(
        member_id=identity.member_id,
        election_ticks=config.ensemble.election_ticks,
        cache_bytes_max=budget.window_bytes,
        window_bytes=budget.window_bytes,
        preferred_zones=config.ensemble.preferred_zones,
        level_max=config.ensemble.feature_level_max,
        nonce=secrets.randbits(62),
    )


def _follow_recovery_setting(config: "Config", directory: DataDirectory) -> None:
    """Does what `ensemble.recovery` asks of the survivor, once; in a worker's thread, for it reads all."""
    order, identity = parse_recovery(config.ensemble.recovery), directory.identity
    if order is None or order.survivor != config.peer_address:
        return
    if identity is None or identity.is_waiting:
        return  # the survivor's disk was replaced since: it waits to be added, as any other
    if identity.recovery_epoch >= order.epoch:
        return
    survivor = Survivor(order.epoch, config.peer_address, config.ensemble.zone)
    try:
        outcome = recover_alone(directory, build_engine(config), survivor)
    except RecoveryRejected as error:
        raise DamagedData(str(error)) from error
    log.warning(
        "ensemble.recovered",
        epoch=outcome.epoch,
        cluster=outcome.cluster_id,
        member=outcome.member_id,
        from_cluster=outcome.from_cluster_id,
        index=outcome.index,
        zxid=f"0x{outcome.zxid:x}",
        old_data=str(outcome.old_data),
        effect="this member alone is the ensemble; what others acknowledged without it is lost",
    )


def build_first_entry(engine: Engine, identity: Identity, clock: Clock) -> bytes:
    """The entry that gives a new cluster its id, its secret and its first session id.

    The session id is ZooKeeper's form, the member in the top byte and milliseconds below, so that
    two clusters that a client confuses do not hand out the same ones.
    """
    now_ms = clock.wall_ms()
    first_session = (identity.member_id << 56) | ((now_ms << 16) & 0x00FF_FFFF_FFFF_FFFF)
    return engine.bootstrap_entry(
        cluster_id=identity.cluster_id,
        secret=os.urandom(SECRET_BYTES),
        first_session=first_session,
        now_ms=now_ms,
    )


def mark_data_damaged(directory: DataDirectory, lost: AcknowledgedEntryLost) -> NodeError:
    """Writes down that the disk has lost entries, so that the next start stays and says so, as with any
    other damage, instead of dying of the same again. What the person who starts it should read now.
    """
    reason = (
        f"{lost}; where most members say so, the runbook, disk-lost, has the way that loses nothing"
    )
    try:
        directory.mark_corrupt(reason)
    except StorageError as error:
        log.error(
            "node.corruption_marker_failed",
            reason=str(error),
            effect="the next start finds out anew",
        )
    return DamagedData(f"{directory.path}: {reason}. {CORRUPTION_HINT}")


def _as_node_error(error: StorageError) -> NodeError:
    return DamagedData(str(error)) if error.is_corruption else NodeError(str(error))


async def _restore(engine: Engine, directory: DataDirectory, snapshot: SnapshotMeta) -> None:
    log.info("snapshot.restore", index=snapshot.index, zxid=f"0x{snapshot.zxid:x}")
    try:
        for _ in restore_in_steps(engine, directory.snapshots.read(snapshot)):
            await asyncio.sleep(0)
    except EngineError as error:
        raise DamagedData(
            f"the snapshot of index {snapshot.index} does not fit together: {error}; "
            "move it out of the snapshots folder to start from the one before it"
        ) from error
