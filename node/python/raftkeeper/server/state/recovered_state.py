"""What storage has recovered, handed to the core and the engine: the packages do not know each other.

Whoever opens a directory (the node, `inspect`, the simulator, the crash tests) uses these; so what one
of them accepts, all do.
"""

from collections.abc import Iterable, Iterator
from pathlib import Path

from raftkeeper._engine import Engine
from raftkeeper.raft import (
    EntryKind,
    HardState,
    InitialState,
    InvariantViolation,
    Membership,
    RaftConfig,
    RaftCore,
)
from raftkeeper.server import limits
from raftkeeper.storage import CORRUPTION_HINT, Record, Recovered, StorageError


def initial_state_from(recovered: Recovered) -> InitialState:
    """The core's past."""
    snapshot = recovered.snapshot
    return InitialState(
        hard_state=HardState(recovered.term, recovered.vote),
        snapshot_index=snapshot.index if snapshot else 0,
        snapshot_term=snapshot.term if snapshot else 0,
        membership=Membership.decode(snapshot.membership) if snapshot else None,
        config_index=snapshot.config_index if snapshot else 0,
        term_starts=recovered.term_starts,
        last_index=recovered.last_index,
        configs=recovered.configs,
        lost_tail=recovered.lost_tail,
    )


def build_core(config: RaftConfig, recovered: Recovered, path: Path) -> RaftCore:
    """A core on what the directory `path` holds. StorageError where that contradicts itself: the next
    start would find the same, so it is damage like any other. And where the log has lost its end, and no
    other voter has it.
    """
    try:
        core = RaftCore(config, initial_state_from(recovered))
    except InvariantViolation as broken:
        what = f"its files contradict each other, for it does not hold that {broken}"
        raise StorageError(path, what, CORRUPTION_HINT) from broken
    check_not_alone(core, recovered)
    return core


def check_not_alone(core: RaftCore, recovered: Recovered) -> None:
    """Raises StorageError where the log has lost its end and no other voter has it. Before a writer goes
    on with the rest.
    """
    if recovered.lost is not None and not core.membership.voters - {core.config.member_id}:
        raise recovered.lost


def restore_in_steps(engine: Engine, pieces: Iterable[bytes]) -> Iterator[None]:
    """Replaces the engine's whole state by that of a snapshot, one step at each `next`. The caller lets
    others have their turn between two steps. EngineError where the pieces do not fit together.
    """
    engine.restore_begin()
    for piece in pieces:
        engine.restore_chunk(piece)
        yield
    while engine.restore_step(limits.RESTORE_CHECK_ZNODES):
        yield
    engine.restore_end()


def load_state(
    engine: Engine, pieces: Iterable[bytes] | None, records: Iterable[Record] = ()
) -> None:
    """An empty engine gets a snapshot, if there is one, and applies the entries behind it, committed
    or not. All at once: for who looks or takes over, not for who serves. EngineError where they do not fit.
    """
    if pieces is not None:
        for _ in restore_in_steps(engine, pieces):
            pass
    for index, _, kind, payload in records:
        while not engine.apply(index, payload if kind == EntryKind.BATCH else b"", 0):
            pass
