#!/bin/bash
# Replaces the entrypoint of the official `zookeeper` image.
set -e
# shellcheck source=images/common/library.sh
source /opt/zookeeper/library.sh

python3 -P -m raftkeeper.cli.zk_server setup
if [[ ${1##*/} == zkServer.sh && $EUID == 0 ]]; then
    give_to_zookeeper "$ZOO_DATA_DIR" "$ZOO_DATA_LOG_DIR" "$ZOO_LOG_DIR"
    exec_as_zookeeper "$@"
fi
exec "$@"
