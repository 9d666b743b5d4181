#!/bin/sh
exec python3 -P -m raftkeeper.cli.zk_cli "$@"
