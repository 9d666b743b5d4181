"""The settings of a foreign configuration, and the TOML file that they become, with what its reader must know and do.

It holds the settings that the foreign file makes, and defaults of the other product where ours would take something
away from its users. This module must not know any product, and writes no file.
"""

import json
import re
from dataclasses import dataclass, field
from fnmatch import fnmatchcase

from raftkeeper.server.settings import FOUR_LETTER_WORDS
from raftkeeper.server.settings.config import Config, section_models
from raftkeeper.server.settings.section import MIB
from raftkeeper.server.settings.sources import ConfigError, validate_settings

SHOWN_CHARACTERS_MAX = 80
"""Of a value in a comment: as much as tells which one it is."""

SECRET = re.compile("password|digest|secret|token", re.IGNORECASE)
"""Names of settings whose values are not repeated in comments."""


DATA_DIR = "/var/lib/raftkeeper"
"""The folder of the service in `examples`, which may write its data nowhere else."""

FILE_KEYS = {"tls_certificate", "tls_key", "tls_ca", "kerberos_keytab"}
"""Settings whose value is a path taken from the old configuration."""

TRUE = {"true", "yes", "on", "1"}
FALSE = {"false", "no", "off", "0"}

UnusedTable = tuple[tuple[str, str], ...]
"""(patterns of names with blanks between, what it changes that there is no counterpart)"""


class SettingReader:
    """The foreign settings by name. Each is taken once, by whoever translates it; what is left has no counterpart."""

    def __init__(self, file: str, settings: dict[str, str]) -> None:
        self.file = file
        self._left = dict(settings)

    def __contains__(self, name: str) -> bool:
        return name in self._left

    def names(self) -> list[str]:
        """Of those that are left."""
        return list(self._left)

    def peek(self, name: str) -> str:
        """The value, which is left for whoever takes it."""
        return self._left.get(name, "").strip()

    def text(self, name: str, default: str = "") -> str:
        """The value; the default when it is absent or empty."""
        return self._left.pop(name, "").strip() or default

    def number(self, name: str, default: int) -> int:
        """A whole number, also as Java and C++ read 0x10."""
        value = self.text(name)
        if not value:
            return default
        try:
            return int(value, 16 if value.lower().startswith("0x") else 10)
        except ValueError:
            raise self.error(name, value, "must be a whole number") from None

    def flag(self, name: str, *, default: bool) -> bool:
        value = self.text(name)
        if value.lower() in TRUE | FALSE:
            return value.lower() in TRUE
        if value:
            raise self.error(name, value, "must be true or false")
        return default

    def error(self, name: str, value: str, wrong: str) -> ConfigError:
        return ConfigError([f"{self.file}: {name} = {value}: {wrong}"])

    def unused(self, table: UnusedTable, otherwise: str) -> list[tuple[str, str, str]]:
        """(name, value, what changes) of all that is left."""
        effects = [(pattern, effect) for names, effect in table for pattern in names.split()]
        return [
            (
                name,
                value,
                next((said for like, said in effects if fnmatchcase(name, like)), otherwise),
            )
            for name, value in self._left.items()
        ]


@dataclass(slots=True)
class Translation:
    """What is known so far of the new configuration."""

    source: str
    """`zoo.cfg, a configuration of ZooKeeper`"""
    values: dict[str, dict[str, object]] = field(default_factory=dict)
    origins: dict[tuple[str, str], str] = field(default_factory=dict)
    tasks: list[str] = field(default_factory=list)
    """What somebody must do before the node starts."""
    changes: list[str] = field(default_factory=list)
    """What has no counterpart, or not quite the same."""
    errors: list[str] = field(default_factory=list)
    """Security settings that cannot be translated."""

    def reject(self, setting: str, reason: str) -> None:
        """Record a security setting that cannot be translated, which makes `finish` fail."""
        self.errors.append(
            f"{self.source}: cannot translate the security setting {setting}: {reason}."
            " To accept this difference, remove the setting from a copy of the file and translate the copy"
        )

    def put(self, place: str, value: object, origin: str) -> None:
        """Sets `client.port`. A number that we do not allow becomes the nearest that we do."""
        section, key = place.split(".")
        if isinstance(value, int) and not isinstance(value, bool):
            value = self._put_in_range(section, key, value, origin)
        self.values.setdefault(section, {})[key] = value
        self.origins[(section, key)] = origin
        if key in FILE_KEYS and value and not str(value).startswith("/"):
            self.tasks.append(
                f"make {place} an absolute path: {value} was relative to the old server's working directory"
            )

    def put_ports(self, plain: tuple[str, int], secure: tuple[str, int]) -> None:
        """Sets the ports of clients. Each comes with its name there, and is 0 if it is closed."""
        if plain[1]:
            self.put("client.port", plain[1], plain[0])
        elif secure[1]:
            self.put("client.plaintext", False, f"there is no {plain[0]}")
        if secure[1]:
            self.put("client.tls_port", secure[1], secure[0])

    def put_words(self, words: list[str], origin: str) -> None:
        """Sets the four-letter words that are answered: those of the list that there are."""
        known = [word for word in words if word == "*" or word in FOUR_LETTER_WORDS]
        self.put("four_letter.whitelist", known, origin)
        unknown = [word for word in words if word not in known]
        if unknown:
            self.changes.append(f"{origin}: there is no {', '.join(unknown)}")

    def get(self, place: str) -> object:
        """A value that was put; otherwise our default."""
        section, key = place.split(".")
        default = section_models()[section].model_fields[key].default
        return self.values.get(section, {}).get(key, default)

    def add_unused(self, reader: SettingReader, table: UnusedTable, otherwise: str) -> None:
        """A line for each setting that nobody took."""
        for name, value, effect in reader.unused(table, otherwise):
            shown = "…" if SECRET.search(name) else _on_one_line(value)
            self.changes.append(f"{name} = {shown[:SHOWN_CHARACTERS_MAX]}: {effect}")

    def finish(self) -> str:
        """The file. ConfigError when a node would not start with it."""
        if self.errors:
            raise ConfigError(self.errors)
        config = self._fit_segments()
        places = {place: f"{self.source}, {said}" for place, said in self.origins.items()}
        validate_settings(config, places, [])
        lines = [f"# From {self.source}."]
        lines += _listed("Before the first start:", self.tasks)
        lines += _listed("What has no counterpart, and what that changes:", self.changes)
        for section in section_models():
            if section in self.values:
                lines += ["", f"[{section}]"]
                lines += [
                    f"{key} = {_toml(value)}  # {_on_one_line(self.origins[(section, key)])}"
                    for key, value in self.values[section].items()
                ]
        return "\n".join(lines) + "\n"

    def _put_in_range(self, section: str, key: str, value: int, origin: str) -> int:
        allowed = section_models()[section].model_json_schema()["properties"][key]
        nearest = min(max(value, allowed.get("minimum", value)), allowed.get("maximum", value))
        if nearest != value:
            self.changes.append(f"{origin}: {value} is not allowed here; {nearest} is the nearest")
        return int(nearest)

    def _fit_segments(self) -> dict[str, dict[str, object]]:
        """A segment of the log must hold four of the longest entries, which long requests make longer."""
        frame, batch = self.get("client.frame_bytes_max"), self.get("storage.batch_bytes_max")
        assert isinstance(frame, int)
        assert isinstance(batch, int)
        needed = 4 * (frame + batch + MIB)
        if needed > Config().storage.segment_bytes:
            rounded = -(-needed // MIB) * MIB
            self.put("storage.segment_bytes", rounded, "room for four of the longest requests")
        return self.values


def _listed(title: str, items: list[str]) -> list[str]:
    return ["#", f"# {title}", *(f"# - {_on_one_line(item)}" for item in items)] if items else []


def _on_one_line(text: str) -> str:
    """What stands in a comment comes from a foreign file, and must not end the comment."""
    return "".join(letter if letter.isprintable() else " " for letter in " ".join(text.split()))


def _toml(value: object) -> str:
    """JSON's strings, numbers and lists are TOML's too, except for one character."""
    return json.dumps(value, ensure_ascii=False).replace("\x7f", "\\u007f")
