"""The running node: its event loop, timers and components. Client sockets are handled in `node/crates/client-io`.

    settings     configuration schema and sources
    clients      interface to the threads that serve clients
    sasl         SASL authentication of clients
    write_path   the path of a write from request to response
    ensemble     bootstrap, leadership, membership and consistency checks
    peers        connections to other members
    state        snapshots and recovery
    memory       the memory budget and alarm
    tls          certificates for all ports
    wiring       construction of the driver
    app          construction and lifecycle of a node

File formats belong to `storage`, and the interpretation of requests to the engine. This package must not import
`admin`, whose servers the caller passes to `app`.

Configurable limits are in `settings`. Fixed ones are in `limits`, `peers/link_limits.py`, `storage/storage_options.py`,
the engine's `front/limits.rs` and `crates/client-io/src/limits.rs`.
"""
