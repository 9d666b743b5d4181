"""The parameters of one simulation, all derived from its seed.

Each kind of fault is disabled in about half of the seeds, because some bugs appear only during a quiet period.

Renaming a random stream or reordering its draws changes what each seed does. That invalidates the seeds recorded in
tests.
"""

from dataclasses import dataclass, fields, replace

from harness.sim.disk import DiskOptions
from harness.sim.network import NetworkOptions
from harness.sim.rng import RandomStream
from raftkeeper.server.basics import limits
from raftkeeper.storage import StorageOptions

TICK_US = 25_000
"""A quarter of the default, so that short faults cause elections."""
ELECTION_TICKS = 10
ELECTION_US = ELECTION_TICKS * TICK_US
SHORT_LOG_STALL_MS = 1_000
"""A stall threshold that the short random faults can reach."""
SHORT_TOLERANCE_MS = 1_000
"""An outage tolerance that adds nothing to the wait for a failover, so that an outage is quick to simulate."""
WINDOW_BYTES = 4 * 1024 * 1024

SEGMENT_BYTES = 8192
RECORD_BYTES_MAX = 1500
"""The maximum size of a log record. It is small so that a short simulation uses many segments and snapshots."""


@dataclass(frozen=True, slots=True)
class FaultIntervals:
    """The mean interval between faults of each kind, in simulated milliseconds. 0 disables the fault."""

    crash: int = 0
    crash_at_step: int = 0
    partition: int = 0
    one_way: int = 0
    stall: int = 0
    wipe: int = 0
    clock_jump: int = 0
    disk_error: int = 0
    transfer: int = 0
    change: int = 0
    snapshot: int = 0
    leader_fault: int = 0
    """The mean interval between faults that target the leader (crashes, partitions and stalls)."""
    slow: int = 0
    """The mean interval between slowdowns (slow disks, bandwidth limits and CPU throttling)."""
    full_disk: int = 0
    rot: int = 0
    rollback: int = 0
    """The mean interval between rollbacks of a data directory. Used only in core-only simulations."""
    lost_tail: int = 0
    """The mean interval between log truncations."""
    divergence: int = 0
    """The mean interval between injected state divergences. Used only in simulations of full nodes."""
    one_way_stall: int = 0
    size_loss: int = 0
    hung_disk: int = 0
    disk_stall: int = 0
    """The mean interval between disk stalls that aim at snapshots, and may end in a power failure."""
    disruption: int = 0
    """The mean interval between priority changes, demotions or spurious resets. Used only in core-only simulations."""


@dataclass(frozen=True, slots=True)
class Options:
    """The parameters of one simulation."""

    seed: int
    voters: int
    spares: int
    """The number of machines that are not members initially."""
    faults_ms: int
    network: NetworkOptions
    disk: DiskOptions
    intervals: FaultIntervals
    write_pause_us: int
    read_pause_us: int
    payload_bytes_max: int
    snapshot_every: int
    tail_entries: int
    tail_bytes: int
    catch_up_bytes_per_s: int
    cache_bytes_max: int
    append_bytes_max: int
    window_count: int
    window_bytes: int
    """The maximum payload bytes in flight to one follower. Used only in core-only simulations."""
    clients: int
    """The number of client sessions. Used only in simulations of full nodes."""
    linearizable_reads: bool
    read_only_mode: bool
    """Whether members without a lease serve read-only clients, and lock clients try to resume their sessions."""
    is_busy: bool
    """Whether leaders pace their entries as under a high load. Used only in simulations of full nodes."""
    mixed_releases: bool
    """Whether some machines start on an older release and are upgraded. Used only in simulations of full nodes."""
    mark_ticks: int
    """The interval, in log writer ticks, between fsyncs of the durable log position (`LogMark`).

    0 disables these fsyncs.
    """
    compare_every: int
    """The number of log entries between comparisons of the members' state digests. 0 disables comparisons."""
    apply_steps_max: int
    """The maximum number of steps that the engine spends applying entries in one event loop iteration.

    With a small value, applying one entry takes several iterations.
    """
    dual_stack: bool
    """Whether each member's name also has an IPv6 address, on which it does not listen."""
    moves: bool
    """Whether members are moved or copied after the random faults."""
    restores: bool
    """Whether disks are restored from older copies after the random faults, unless `moves` or `incidents` is set."""
    outages: bool
    """Whether a long outage follows the random faults, unless `moves`, `restores` or `incidents` is set."""
    incidents: bool
    """Whether separate incidents under load follow the random faults. Used only in simulations of full nodes."""
    load_during_faults: bool
    """Whether the continuous load starts before the random faults. Used only in simulations of full nodes."""
    log_stall_ms: int
    """The time after which a log counts as stalled. With `incidents`, it is the production value."""
    outage_tolerances_ms: tuple[int, ...]
    """The values of `ensemble.outage_tolerance_ms`, which the machines take in turn, as during a rolling change."""
    batch_bytes_max: int
    """The size of a batch, and of one client's writes in flight. With `incidents`, it does not hold back the load."""
    mixed_volumes: bool
    """Whether each start finds the data on a volume with another sector size, or without direct I/O."""
    small_volumes: bool
    """Whether members act as if short of space: they keep only what is essential, and use their commit markers."""
    unequal_segments: bool
    """Whether members may start with log segments that are smaller than other members' entries."""

    def draw_storage(
        self,
        rng: RandomStream,
        segment_bytes: int = SEGMENT_BYTES,
        record_bytes_max: int = RECORD_BYTES_MAX,
    ) -> StorageOptions:
        """Return the storage options for one start of a member. The default sizes are for core-only simulations."""
        if self.unequal_segments and rng.happens(500):
            segment_bytes, record_bytes_max = 4096, 1024
        if self.mixed_volumes:
            segment_bytes *= 8  # A block takes up to eight times as much.
        return StorageOptions(
            segment_bytes=segment_bytes,
            record_bytes_max=record_bytes_max,
            tail_entries=self.tail_entries,
            tail_bytes=self.tail_bytes,
            write_depth_max=4 if self.disk.overlaps else 1,
            mark_ticks=self.mark_ticks,
        )

    def outage_tolerance_us(self, machine_number: int) -> int:
        return self.outage_tolerances_ms[machine_number % len(self.outage_tolerances_ms)] * 1000

    def lines(self) -> list[str]:
        """Format the options, one per line."""
        return [f"{field.name:<20} {getattr(self, field.name)}" for field in fields(self)]


def draw_options(seed: int) -> Options:
    """Derive the options from a seed, deterministically."""
    rng = RandomStream(seed).stream("options")
    catching_up = RandomStream(seed).stream("options of catching up")
    compare_every, divergence = _draw_comparing(RandomStream(seed).stream("toss of unequal state"))
    gray = RandomStream(seed).stream("options of gray faults")
    disruptions = RandomStream(seed).stream("options of disruptions")
    availability = RandomStream(seed).stream("options of availability")
    incidents = availability.happens(500)
    unequal_segments = not incidents and RandomStream(seed).stream("segment sizes").happens(200)
    # The number in this name was chosen so that few recorded seeds changed their runs when it was added.
    overlaps = RandomStream(seed).stream("overlapping log writes 461272").happens(250)
    voters = rng.pick([1, 3, 3, 3, 3, 5])
    return Options(
        seed=seed,
        voters=voters,
        spares=rng.pick([0, 1, 1, 2]),
        faults_ms=rng.between(2_000, 5_000),
        network=_draw_network(rng),
        disk=replace(_draw_disk(rng), overlaps=overlaps),
        intervals=replace(
            _add_disk_faults(_draw_intervals(rng, voters), seed, voters),
            slow=RandomStream(seed).stream("options of slowness").pick([0] * 8 + [700, 2_000]),
            divergence=divergence if voters >= 3 else 0,
            one_way_stall=gray.pick([0, 0, 0, 0, 2_000]),
            size_loss=gray.pick([0, 0, 0, 0, 2_000]),
            hung_disk=gray.pick([0, 0, 0, 0, 2_000]),
            disk_stall=RandomStream(seed).stream("disk stalls 2087").pick([0] * 6 + [400, 1_000]),
            disruption=disruptions.pick([0, 0, 0, 0, 200]),
        ),
        write_pause_us=rng.pick([3_000, 10_000, 30_000]),
        read_pause_us=rng.pick([10_000, 40_000]),
        payload_bytes_max=rng.pick([20, 200, 6_000 if unequal_segments else RECORD_BYTES_MAX]),
        snapshot_every=rng.pick([15, 40, 120]),
        tail_entries=rng.pick([0, 5, 40]),
        # Draw these two options from a separate random stream. Drawing them from `rng` would change the later
        # options, and recorded seeds would no longer reproduce the same simulations.
        tail_bytes=catching_up.pick([2_000, 20_000, 1 << 20]),
        catch_up_bytes_per_s=catching_up.pick([0, 1 << 20, 16 << 20]),
        cache_bytes_max=rng.pick([300, 3_000, 1 << 20]),
        # Segments of half the size take twice as many fsyncs for an append, which must fit in `SLOW_MAX_US`.
        append_bytes_max=rng.pick([500, 4_000, 1 << (17 if unequal_segments else 18)]),
        window_count=rng.pick([1, 3, 64]),
        window_bytes=disruptions.pick([WINDOW_BYTES] * 4 + [600]),
        clients=rng.between(2, 6),
        linearizable_reads=rng.happens(250),
        read_only_mode=RandomStream(seed).stream("options of read-only mode").happens(250),
        is_busy=RandomStream(seed).stream("pacing").happens(333),
        mixed_releases=RandomStream(seed).stream("draw of neighbouring releases").happens(200),
        mark_ticks=RandomStream(seed).stream("options of quiet logs").pick([0, 0, 1, 4]),
        compare_every=compare_every,
        apply_steps_max=RandomStream(seed)
        .stream("turns of the engine")
        .pick([600_000, 600_000, 1, 300]),
        dual_stack=availability.happens(200),
        incidents=incidents,
        moves=not incidents and RandomStream(seed).stream("options of moves").happens(300),
        restores=RandomStream(seed).stream("options of restores").happens(600),
        outages=RandomStream(seed).stream("options of outages").happens(800),
        load_during_faults=availability.happens(150),
        log_stall_ms=int(limits.LOG_STALL_S * 1000) if incidents else SHORT_LOG_STALL_MS,
        outage_tolerances_ms=_draw_tolerances(RandomStream(seed).stream("outage tolerances")),
        batch_bytes_max=256_000 if incidents else 2_000,
        unequal_segments=unequal_segments,
        mixed_volumes=RandomStream(seed).stream("sector sizes 1").happens(150),
        small_volumes=RandomStream(seed).stream("volume sizes 16").happens(200),
    )


def _draw_tolerances(rng: RandomStream) -> tuple[int, ...]:
    if not rng.happens(300):
        return (SHORT_TOLERANCE_MS,)
    return (limits.OUTAGE_TOLERANCE_MS, rng.pick([SHORT_TOLERANCE_MS, 6_000]))


def _draw_comparing(rng: RandomStream) -> tuple[int, int]:
    """Choose how often to compare state digests (in log entries) and how often to inject a divergence."""
    if not rng.happens(200):
        return 0, 0
    return rng.pick([10, 40]), rng.pick([0, 500, 1_500])


def _add_disk_faults(intervals: FaultIntervals, seed: int, voters: int) -> FaultIntervals:
    """Return `intervals` with the disk faults added.

    They use separate random streams, so that they do not affect the other faults.
    """
    rng = RandomStream(seed).stream("options of disk faults")
    return replace(
        intervals,
        full_disk=rng.pick([0, 0, 0, 600, 2_000]),
        rot=rng.pick([0, 0, 0, 500, 1_500]) if voters >= 3 else 0,
        rollback=RandomStream(seed).stream("pauses of folders set back").pick([0, 0, 0, 20])
        if voters >= 3
        else 0,
        lost_tail=RandomStream(seed).stream("options of lost ends").pick([0, 0, 0, 400, 1_500]),
    )


def _draw_network(rng: RandomStream) -> NetworkOptions:
    return NetworkOptions(
        delay_min_us=rng.pick([50, 500, 3_000]),
        delay_jitter_us=rng.pick([100, 2_000, 10_000]),
        loss_per_mille=rng.pick([0, 0, 10, 100]),
        repeat_per_mille=rng.pick([0, 0, 20, 150]),
        late_per_mille=rng.pick([0, 0, 10, 60]),
        late_us=rng.pick([30_000, 300_000]),
    )


def _draw_disk(rng: RandomStream) -> DiskOptions:
    return DiskOptions(
        sync_min_us=rng.pick([50, 500]),
        sync_jitter_us=rng.pick([100, 1_000, 8_000]),
        slow_per_mille=rng.pick([0, 0, 10, 50]),
        slow_us=rng.pick([50_000, 400_000]),
        file_us=rng.pick([500, 5_000]),
    )


def _draw_intervals(rng: RandomStream, voters: int) -> FaultIntervals:
    def maybe(*means_ms: int) -> int:
        mean_ms = rng.pick(means_ms)
        return mean_ms if rng.happens(500) else 0

    return FaultIntervals(
        crash=maybe(400, 1_500),
        crash_at_step=maybe(300, 1_000),
        partition=maybe(500, 1_500),
        one_way=maybe(500, 1_500),
        stall=maybe(400, 1_500),
        wipe=maybe(1_000, 2_500) if voters >= 3 else 0,
        clock_jump=maybe(500),
        disk_error=maybe(1_500),
        transfer=maybe(250, 1_000),
        change=maybe(250, 1_000),
        snapshot=maybe(300, 1_000),
        leader_fault=maybe(400, 1_200),
    )
