"""Invariant checkers that run during a simulation. `CHECKERS` lists them all."""

from harness.sim.checkers.availability import Availability
from harness.sim.checkers.base import Checker
from harness.sim.checkers.divergence import DivergedMemberFencing
from harness.sim.checkers.durability import Durability
from harness.sim.checkers.election_safety import ElectionSafety
from harness.sim.checkers.feature_levels import FeatureLevels
from harness.sim.checkers.late_writes import LateWrites
from harness.sim.checkers.leader_completeness import LeaderCompleteness
from harness.sim.checkers.linearizable_reads import LinearizableReads
from harness.sim.checkers.log_matching import LogMatching
from harness.sim.checkers.member_ids import MemberIds
from harness.sim.checkers.no_lost_writes import NoLostWrites
from harness.sim.checkers.sessions import (
    LinearizableWrites,
    SessionIds,
    SessionLease,
    SessionLife,
    SessionOrder,
    SyncedReads,
    WatchOrder,
)
from harness.sim.checkers.state_machine_safety import StateMachineSafety
from harness.sim.checkers.tree import Ephemerals, ExactlyOnce, StateAsOf

CHECKERS: tuple[type[Checker], ...] = (
    ElectionSafety,
    LogMatching,
    LeaderCompleteness,
    StateMachineSafety,
    NoLostWrites,
    Durability,
    LinearizableReads,
    MemberIds,
    FeatureLevels,
    DivergedMemberFencing,
    SessionIds,
    SessionOrder,
    SessionLife,
    SessionLease,
    LinearizableWrites,
    SyncedReads,
    WatchOrder,
    ExactlyOnce,
    StateAsOf,
    Ephemerals,
    Availability,
    LateWrites,
)
