"""The running node. It has the event loop and its timers. The sockets of clients are in `node/crates/client-io`.

    settings     the configuration file, and what each part of a node takes of it
    clients      the way to the threads that serve clients
    logins       who a client is, by SASL
    write_path   what a write passes, from a client's request to its answer
    ensemble     what a node does because there are other members
    peers        the links to them
    state        snapshots, and how the state of a member is replaced
    tls          certificates of all ports

`app` builds a node from these and runs it. Admin surfaces are handed in from above; this package must not import them.
"""
