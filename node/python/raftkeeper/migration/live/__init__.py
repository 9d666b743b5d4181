"""Live migration: copies the znodes of a running ensemble into RaftKeeper, with their metadata (ADR 19).

| Module | Responsibility |
|---|---|
| `migration.py` | The phases (copy, follow, cutover) and reconnection |
| `preparation.py` | Preflight checks, and the one-off copy used by subtree restores |
| `tree_copy.py` | Makes a set of target znodes equal to the source |
| `importer.py`, `import_format.py` | Write to the target with the import operation |
| `walk.py` | Traverses a tree, parents first |
| `ledger.py` | Per-znode digests, so that the cutover need not reread the trees |
| `source_scan.py` | Read-only scans of the source, for dry runs and final verification |
| `source_check.py` | Rejects a RaftKeeper 2.x member that has clients |
| `reading.py` | Bulk reads |
| `findings.py` | The report |
"""
