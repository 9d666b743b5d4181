"""An asyncio ZooKeeper client: the wire codec and a pipelined session."""
