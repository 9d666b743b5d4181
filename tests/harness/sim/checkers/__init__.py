"""Invariant checkers that run during a simulation. `CHECKERS` lists them all."""

from harness.sim.checkers.feature_levels import FeatureLevels
from harness.sim.checkers.fresh_reads import FreshReads
from harness.sim.checkers.known_wrong import KnownWrong
from harness.sim.checkers.leader_completeness import LeaderCompleteness
from harness.sim.checkers.log_matching import LogMatching
from harness.sim.checkers.member_ids import MemberIds
from harness.sim.checkers.never_lost import NeverLost
from harness.sim.checkers.one_leader import OneLeader
from harness.sim.checkers.promises import Promises
from harness.sim.checkers.same_state import SameState
from harness.sim.checkers.sessions import (
    LinearizableWrites,
    SessionLease,
    SessionLife,
    SessionOrder,
    SyncedReads,
    WatchOrder,
)
from harness.sim.checkers.tree import Ephemerals, ExactlyOnce, StateAsOf
from harness.sim.checkers.watch import Checker

CHECKERS: tuple[type[Checker], ...] = (
    OneLeader,
    LogMatching,
    LeaderCompleteness,
    SameState,
    NeverLost,
    Promises,
    FreshReads,
    MemberIds,
    FeatureLevels,
    KnownWrong,
    SessionOrder,
    SessionLife,
    SessionLease,
    LinearizableWrites,
    SyncedReads,
    WatchOrder,
    ExactlyOnce,
    StateAsOf,
    Ephemerals,
)
