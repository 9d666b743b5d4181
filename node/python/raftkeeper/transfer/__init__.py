"""Copies znodes with their metadata into a running ensemble, for migrations and restores.

| Module | Responsibility |
|---|---|
| `preparation.py` | Preflight checks, and the one-off copy of an import from files |
| `tree_copy.py` | Makes a set of target znodes equal to the source |
| `subtree_merge.py` | Merges an earlier state of a subtree while clients use the target |
| `importer.py`, `import_format.py` | Write to the target with the import operation |
| `counters.py` | Safe sequence counters for a source that hides them |
| `quotas.py` | Copies quotas, with ordinary requests |
| `walk.py` | Traverses a tree, parents first |
| `ledger.py` | Per-znode digests, so that the cutover need not reread the trees |
| `reading.py` | Bulk reads |
| `findings.py`, `reconciliation.py` | The reports |

This package never runs in a node.

See docs/design/migration.md#the-import-operation.
"""
