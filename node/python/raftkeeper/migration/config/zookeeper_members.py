"""The lines server.N of ZooKeeper, in zoo.cfg or in the file that dynamicConfigFile names.

server.N=host:port:port[:participant|observer][;[host:]port], with more addresses of the same server behind |
"""

import re
from pathlib import Path
from typing import NamedTuple

from raftkeeper.migration.config.java_properties import parse_properties
from raftkeeper.migration.config.members import Member
from raftkeeper.migration.config.translation import SettingReader, Translation
from raftkeeper.server.settings.sources import ConfigError

_SERVER = re.compile(r"(\[[^\]]+\]|[^:\[\]]+):(\d+)(?::(\d+))?(?::(\w+))?")
_CLIENT = re.compile(r"(?:(\[[^\]]+\]|[^:\[\]]+):)?(\d+)")


class ServerLine(NamedTuple):
    """One member, and where its clients connect if the line says so."""

    member: Member
    client_host: str
    client_port: int


def read_members(reader: SettingReader, translation: Translation, folder: Path) -> list[ServerLine]:
    """All of them, by id."""
    servers = {name: reader.text(name) for name in reader.names() if name.startswith("server.")}
    dynamic = reader.text("dynamicConfigFile")
    if dynamic:
        servers |= _read_dynamic(folder / dynamic, translation)
    lines = [_parse_server(reader, translation, name, value) for name, value in servers.items()]
    return sorted(lines, key=lambda line: line.member.number)


def read_own_number(data_dir: Path) -> int | None:
    """What the file myid says; None when it is not on this machine."""
    try:
        return int((data_dir / "myid").read_text(encoding="utf-8").split()[0])
    except (OSError, ValueError, IndexError):
        return None


def _read_dynamic(file: Path, translation: Translation) -> dict[str, str]:
    try:
        found = parse_properties(file.read_text(encoding="latin-1"))
    except OSError as error:
        translation.tasks.append(
            f"the list of members is in {file}, which cannot be read ({error.strerror}): run this "
            "where it is, or write [ensemble] and [peer] yourself"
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
        raise ConfigError([f"{reader.file}: {name} = {value}: must look like zk1:2888:3888;2181"])
    if others:
        translation.changes.append(f"{name}: one address is used, {first}, and not {others}")
    host = server[1].strip("[]")
    is_observer = (server[4] or "").lower() == "observer"
    return ServerLine(
        Member(int(number), host, int(server[2]), votes=not is_observer),
        (own_client[1] or "").strip("[]") if own_client else "",
        int(own_client[2]) if own_client else 0,
    )
