"""The history of znodes, and point-in-time restore (docs/design/recovery.md#history-by-replay).

Both features load a retained snapshot into the calling process and replay the committed log on top of it. All
functions block, so an asyncio program must run them in a thread.

    source = EnsembleSource(admin_client)
    deletion = read_history(source, "/app").deletions[0]
    with load_point(source, deletion.path, deletion.zxids_from(chosen_start)) as earlier:
        Restore(earlier, lambda purpose: source.client_target(purpose=purpose)).execute(Outcome())

`sources` reads a member's snapshots and log, `replay` applies them, `deletions` groups deletes, `starts` finds where
each group may have begun, `earlier` loads what to restore, and `restore` writes it by a plan
(docs/design/tools.md#plans). This package never runs in a node.
"""
