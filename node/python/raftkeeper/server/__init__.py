"""The running node: its event loop, timers and components. Client sockets are handled in `node/crates/client-io`.

The parts form layers, and each imports only from those below it. Parts in one group do not import each other.

    lifecycle    assembles a node, starts it and stops it

    driver       sequences the components below, and runs whatever needs all of them

    ensemble     leadership, membership, leases and catching up

    write_path   the stages of a write, from its batch to its response

    clients      the client ports and SASL
    peers        connections to other members
    state        snapshots, digests and recovery

    memory       the memory budget and alarm

    ports        listening sockets, TLS and credential files

    logs         the log, the event history and the audit log

    settings     configuration schema and sources

    interfaces   the driver's dependencies, which the simulator replaces
    basics       the clock, the scheduler, threads, limits and errors

A new module belongs in the lowest part whose docstring fits it. `make verify` enforces the layers.

File formats belong to `storage`, and the interpretation of requests to the engine. What only commands use does not
belong here. This package must not import `admin`, whose servers the caller passes to `lifecycle.app`.

Configurable limits are in `settings`. Fixed ones are in `basics/limits.py`, `peers/link_limits.py`,
`storage/storage_options.py`, the engine's `front/limits.rs` and `crates/client-io/src/limits.rs`.
"""
