"""An exhaustive search of small ensembles of real Raft cores.

docs/internals/testing.md#the-explorer explains its use and limits.

The modules, from the bottom up:

    fingerprint   converts mutable objects to hashable values and back
    bounds        the limits of a search, and the situations that it must reach
    steps         what may happen next to a member, as scenario commands
    reports       what a step did, for the checks and the goals
    checks        the safety checks, and what they remember of a run
    network       sets of messages in flight
    members       runs one step on one member, and caches the result
    search        the breadth-first search over the states of the ensemble
    traces        prints the steps to a violation as a scenario
    catalog       the searches that CI and the release check run, and the injected bugs that they must find
"""
