"""Names shared by the suite's runner and its pytest plugin."""

PLUGIN = "tests.compat.kazoo_suite.plugin"

PEER_VARIABLE = "RAFTKEEPER_SUITE_PEER"
"""The kind of server, a key of `harness.cluster.SERVERS`."""

OUTCOMES_VARIABLE = "RAFTKEEPER_SUITE_OUTCOMES"
"""The file to which the plugin writes each test's outcome, as JSON."""

ONLY_VARIABLE = "RAFTKEEPER_SUITE_ONLY"
"""The tests to run, one per line. Empty for all."""

NODES_VARIABLE = "RAFTKEEPER_SUITE_NODES"
"""The number of servers: 1, or the size of the ensemble."""
