#!/bin/bash
# Uses the plaintext port, which Bitnami's image keeps open when TLS is enabled.
# shellcheck source=images/common/library.sh
source /opt/zookeeper/library.sh

find_client_address "$ZOOCFGDIR/zoo.cfg"
if [[ $(send_command ruok "${ZOO_HC_TIMEOUT:-5}") != imok ]]; then
    echo "health check failed: no response to ruok on $client_host:$client_port" >&2
    exit 1
fi
