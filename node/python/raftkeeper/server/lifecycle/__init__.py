"""The life of a node's process: everything that assembles the other parts, or looks at a node as a whole.

app                builds a node from its configuration, runs it and shuts it down; start here
node_settings      derives each component's settings from the configuration
bootstrap          decides whether an empty node creates an ensemble or waits to be added
startup            opens the data directory, and loads the engine and the Raft core
wiring             builds the driver, also for the simulator
view               what `admin` may see of a running node
serving            decides the node's one `ServingState`
long_work          watches work that grows with the tree
config_reloading   reloads the configuration on SIGHUP
shutdown           handles signals, and stops the node gracefully
"""
