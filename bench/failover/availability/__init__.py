"""The availability benchmark: how many upgrades and failures fit into the yearly downtime that 99.999% allows."""
