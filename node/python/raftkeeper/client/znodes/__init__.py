"""A blocking ZooKeeper client for the znode commands and the shell. It also works against ZooKeeper.

The existing clients do not fit this use. kazoo lacks persistent watches, containers, TTLs, `whoami` and several
other operations of ZooKeeper's shell, and is too slow to walk a large tree. `client.session` cannot resume a
session and depends on asyncio.
"""
