# shellcheck shell=bash
# Functions shared by the scripts of both image variants.

# Print the last value of a key in a properties file. Arguments: the key as a regular expression, and the file.
read_property() {
    [[ -r $2 ]] && sed -nE "s/^\s*$1\s*[=: ]\s*(.*\S)\s*$/\1/p" "$2" | tail -n 1
}

# Set client_host, client_port and client_tls from a zoo.cfg. The TLS port is used only if there is no plaintext port.
find_client_address() {
    local config=$1 myid dynamic entry plain secure secure_host secure_port
    client_host=$(read_property clientPortAddress "$config")
    client_port=$(read_property clientPort "$config")
    read -r myid 2>/dev/null <"$(read_property dataDir "$config")/myid"
    dynamic=$(read_property dynamicConfigFile "$config")
    entry=$(read_property "server\.$myid" "${dynamic:-$config}")
    # A server line may end with a plaintext address and, since ZooKeeper 3.10, a TLS address.
    IFS=';' read -r _ plain secure <<<"${entry// /}"
    if [[ $plain =~ ^((.+):)?([0-9]+)$ ]]; then
        client_host=${BASH_REMATCH[2]:-$client_host}
        client_port=${BASH_REMATCH[3]}
    fi
    secure_host=$(read_property secureClientPortAddress "$config")
    secure_port=$(read_property secureClientPort "$config")
    if [[ $secure =~ ^((.+):)?([0-9]+)$ ]]; then
        secure_host=${BASH_REMATCH[2]:-$secure_host}
        secure_port=${BASH_REMATCH[3]}
    fi
    secure_port=${RAFTKEEPER__CLIENT__TLS_PORT:-$secure_port}
    client_tls=false
    if [[ -n $secure_port && (-z $client_port || ${RAFTKEEPER__CLIENT__PLAINTEXT,,} == false) ]]; then
        client_tls=true client_port=$secure_port
        client_host=${client_host:-$secure_host}
    else
        client_port=${RAFTKEEPER__CLIENT__PORT:-${client_port:-2181}}
    fi
    client_host=${RAFTKEEPER__CLIENT__LISTEN:-$client_host}
    client_host=${client_host//[][]/}
    case $client_host in '' | 0.0.0.0 | ::) client_host=localhost ;; esac
}

# Send a four-letter command to client_host and client_port. Arguments: the command, and a timeout in seconds.
send_command() {
    if $client_tls; then
        # The server is this container's own, so its certificate is not verified.
        local host=$client_host identity=()
        [[ $host != *:* ]] || host=[$host]
        [[ -z $RAFTKEEPER_CERTIFICATE ]] || identity=(-cert "$RAFTKEEPER_CERTIFICATE"
            -cert_chain "$RAFTKEEPER_CERTIFICATE" -key "${RAFTKEEPER_KEY:-$RAFTKEEPER_CERTIFICATE}")
        printf %s "$1" | timeout "$2" openssl s_client -quiet -connect "$host:$client_port" "${identity[@]}" 2>/dev/null
        return
    fi
    # shellcheck disable=SC2016  # the inner shell expands its arguments
    timeout "$2" bash -c 'exec 3<>"/dev/tcp/$1/$2" && printf %s "$3" >&3 && cat <&3' \
        - "$client_host" "$client_port" "$1" 2>/dev/null
}

# Give directories to the zookeeper user. Files that it already owns are not touched.
give_to_zookeeper() {
    local directory
    for directory in "$@"; do
        [[ -n $directory ]] || continue
        mkdir -p "$directory"
        find -H "$directory" ! -user zookeeper -exec chown --no-dereference zookeeper {} +
    done
}

# Replace this root shell with a command that runs as the zookeeper user.
exec_as_zookeeper() {
    exec setpriv --reuid zookeeper --regid zookeeper --init-groups "$@"
}
