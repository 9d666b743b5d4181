"""Commands that read and write znodes. They use kazoo, so they also work against ZooKeeper.

Each command opens its own session.
"""

import base64
import json
import logging
import re
import signal
import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Annotated, Any

import typer
from kazoo import exceptions
from kazoo.client import KazooClient
from kazoo.handlers.threading import KazooTimeoutError
from kazoo.protocol.states import WatchedEvent

from raftkeeper.cli.commands import Commands, JsonOption, OptionGroup
from raftkeeper.cli.connection import (
    DEFAULT_SERVERS,
    AuthOption,
    CaOption,
    CertificateOption,
    KeyOption,
    ServersOption,
    TimeoutOption,
    parse_credentials,
)
from raftkeeper.cli.output import fail, format_fields, format_time, print_json, print_result

ANY_VERSION = -1

ERROR_MESSAGES = {
    exceptions.NoNodeError: "znode does not exist",
    exceptions.NodeExistsError: "znode already exists",
    exceptions.NotEmptyError: "znode has children; use --recursive to delete them too",
    exceptions.BadVersionError: "znode version does not match --version",
    exceptions.NoAuthError: "permission denied by the ACL; pass credentials with --auth",
    exceptions.SystemZookeeperError: "the server rejected the request (SYSTEMERROR); its memory or disk "
    "may be full. Check `raftkeeper status`",
}


@dataclass(frozen=True, slots=True)
class Connector:
    """A kazoo client that has not connected yet."""

    client: KazooClient
    servers: str
    timeout_s: float

    @contextmanager
    def session(self, path: str) -> Iterator[KazooClient]:
        """Open a session. On any failure, report an error for `path` and exit."""
        # Silence kazoo, which would log the same errors that this command reports.
        logging.getLogger("kazoo").setLevel(logging.CRITICAL)
        try:
            self.client.start(timeout=self.timeout_s)
            yield self.client
        except KazooTimeoutError:
            fail(f"cannot reach {self.servers} within {self.timeout_s:g} s")
        except exceptions.KazooException as error:
            fail(f"{path}: {_describe_error(error)}")
        except ValueError as error:  # kazoo validates paths before sending them
            fail(str(error))
        finally:
            self.client.stop()
            self.client.close()


def build_connector(
    *,
    servers: ServersOption = DEFAULT_SERVERS,
    auth: AuthOption = None,
    ca: CaOption = None,
    certificate: CertificateOption = None,
    key: KeyOption = None,
    timeout_s: TimeoutOption = 10.0,
) -> Connector:
    """Create an unconnected kazoo client from the command-line connection options."""
    try:
        client = KazooClient(
            servers,
            auth_data=list(parse_credentials(auth)),
            use_ssl=ca is not None or certificate is not None,
            ca=str(ca) if ca else None,
            certfile=str(certificate) if certificate else None,
            keyfile=str(key) if key else None,
            connection_retry={"max_tries": -1, "delay": 0.1, "max_delay": 1.0},
        )
    except ValueError as error:
        raise typer.BadParameter(str(error), param_hint="--server") from error
    return Connector(client, servers, timeout_s)


Connection = Annotated[Connector, OptionGroup(build_connector)]
PathArgument = Annotated[str, typer.Argument(help="Path of the znode.")]
DataArgument = Annotated[
    str, typer.Argument(help="Data to store in the znode, or - to read it from standard input.")
]
VersionOption = Annotated[
    int, typer.Option("--version", help="Fail unless the znode has this version. -1 matches any.")
]

commands = Commands()


@commands.add("ls", "/", "/app --recursive --server zk-1:2181")
def list_children(
    path: PathArgument = "/",
    *,
    recursive: Annotated[
        bool, typer.Option("--recursive", "-r", help="List the full paths of all descendants.")
    ] = False,
    as_json: JsonOption = False,
    connection: Connection,
) -> None:
    """List the children of a znode."""
    with connection.session(path) as client:
        names = list_descendants(client, path) if recursive else sorted(client.get_children(path))
        if as_json:
            print_json(list(names))
        else:
            for name in names:
                print(name)


@commands.add("get", "/app/config", "/app/config --server zk-1:2181 --json")
def get(path: PathArgument, *, as_json: JsonOption = False, connection: Connection) -> None:
    """Print the data of a znode.

    The data is written unmodified. With --json it is in `data_base64`, and also in `data` if it is
    valid UTF-8.
    """
    with connection.session(path) as client:
        data, metadata = client.get(path)
    data = data or b""
    if as_json:
        try:
            text = data.decode()
        except UnicodeDecodeError:
            text = None
        encoded = base64.b64encode(data).decode()
        print_json(
            {"path": path, "data": text, "data_base64": encoded, "version": metadata.version}
        )
        return
    sys.stdout.buffer.write(data + b"\n" if sys.stdout.isatty() else data)
    sys.stdout.flush()


@commands.add("set", "/app/config enabled", "/app/config - --version 3 < config.json")
def set_data(
    path: PathArgument,
    data: DataArgument,
    *,
    version: VersionOption = ANY_VERSION,
    as_json: JsonOption = False,
    connection: Connection,
) -> None:
    """Replace the data of a znode."""
    with connection.session(path) as client:
        version = client.set(path, _read_data(data), version).version
    print_result({"path": path, "version": version}, f"version {version}", as_json=as_json)


@commands.add("create", "--parents /app/config enabled", "--sequential /queue/item-")
def create(
    path: PathArgument,
    data: DataArgument = "",
    *,
    parents: Annotated[
        bool, typer.Option("--parents", "-p", help="Create missing parent znodes.")
    ] = False,
    sequential: Annotated[
        bool, typer.Option("--sequential", "-s", help="Append a sequence number to the name.")
    ] = False,
    ephemeral: Annotated[
        bool,
        typer.Option(
            "--ephemeral", "-e", help="Create an ephemeral znode and hold it until interrupted."
        ),
    ] = False,
    as_json: JsonOption = False,
    connection: Connection,
) -> None:
    """Create a znode and print its path."""
    with connection.session(path) as client:
        created = client.create(
            path, _read_data(data), ephemeral=ephemeral, sequence=sequential, makepath=parents
        )
        print_result({"path": created}, created, as_json=as_json)
        sys.stdout.flush()
        if ephemeral:
            _wait_for_signal()


@commands.add("delete", "/app/config", "--recursive /app")
def delete(
    path: PathArgument,
    *,
    version: VersionOption = ANY_VERSION,
    recursive: Annotated[
        bool, typer.Option("--recursive", "-r", help="Also delete all descendants.")
    ] = False,
    connection: Connection,
) -> None:
    """Delete a znode."""
    with connection.session(path) as client:
        client.delete(path, version, recursive=recursive)


@commands.add("stat", "/app/config")
def stat(path: PathArgument, *, as_json: JsonOption = False, connection: Connection) -> None:
    """Show the versions, timestamps, owner and ACL of a znode."""
    with connection.session(path) as client:
        _, metadata = client.get(path)
        acls, _ = client.get_acls(path)
    owner = metadata.ephemeralOwner
    fields: dict[str, Any] = {
        "path": path,
        "data_bytes": metadata.data_length,
        "children": metadata.children_count,
        "version": metadata.version,
        "children_version": metadata.children_version,
        "acl_version": metadata.acl_version,
        "created": format_time(metadata.ctime),
        "modified": format_time(metadata.mtime),
        "czxid": f"0x{metadata.czxid:x}",
        "mzxid": f"0x{metadata.mzxid:x}",
        "pzxid": f"0x{metadata.pzxid:x}",
        "owner": f"session 0x{owner:x}" if owner else "none",
        "acl": [f"{acl.id.scheme}:{acl.id.id} {','.join(acl.acl_list).lower()}" for acl in acls],
    }
    print_result(
        fields, format_fields({**fields, "acl": "; ".join(fields["acl"])}), as_json=as_json
    )


@commands.add("watch", "/app/config")
def watch(path: PathArgument, *, as_json: JsonOption = False, connection: Connection) -> None:
    """Print changes to a znode and its children until interrupted."""
    with connection.session(path) as client:

        def set_watches() -> None:
            if client.exists(path, on_event) is not None:
                client.get_children(path, on_event)

        def on_event(event: WatchedEvent) -> None:
            now = datetime.now(UTC).isoformat(timespec="milliseconds")
            record = {"time": now, "type": event.type, "path": event.path}
            print(json.dumps(record) if as_json else f"{now} {event.type} {event.path}", flush=True)
            client.handler.spawn(set_watches)  # set the watches again, because each fires only once

        set_watches()
        _wait_for_signal()


def _describe_error(error: Exception) -> str:
    if message := ERROR_MESSAGES.get(type(error)):
        return message
    name = type(error).__name__.removesuffix("Error")
    words = re.sub(r"(?<=[a-z])(?=[A-Z])", " ", name).lower()
    return f"{words}: {error}" if str(error) else words


def _read_data(argument: str) -> bytes:
    return sys.stdin.buffer.read() if argument == "-" else argument.encode()


def list_descendants(client: KazooClient, path: str) -> Iterator[str]:
    """Yield the full paths of all descendants, depth first."""
    for name in sorted(client.get_children(path)):
        child = f"{path.rstrip('/')}/{name}"
        yield child
        yield from list_descendants(client, child)


def _wait_for_signal() -> None:
    received = threading.Event()
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, lambda *_: received.set())
    received.wait()
