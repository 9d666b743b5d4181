"""File conversion: `data convert` from other servers, and `data export` to ZooKeeper.

ZooKeeper's files are parsed in Rust, because they may hold ten million znodes. Python locates and
decompresses them, selects the snapshot and logs, and builds the report. RaftKeeper 2.x (C++) has
several format versions, which are parsed in Python at a few microseconds per znode. ClickHouse
Keeper's files are only recognized, so that the error can point to a znode copy.

    files ─► chunks of bytes (Python) ─► StateImport (Rust) ─► tree ─► data directory

| Module | Responsibility |
|---|---|
| `crates/engine/src/machine/state_import.rs` | `StateImport`, the state under construction |
| `crates/engine/src/zookeeper_format/` | Parsers for ZooKeeper's snapshots and logs |
| `zookeeper_source.py` | Selects and orders ZooKeeper's files |
| `raftkeeper_cpp_source.py` | Selects and orders the files of RaftKeeper 2.x |
| `raftkeeper_cpp_snapshot.py`, `raftkeeper_cpp_log.py` | Parse those files into the types of `records.py` |
| `raftkeeper_cpp_replay.py` | Applies those records to the state |
| `detection.py` | Detects the source server, checks completeness, and picks the most recent member |
| `majority.py` | Decides whether the directories have every acknowledged write |
| `targets.py` | Writes a RaftKeeper data directory or a ZooKeeper snapshot |

To add a source format:

1. Write a parser. In Python, call `StateImport.put_acl`, `put_znodes` (a few thousand at a time)
   and `put_session` for the snapshot and `request` for each log entry, then set `zxid`. If that is
   too slow, implement the Rust trait `zookeeper_format::Format`, register it by name, and pass the
   files to `StateImport.open`, `feed` and `end`.
2. Add a module `<server>_source.py` with a class that implements `source.Source`, and use it in
   `detection.py`.
"""
