"""Names shared by the suite's runner and its pytest plugin."""

PLUGIN = "tests.compat.kazoo_suite.plugin"

PEER_VARIABLE = "RAFTKEEPER_SUITE_PEER"
"""The environment variable that selects the kind of server. Its value is a key of `harness.cluster.SERVERS`."""

OUTCOMES_VARIABLE = "RAFTKEEPER_SUITE_OUTCOMES"
"""The environment variable that names the JSON file to which the plugin writes each test's outcome."""

ONLY_VARIABLE = "RAFTKEEPER_SUITE_ONLY"
"""The environment variable that lists the tests to run, one per line. If it is empty, all tests run."""

NODES_VARIABLE = "RAFTKEEPER_SUITE_NODES"
"""The environment variable that sets the number of servers: 1 for a standalone server, or the ensemble size."""
