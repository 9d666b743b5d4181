"""The znodes of a live ensemble come into a running RaftKeeper, with their metadata (ADR 19).

| part | what it does |
|---|---|
| `migration.py` | what happens when: copying, following, cutting over, and connections that are lost |
| `tree_copy.py` | makes some znodes of the target what they are in the source |
| `importer.py`, `import_format.py` | writes to the target through the import operation |
| `walk.py` | the order of a tree's znodes, parents first |
| `ledger.py` | what each znode was on both sides, so that a cut-over need not read them all |
| `whole_source.py` | reads the source alone: for a dry run, and once more at the end |
| `source_check.py` | rejects a RaftKeeper 2.x member that has clients |
| `reading.py`, `session.py`, `wire.py` | many requests at once, from the source over many connections |
| `findings.py` | the report |
"""
