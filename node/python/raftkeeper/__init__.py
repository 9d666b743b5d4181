"""RaftKeeper: a coordination service that speaks the ZooKeeper protocol.

This file imports nothing, so that every command loads only what it needs.

ARCHITECTURE.md lists the packages. These modules import only the standard library and each other:

    credential_files reads token, secret, user and PEM files
    daemon_threads   runs calls that may hang, so that they delay neither the event loop nor the exit
    exit_guard       keeps daemon threads from aborting the process at its exit
    local_input      reads the user's own files within stated limits
    private_files    creates the files for secrets, and for copies of the state outside a data directory
    progress         reports the progress of long work
    signals          treats SIGTERM like Ctrl-C
    text_diff        compares two values of a znode line by line
    thread_dump      prints thread stacks on SIGQUIT
    units            parses sizes and durations
    writeback        writes large files at the pace of their disk
    wording          formats counts, sizes and durations
    testing          a disposable server for applications' tests, which `pytest_plugin` provides as fixtures
"""
