"""Configurations of ZooKeeper, ClickHouse Keeper and RaftKeeper 2.x (C++) become TOML for this one.

Here it is found out of which product a file is.
"""

import re
from collections.abc import Mapping
from pathlib import Path

from raftkeeper.migration.config.clickhouse import translate_clickhouse
from raftkeeper.migration.config.keeper_xml import read_keeper_xml
from raftkeeper.migration.config.raftkeeper_cpp import translate_raftkeeper
from raftkeeper.migration.config.zookeeper import translate_zookeeper
from raftkeeper.server.settings.sources import ConfigError

_ZOOKEEPER = re.compile(r"^\s*(tickTime|clientPort|dataDir|server\.\d+)\s*[=: ]", re.MULTILINE)
_YAML = re.compile(r"^(keeper_server|keeper)\s*:", re.MULTILINE)


def translate_config(file: Path, environment: Mapping[str, str]) -> str:
    """Detect a configuration file's format and return the equivalent RaftKeeper TOML.

    Raises:
        ConfigError: The file is unreadable, is in an unsupported format, or cannot be translated.
    """
    try:
        start = file.read_text(encoding="utf-8-sig", errors="replace")
    except OSError as error:
        raise ConfigError([f"cannot read {file}: {error.strerror}"]) from error
    if start.lstrip().startswith("<"):
        return _translate_xml(file, environment)
    if _YAML.search(start):
        said = "this is YAML of ClickHouse Keeper, which is not read: write it as XML, which means the same"
        raise ConfigError([f"{file}: {said}"])
    if _ZOOKEEPER.search(start) and not re.search(r"^\s*\[\w+\]", start, re.MULTILINE):
        return translate_zookeeper(file, start).finish()
    expected = "expected a ZooKeeper zoo.cfg, or the XML of ClickHouse Keeper or RaftKeeper 2.x"
    raise ConfigError([f"{file}: unrecognized format; {expected}"])


def _translate_xml(file: Path, environment: Mapping[str, str]) -> str:
    not_followed: list[str] = []
    root, values = read_keeper_xml(file, environment, not_followed)
    if any(name.startswith("keeper_server.") for name in values):
        translation = translate_clickhouse(file, values)
    elif root == "raftkeeper" and any(name.startswith("keeper.") for name in values):
        translation = translate_raftkeeper(file, values)
    else:
        said = "has neither <keeper_server> (ClickHouse Keeper) nor <raftkeeper><keeper> (RaftKeeper 2.x)"
        raise ConfigError([f"{file}: {said}"])
    translation.tasks = not_followed + translation.tasks
    return translation.finish()
