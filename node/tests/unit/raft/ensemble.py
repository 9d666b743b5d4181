"""Helpers that set up an ensemble with an elected leader."""

from tests.scenarios.cluster_runner import ClusterScenario

from raftkeeper.raft import RaftCore


def ensemble(first: str = "nodes 3", **limits: int) -> ClusterScenario:
    """Run the scenario command `first` to create the members, and elect member 1 as the leader."""
    scenario = ClusterScenario()
    scenario.limits = limits
    scenario.do(first)
    assert scenario.do("elect 1") == "leader in term 2"
    return scenario


def core_of(scenario: ClusterScenario, member: int) -> RaftCore:
    return scenario.nodes[member].alive
