"""Support code for tests and benchmarks: launchers, clients, fault injection and the simulator."""
