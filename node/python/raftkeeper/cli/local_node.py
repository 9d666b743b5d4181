"""Connection defaults for a command that runs next to a node, taken from the node's configuration.

Such a command can already read the node's files, so it gains no access by using the node's certificate and token.
"""

import os
import ssl
from dataclasses import replace
from pathlib import Path

from raftkeeper.client.errors import ClientError
from raftkeeper.client.session import Server
from raftkeeper.protocol.addresses import format_address, host_of
from raftkeeper.protocol.wire import SUPERUSER_SCHEME
from raftkeeper.server.settings.config import Config
from raftkeeper.server.settings.sources import ConfigError, load_config
from raftkeeper.storage.layout import SUPERUSER_TOKEN


def load_node_config(file: str) -> Config:
    """Load the node's configuration, or raise ClientError."""
    try:
        return load_config(Path(file), os.environ, {})
    except ConfigError as error:
        raise ClientError(f"cannot use RAFTKEEPER_NODE_CONFIG={file}: {error}") from error


def connect_locally(config: Config, given: Server) -> Server:
    """Address the node, and add its TLS settings and superuser token unless `given` has its own."""
    client, identities = config.client, given.identities
    tls = given.tls or (None if client.plaintext else _trust_own_certificate(config))
    port = client.tls_port if tls and client.tls_port else client.port
    host = address = client.listen
    if host in {"0.0.0.0", "::"}:
        address = "127.0.0.1"
        host = host_of(config.peer.address) if config.peer.address else address
    if not identities:
        # Imported lazily, because the import is slow.
        from raftkeeper.server.clients.superuser_token import read_token

        if token := read_token(config.storage.data_dir / SUPERUSER_TOKEN, (address, port)):
            identities = ((SUPERUSER_SCHEME, token.decode(errors="surrogateescape")),)
    return replace(given, addresses=format_address(host, port), identities=identities, tls=tls)


def _trust_own_certificate(config: Config) -> ssl.SSLContext:
    """Accept only the node's own certificate. Its CA may not be at hand, and it may not name this host."""
    client, context = config.client, ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    try:
        # Omit the rest of the chain, which would vouch for other certificates.
        leaf = (
            Path(client.tls_certificate).read_text("ascii", "replace").partition(ssl.PEM_FOOTER)[0]
        )
        leaf = leaf.rpartition(ssl.PEM_HEADER)[2]
        context.load_verify_locations(cadata=ssl.PEM_HEADER + leaf + ssl.PEM_FOOTER)
        if client.tls_client_auth == "need":
            context.load_cert_chain(client.tls_certificate, client.tls_key or None)
    except (OSError, ValueError) as error:
        raise ClientError(f"cannot load {client.tls_certificate}: {error}") from error
    return context
