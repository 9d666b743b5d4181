"""The records that a node keeps for people. No decision depends on them, and writing one never blocks the event loop.

    logger              structured logging, and `get_logger`
    log_level           the current level, which an administrator can override
    log_limiter         limits the rate and the length of lines
    background_writer   writes lines from a thread
    rejection_log       says which limit has rejected a client
    event_history       the recent events that explain an incident
    event_file          preserves them across restarts
    audit_log           one line for each write and audited admin request

The Raft log is in `storage`.
"""
