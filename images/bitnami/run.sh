#!/bin/bash
set -e
# shellcheck source=images/common/library.sh
source /opt/zookeeper/library.sh

if [[ $EUID == 0 ]]; then
    give_to_zookeeper /bitnami/zookeeper/data "$ZOO_DATA_LOG_DIR" /opt/bitnami/zookeeper/logs
    find "$ZOOCFGDIR" -name zoo_jaas.conf -user root -writable -exec chown zookeeper {} +
    exec_as_zookeeper zkServer.sh start-foreground "$@"
fi
exec zkServer.sh start-foreground "$@"
