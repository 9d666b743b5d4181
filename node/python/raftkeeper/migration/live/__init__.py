"""The znode copy: copies the znodes of a running ensemble into RaftKeeper, with their metadata (ADR 19).

| Module | Responsibility |
|---|---|
| `migration.py` | The phases (copy, follow, cutover) and reconnection |
| `preflight.py`, `client_settings.py` | The checks before any cutover |
| `source_scan.py` | Read-only scans of the source, for dry runs and final verification |
| `source_check.py` | Rejects a RaftKeeper 2.x member that has clients |
"""
