"""The znode copy: copies the znodes of a running ensemble into RaftKeeper, with their metadata.

| Module | Responsibility |
|---|---|
| `phases.py` | The phases (copy, follow, cutover) and reconnection |
| `supervised.py` | Runs a copy under the import record, with the preflight |
| `source_scan.py` | Read-only scans of the source, for dry runs and final verification |
| `source_clients.py` | Finds the clients that still use the source at the cutover |
| `source_check.py` | Rejects a RaftKeeper 2.x member that has clients |

See docs/design/migration.md#the-import-operation.
"""
