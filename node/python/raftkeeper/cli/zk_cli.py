"""The zkCli.sh replacement in the drop-in images: znode commands with the syntax and output of ZooKeeper's shell."""

import argparse
import os
import shlex
import sys
from collections.abc import Iterator, Sequence
from datetime import UTC, datetime
from typing import NoReturn

import typer
from kazoo import exceptions
from kazoo.client import KazooClient
from kazoo.protocol.states import ZnodeStat
from kazoo.security import ACL, Id, Permissions

from raftkeeper.cli.znode import ANY_VERSION, build_connector, list_descendants
from raftkeeper.server.node_error import EXIT_FAILED, EXIT_OK

PERMISSIONS = {
    "c": Permissions.CREATE,
    "d": Permissions.DELETE,
    "r": Permissions.READ,
    "w": Permissions.WRITE,
    "a": Permissions.ADMIN,
}

ERRORS = {
    exceptions.NoNodeError: "Node does not exist: ",
    exceptions.NodeExistsError: "Node already exists: ",
    exceptions.NotEmptyError: "Node not empty: ",
    exceptions.BadVersionError: "version No is not valid : ",
    exceptions.NoAuthError: "Insufficient permission : ",
    exceptions.InvalidACLError: "Acl is not valid : ",
    exceptions.NoChildrenForEphemeralsError: "Ephemerals cannot have children: ",
}
"""The messages of ZooKeeper's shell, reproduced exactly because scripts search for them."""

COMMANDS = {
    "ls": "-s -R path",
    "get": "-s path",
    "stat": "path",
    "create": "-s -e path data? acl?",
    "set": "-s -v path data",
    "delete": "-v path",
    "deleteall": "path",
    "getAcl": "path",
    "setAcl": "-v path acl",
    "sync": "path",
    "addauth": "scheme auth",
}
"""The options and arguments of each command. `?` marks an optional argument."""


class _Parser(argparse.ArgumentParser):
    def error(self, message: str) -> NoReturn:
        raise ValueError(f"{message}\n{self.format_usage().strip()}")


def main(arguments: Sequence[str]) -> int:
    """Run the command in `arguments`, or else the commands on standard input. Return the last command's exit code."""
    parser = argparse.ArgumentParser(prog="zkCli.sh", epilog=f"commands: {', '.join(COMMANDS)}")
    parser.add_argument("-server", default="localhost:2181", metavar="HOST:PORT")
    parser.add_argument("-timeout", default=30_000, type=int, metavar="MILLISECONDS")
    parser.add_argument("-waitforconnection", action="store_true", help="always enabled")
    parser.add_argument("command", nargs=argparse.REMAINDER)
    options = parser.parse_args(arguments)
    if os.environ.get("ZOO_CLIENT_USER"):
        print("WARNING: zkCli.sh does not support SASL; ignoring ZOO_CLIENT_USER", file=sys.stderr)
    exit_code = EXIT_OK
    try:
        connector = build_connector(servers=options.server, timeout_s=options.timeout / 1000)
        with connector.session("/") as client:
            for line in [shlex.join(options.command)] if options.command else _read_lines():
                exit_code = _run(client, line)
    except typer.BadParameter as error:
        parser.error(f"-server: {error}")
    except typer.Exit as failure:
        return failure.exit_code
    return exit_code


def _read_lines() -> Iterator[str]:
    while True:
        try:
            line = input("[zk] " if sys.stdin.isatty() else "").strip()
        except EOFError:
            return
        if line == "quit":
            return
        if line:
            yield line


def _run(client: KazooClient, line: str) -> int:
    path = ""
    try:
        name, *words = shlex.split(line)
        if name != "quit":
            options = _parse(name, words)
            path = getattr(options, "path", "")
            for output in _execute(client, name, options):
                print(output, flush=True)
    except ValueError as error:
        print(error, file=sys.stderr)
    except exceptions.KazooException as error:
        print(ERRORS.get(type(error), f"{type(error).__name__}: ") + path, file=sys.stderr)
    else:
        return EXIT_OK
    return EXIT_FAILED


def _parse(name: str, words: list[str]) -> argparse.Namespace:
    if name not in COMMANDS:
        raise ValueError(f"Command not found: {name}. Supported commands: {', '.join(COMMANDS)}")
    parser = _Parser(prog=name, add_help=False)
    for word in COMMANDS[name].split():
        if word == "-v":
            parser.add_argument(word, type=int, default=ANY_VERSION, metavar="version")
        elif word.startswith("-"):
            parser.add_argument(word, action="store_true")
        else:
            parser.add_argument(word.rstrip("?"), nargs="?" if word.endswith("?") else None)
    options = parser.parse_intermixed_args(words)
    if not getattr(options, "path", "/").startswith("/"):
        raise ValueError("Path must start with / character")
    return options


def _execute(client: KazooClient, name: str, options: argparse.Namespace) -> Iterator[str]:
    """Run a command and yield its output."""
    path = getattr(options, "path", "")
    match name:
        case "ls" if options.R:
            yield from (path, *list_descendants(client, path))
        case "ls":
            yield f"[{', '.join(sorted(client.get_children(path)))}]"
        case "get":
            data, _ = client.get(path)
            yield "null" if data is None else data.decode(errors="replace")
        case "create":
            data = None if options.data is None else options.data.encode()
            acl = _parse_acl(options.acl) if options.acl else None
            yield f"Created {client.create(path, data, acl, options.e, options.s)}"
        case "set":
            client.set(path, options.data.encode(), options.v)
        case "delete":
            client.delete(path, options.v)
        case "deleteall":
            client.get_children(
                path
            )  # fail on a missing znode, which kazoo's recursive delete ignores
            client.delete(path, recursive=True)
        case "getAcl":
            for entry in client.get_acls(path)[0]:
                letters = "".join(key for key, bit in PERMISSIONS.items() if entry.perms & bit)
                yield f"'{entry.id.scheme},'{entry.id.id}\n: {letters}"
        case "setAcl":
            client.set_acls(path, _parse_acl(options.acl), options.v)
        case "sync":
            client.sync(path)
            yield "Sync is OK"
        case "addauth":
            client.add_auth(options.scheme, options.auth)
        case _:
            pass  # the `stat` command only prints the Stat, which happens below
    if name == "stat" or (name != "create" and getattr(options, "s", False)):
        stat = client.exists(path)
        if stat is None:
            raise exceptions.NoNodeError
        yield _format_stat(stat)


def _parse_acl(text: str) -> list[ACL]:
    entries = []
    for entry in text.split(","):
        scheme, _, rest = entry.partition(":")
        identity, colon, letters = rest.rpartition(":")
        if not colon or not set(letters) <= PERMISSIONS.keys():
            raise ValueError(f"invalid ACL {entry!r}; expected scheme:id:cdrwa")
        entries.append(
            ACL(sum(PERMISSIONS[letter] for letter in set(letters)), Id(scheme, identity))
        )
    return entries


def _format_stat(stat: ZnodeStat) -> str:
    def date(time_ms: int) -> str:
        return datetime.fromtimestamp(time_ms / 1000, UTC).strftime("%a %b %d %H:%M:%S UTC %Y")

    fields = {
        "cZxid": hex(stat.czxid),
        "ctime": date(stat.ctime),
        "mZxid": hex(stat.mzxid),
        "mtime": date(stat.mtime),
        "pZxid": hex(stat.pzxid),
        "cversion": stat.cversion,
        "dataVersion": stat.version,
        "aclVersion": stat.aversion,
        "ephemeralOwner": hex(stat.ephemeralOwner % (1 << 64)),
        "dataLength": stat.dataLength,
        "numChildren": stat.numChildren,
    }
    return "\n".join(f"{name} = {value}" for name, value in fields.items())


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
