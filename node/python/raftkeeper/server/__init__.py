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

`app` builds and runs a node. This package must not import the admin package, which the caller passes in.

`wiring` builds the driver. This package neither knows file formats nor interprets requests.

Configurable limits are in `settings`. Fixed ones are in `limits`, `peers/link_limits.py`, `storage/storage_options.py`,
the engine's `front/limits.rs` and `crates/client-io/src/limits.rs`.
"""
