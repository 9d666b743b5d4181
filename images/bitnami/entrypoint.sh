#!/bin/bash
# Replaces the entrypoint of Bitnami's image.
set -e
if [[ $* == *run.sh* ]]; then
    /opt/bitnami/scripts/zookeeper/setup.sh
fi
exec "$@"
