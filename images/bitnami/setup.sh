#!/bin/bash
# Bitnami's image ignores other values of these two variables, so a deployment's data is always here.
export ZOO_DATA_DIR=/bitnami/zookeeper/data ZOO_CONF_DIR=/opt/bitnami/zookeeper/conf
exec python3 -P -m raftkeeper.cli.zk_server setup
