#!/bin/bash
# Replaces ZooKeeper's zkServer.sh. `status` starts no interpreter, because probes get little CPU time.

usage() {
    echo "Usage: $0 [--config DIRECTORY] {start-foreground|status|version} [FILE]" >&2
    exit 2
}

config_dir=${ZOOCFGDIR:-/conf}
if [[ $1 == --config ]]; then
    config_dir=$2
    shift 2 || usage
fi

set -o allexport
ZOOCFGDIR=$config_dir
for script in "$config_dir"/{zookeeper-env.sh,java.env}; do
    # shellcheck source=/dev/null
    [[ ! -f $script ]] || source "$script"
done
set +o allexport

config=${2:-${ZOOCFG:-zoo.cfg}}
[[ $config == */* ]] || config=$config_dir/$config

# shellcheck source=images/common/library.sh
source "$(dirname "$(readlink -f "$0")")/../library.sh"

case $1 in
    start-foreground)
        # With a read-only root file system, only /dev/shm is always writable.
        [[ -w ${TMPDIR:-/tmp} ]] || export TMPDIR=/dev/shm
        exec python3 -P -m raftkeeper.cli.zk_server start "$config"
        ;;
    status)
        find_client_address "$config"
        echo "Client port found: $client_port. Client address: $client_host. Client SSL: $client_tls."
        if ! send_command srvr 10 | grep '^Mode: '; then
            echo "Error contacting service. It is probably not running."
            exit 1
        fi
        ;;
    version)
        echo "RaftKeeper, version $(raftkeeper --version), compatible with Apache ZooKeeper 3.9"
        ;;
    *)
        usage
        ;;
esac
