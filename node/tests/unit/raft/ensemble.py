"""Helpers that set up an ensemble with an elected leader."""

from harness.scenarios.cluster_runner import ClusterScenario
from raftkeeper.raft import RaftCore


def ensemble(first: str = "nodes 3", **limits: int) -> ClusterScenario:
    """Create an ensemble with member 1 as the leader. `first` is the scenario command that creates it."""
    scenario = ClusterScenario()
    scenario.limits = limits
    scenario.do(first)
    assert scenario.do("elect 1") == "leader in term 2"
    return scenario


def core_of(scenario: ClusterScenario, member: int) -> RaftCore:
    return scenario.nodes[member].alive
