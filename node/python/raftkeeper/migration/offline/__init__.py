"""The data of another server become the first member of an ensemble (`convert`), and go back to ZooKeeper (`export`).

Rust reads ZooKeeper's files, because there may be ten million znodes. Python finds them, decompresses them, and
decides: which snapshot, which logs, what is an error, what the report says. The formats of the two other servers are
more than one each, so Python reads them: that takes some microseconds for each znode.

    files ─ Python: pieces of bytes ─► StateImport (Rust): one reader for each format ─► a tree ─► data directory

| part | what it does |
|---|---|
| `crates/engine/src/machine/state_import.rs` | `StateImport`: a state under construction. Every format puts its znodes here |
| `crates/engine/src/zookeeper_format/` | a reader for each format; `mod.rs` cuts pieces into records and counts offsets |
| `zookeeper_source.py` | which of ZooKeeper's files count, and in which order |
| `keeper_source.py` | the same for ClickHouse Keeper and RaftKeeper 2.x (C++) |
| `clickhouse_….py`, `raftkeeper_cpp_….py` | read the files of these two: they yield `records.py` |
| `keeper_replay.py` | what these records mean; it puts them into the state |
| `recognition.py` | which server a folder belongs to, whether its data is complete, and which member is most recent |
| `targets.py` | what is written: the data of a first member, or those of a ZooKeeper |

A further format needs:

1. In Rust, a type with the trait `zookeeper_format::Format`. `next` takes one record from the front of the bytes and returns
   how long it was; `Stop::Short` asks for more bytes; `end` is told what was left at the end of the file. It gets
   the `StateImport` and calls, for a snapshot, `acl` (a list in jute becomes an id), `put` (a znode; parents may
   come after their children) and `put_session`. For a log that holds results (ZooKeeper) it calls `create`,
   `set_data`, `set_meta`, `delete`, `end_session`. For a log that holds requests (ClickHouse Keeper, RaftKeeper in
   C++) it calls `request`, which carries one out by our own machine, with the zxid and time of the log.
2. Its name in `zookeeper_format::format_named`.

   Or a reader in Python, where it is fast enough: it calls `StateImport.put_acl`, `put_znodes` with some thousands at
   once, `put_session`, and `request` for what the log holds. At the end it sets `zxid`.
3. In Python, a module `<server>_source.py` with a class that has the methods of `source.Source`: it finds the files,
   and hands their content to `StateImport.open`, `take` and `end`.
"""
