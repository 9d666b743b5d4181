"""A blocking ZooKeeper client for the znode commands and the shell. It also works against ZooKeeper."""
