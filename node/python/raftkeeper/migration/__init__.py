"""Migration from other servers. No method modifies the source's data.

| Package | Responsibility |
|---|---|
| `takeover` | The takeover of a running ZooKeeper ensemble, with its sessions |
| `znode_copy` | The znode copy from any running ensemble, through its client port |
| `conversion` | The file conversion of a stopped server's data |
| `supervision` | What a takeover and a znode copy share: the preflight and the import record |
| `config` | The translation of settings |
| `container` | The entry point of the image variants |
"""
