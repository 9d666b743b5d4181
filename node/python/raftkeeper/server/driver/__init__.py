"""The driver, which sequences storage, consensus and the state machine, and the modules that call it.

A module belongs here if it needs the `Driver` itself. A component that the driver calls belongs in `ensemble` or
`write_path`, and gets only the collaborators that it uses.

    driver                 takes each `Ready` from the Raft core, and carries it out; start here
    ticker                 calls it as time passes
    peer_message_handler   calls it when a message arrives or a link changes
    operations             calls it for administrators, and lets them await the result
    retention              starts snapshots and deletes old files, to keep within the disk budget

The docstring of `write_path` follows a write through the driver.
"""
