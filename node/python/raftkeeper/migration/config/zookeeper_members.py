"""Parse ZooKeeper's server.N lines, from zoo.cfg or the dynamicConfigFile.

The syntax is `server.N=host:port:port[:participant|observer][;[host:]port]`. A `|` separates
multiple addresses of one server.
"""

import re
from pathlib import Path
from typing import NamedTuple

from raftkeeper.migration.config.java_properties import parse_properties
from raftkeeper.migration.config.members import ALL_ADDRESSES, Member
from raftkeeper.migration.config.translation import SettingReader, Translation
from raftkeeper.protocol.addresses import format_address
from raftkeeper.server.settings.sources import ConfigError

_SERVER = re.compile(r"(\[[^\]]+\]|[^:\[\]]+):(\d+)(?::(\d+))?(?::(\w+))?")
_CLIENT = re.compile(r"(?:(\[[^\]]+\]|[^:\[\]]+):)?(\d+)")


class ServerLine(NamedTuple):
    """A parsed server.N line: the member and its optional client address."""

    member: Member
    client_host: str
    client_port: int

    @property
    def client_address(self) -> str:
        """The published address, or ''. Curator replaces a wildcard with the member's host."""
        host = self.member.host if self.client_host in {"", *ALL_ADDRESSES} else self.client_host
        return format_address(host, self.client_port) if self.client_port else ""


def parse_server_lines(config: str) -> list[ServerLine]:
    """Return the members in the content of /zookeeper/config, or raise ConfigError."""
    lines = {key: one for key, one in parse_properties(config).items() if key.startswith("server.")}
    return read_members(SettingReader("/zookeeper/config", lines), Translation(""), Path())


def read_members(
    reader: SettingReader, translation: Translation, directory: Path
) -> list[ServerLine]:
    """Return all members, sorted by ID."""
    servers = {name: reader.text(name) for name in reader.names() if name.startswith("server.")}
    dynamic = reader.text("dynamicConfigFile")
    if dynamic:
        servers |= _read_dynamic(directory / dynamic, translation)
    lines = [_parse_server(reader, translation, name, value) for name, value in servers.items()]
    return sorted(lines, key=lambda line: line.member.number)


def read_own_number(data_dir: Path) -> int | None:
    """Return the ID in the myid file, or None if the file is missing or invalid."""
    try:
        return int((data_dir / "myid").read_text(encoding="utf-8").split()[0])
    except (OSError, ValueError, IndexError):
        return None


def _read_dynamic(file: Path, translation: Translation) -> dict[str, str]:
    try:
        found = parse_properties(file.read_text(encoding="latin-1"))
    except OSError as error:
        translation.add_task(
            f"cannot read the member list in {file} ({error.strerror}): run the command on the "
            "ZooKeeper host, or write [ensemble] and [peer] manually"
        )
        return {}
    for name, value in found.items():
        if name.startswith(("group.", "weight.")):
            translation.changes.append(f"{name} = {value}: every member has one vote")
    return {name: value for name, value in found.items() if name.startswith("server.")}


def _parse_server(
    reader: SettingReader, translation: Translation, name: str, value: str
) -> ServerLine:
    addresses, _, client = value.replace(" ", "").partition(";")
    first, *others = addresses.split("|")
    server, number = _SERVER.fullmatch(first), name.removeprefix("server.")
    own_client = _CLIENT.fullmatch(client)
    if not server or not number.isdecimal() or (client and not own_client):
        raise ConfigError(
            [f"{reader.file}: {name} = {value}: expected a value such as zk1:2888:3888;2181"]
        )
    if others:
        translation.changes.append(f"{name}: only {first} is used; ignored {others}")
    host = server[1].strip("[]")
    is_observer = (server[4] or "").lower() == "observer"
    return ServerLine(
        Member(int(number), host, int(server[2]), votes=not is_observer),
        (own_client[1] or "").strip("[]") if own_client else "",
        int(own_client[2]) if own_client else 0,
    )
