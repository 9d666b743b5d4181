"""Command-line options for connecting to the client port and the admin port.

Each flag and its environment variable mean the same in every command: `--ca`, `--certificate` and `--key` are for the
client port, and `--admin-ca`, `--admin-certificate` and `--admin-key` are for the admin port.

The environment variables for these options start with `RAFTKEEPER_` and a single underscore. Server
settings use `RAFTKEEPER__*`, so both kinds of variable can be set in the same environment.
"""

import os
import ssl
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Annotated

import typer

from raftkeeper.cli.commands import OptionGroup
from raftkeeper.cli.durations import duration_option
from raftkeeper.client.errors import ClientError
from raftkeeper.client.session import Server
from raftkeeper.protocol.addresses import format_address, split_servers

DEFAULT_SERVERS = "127.0.0.1:2181"
NODE_CONFIG_VARIABLE = "RAFTKEEPER_NODE_CONFIG"

ServersOption = Annotated[
    str,
    typer.Option(
        "--server",
        envvar="RAFTKEEPER_SERVERS",
        metavar="HOST:PORT,...",
        help="Client addresses of the ensemble.",
    ),
]
AuthOption = Annotated[
    list[str] | None,
    typer.Option(
        envvar="RAFTKEEPER_AUTH",
        metavar="SCHEME:SECRET",
        help="Credentials, such as digest:user:password or sasl:user:password. Can be repeated.",
    ),
]
CaOption = Annotated[
    Path | None,
    typer.Option(
        "--ca",
        envvar="RAFTKEEPER_CA",
        help="CA certificate to verify the client port. Enables TLS.",
    ),
]
CertificateOption = Annotated[
    Path | None,
    typer.Option(
        "--certificate",
        envvar="RAFTKEEPER_CERTIFICATE",
        help="TLS client certificate for the client port.",
    ),
]
KeyOption = Annotated[
    Path | None,
    typer.Option("--key", envvar="RAFTKEEPER_KEY", help="Private key of --certificate."),
]
TimeoutOption = Annotated[
    float,
    duration_option("--timeout", min_s=0.1, help="Time to wait for a response from the server."),
]
ProgressTimeoutOption = Annotated[
    float,
    duration_option(
        "--timeout", min_s=0.1, help="Time to wait without progress. The total time is not limited."
    ),
]

EndpointsOption = Annotated[
    str,
    typer.Option(
        envvar="RAFTKEEPER_ADMIN_ENDPOINTS",
        metavar="HOST:PORT,...",
        help="Admin addresses of the members.",
    ),
]
TOKEN_VARIABLE = "RAFTKEEPER_ADMIN_TOKEN"  # noqa: S105  a variable name, not a secret


@dataclass(frozen=True, slots=True, kw_only=True)
class AdminFiles:
    """The options that name the credentials for the admin port."""

    token_file: Annotated[
        Path | None,
        typer.Option(
            envvar="RAFTKEEPER_ADMIN_TOKEN_FILE",
            help=f"File that contains the admin token. Alternatively, set {TOKEN_VARIABLE} to the token.",
        ),
    ] = None
    ca: Annotated[
        Path | None,
        typer.Option(
            "--admin-ca",
            envvar="RAFTKEEPER_ADMIN_CA",
            help="CA certificate to verify the admin port. Enables TLS.",
        ),
    ] = None
    certificate: Annotated[
        Path | None,
        typer.Option(
            "--admin-certificate",
            envvar="RAFTKEEPER_ADMIN_CERTIFICATE",
            help="TLS client certificate for the admin port.",
        ),
    ] = None
    key: Annotated[
        Path | None,
        typer.Option(
            "--admin-key", envvar="RAFTKEEPER_ADMIN_KEY", help="Private key of --admin-certificate."
        ),
    ] = None

    def load(self) -> tuple[str, ssl.SSLContext | None]:
        """Return the token and the TLS settings, or raise AdminError."""
        from raftkeeper.client.admin import build_tls, read_token  # a slow import

        token = read_token(self.token_file, os.environ.get(TOKEN_VARIABLE, ""))
        return token, build_tls(self.ca, self.certificate, self.key)


AdminFilesGroup = Annotated[AdminFiles, OptionGroup(AdminFiles)]


def client_tls(
    client_ca: CaOption = None,
    client_certificate: CertificateOption = None,
    client_key: KeyOption = None,
) -> ssl.SSLContext | None:
    """Load the TLS files for the client port, or raise ClientError."""
    if not (client_ca or client_certificate):
        return None
    # Imported lazily, because the import is slow.
    from raftkeeper.client.admin import AdminError, build_tls

    try:
        return build_tls(client_ca, client_certificate, client_key)
    except AdminError as error:
        raise ClientError(str(error)) from error


ClientTls = Annotated[ssl.SSLContext | None, OptionGroup(client_tls)]


def client_credentials(*, auth: AuthOption = None, tls: ClientTls) -> Server:
    """Return the identities and TLS settings for the client port. The caller adds the addresses."""
    return Server("", parse_credentials(auth), tls)


Credentials = Annotated[Server, OptionGroup(client_credentials)]


def client_options(
    *,
    servers: ServersOption = DEFAULT_SERVERS,
    credentials: Credentials,
    timeout_s: TimeoutOption = 10.0,
) -> Server:
    """Validate the options of a command that uses only the client port."""
    parse_servers(servers, "--server", allows_chroot=True)
    server = replace(credentials, addresses=servers, timeout_s=timeout_s, session_timeout_ms=10_000)
    return with_node_defaults(server)


def with_node_defaults(server: Server) -> Server:
    """Connect to the node that RAFTKEEPER_NODE_CONFIG describes, if it is set and no other address was given."""
    file = os.environ.get(NODE_CONFIG_VARIABLE)
    if not file or server.addresses != DEFAULT_SERVERS:
        return server
    from raftkeeper.cli import local_node  # imported lazily, because the import is slow

    return local_node.connect_locally(local_node.load_node_config(file), server)


Connection = Annotated[Server, OptionGroup(client_options)]


def parse_servers(text: str, flag: str, *, allows_chroot: bool = False) -> str:
    """Validate a connection string, and return its addresses as comma-separated `host:port` pairs."""
    try:
        servers = split_servers(text, allows_chroot=allows_chroot)
    except ValueError as error:
        raise typer.BadParameter(str(error), param_hint=flag) from None
    return ",".join(format_address(*server) for server in servers)


def parse_credentials(items: list[str] | None) -> tuple[tuple[str, str], ...]:
    """Split each `scheme:credential` at the first colon, like ZooKeeper's `addauth`."""
    pairs = []
    for number, item in enumerate(items or (), 1):
        scheme, colon, credential = item.partition(":")
        if not colon:
            # Omit the value from the error, because it may be a password and errors can be logged.
            raise typer.BadParameter(
                f"credential {number} has no colon; expected scheme:credential, such as "
                "digest:user:password. In RAFTKEEPER_AUTH, whitespace separates credentials"
            )
        pairs.append((scheme, credential))
    return tuple(pairs)
