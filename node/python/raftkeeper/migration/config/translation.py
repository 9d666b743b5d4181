"""Code shared by all configuration translators: reading the source settings and rendering the TOML.

The output contains the settings that were set explicitly on the source server. Where a RaftKeeper default would
restrict existing clients, the source's default is written as well. Comments in the output list the required manual
steps and the settings that have no equivalent.
"""

import re
from collections.abc import Sequence
from dataclasses import dataclass, field
from fnmatch import fnmatchcase

import tomli_w

from raftkeeper.client.probes import STATUS_COMMANDS
from raftkeeper.migration.config.java_properties import trim
from raftkeeper.server.settings import FOUR_LETTER_WORDS
from raftkeeper.server.settings.config import section_models
from raftkeeper.server.settings.sources import ConfigError, validate_settings

SHOWN_CHARACTERS_MAX = 80
"""The maximum length of a value that is quoted in a comment."""

SECRET = re.compile("password|digest|secret|token", re.IGNORECASE)
"""Matches the names of settings whose values must not appear in comments."""


DATA_DIR = "/var/lib/raftkeeper"
"""The state directory of the systemd unit in examples/raftkeeper.service. The unit may store data only here."""

FILE_KEYS = {"tls_certificate", "tls_key", "tls_ca", "kerberos_keytab"}
"""Settings whose value is a path taken from the old configuration."""

TRUE = {"true", "yes", "on", "1"}
FALSE = {"false", "no", "off", "0"}

UnusedTable = tuple[tuple[str, str], ...]
"""Pairs of (space-separated name patterns, explanation) for settings that have no equivalent."""


class SettingReader:
    """Gives access to the source server's settings by name, and tracks which of them have been translated.

    Reading a setting marks it as consumed, so that the settings that were never translated can be
    reported.
    """

    def __init__(self, file: str, settings: dict[str, str]) -> None:
        self.file = file
        self._remaining = dict(settings)

    def __contains__(self, name: str) -> bool:
        return name in self._remaining

    def names(self) -> list[str]:
        """Return the names of the settings that have not been consumed."""
        return list(self._remaining)

    def peek(self, name: str) -> str:
        """Return a value without consuming it."""
        return trim(self._remaining.get(name, ""))

    def text(self, name: str, default: str = "") -> str:
        """Consume and return a value, or `default` if it is missing or empty."""
        return trim(self._remaining.pop(name, "")) or default

    def number(self, name: str, default: int) -> int:
        """Consume and return a decimal or hexadecimal integer."""
        value = self.text(name)
        if not value:
            return default
        try:
            return int(value, 16 if value.lower().startswith("0x") else 10)
        except ValueError:
            raise self.error(name, value, "must be an integer") from None

    def flag(self, name: str, *, default: bool) -> bool:
        value = self.text(name)
        if value.lower() in TRUE | FALSE:
            return value.lower() in TRUE
        if value:
            raise self.error(name, value, "must be true or false")
        return default

    def error(self, name: str, value: str, problem: str) -> ConfigError:
        return ConfigError([f"{self.file}: {name} = {value}: {problem}"])


@dataclass(frozen=True, slots=True)
class Task:
    """A setup step that must be completed before the node starts."""

    text: str
    host_only: bool = False
    """Whether the drop-in images perform the step themselves, or do not need it."""


@dataclass(slots=True)
class Translation:
    """A RaftKeeper configuration under construction."""

    source: str
    """A description of the source, such as `zoo.cfg, a ZooKeeper configuration`."""
    values: dict[str, dict[str, object]] = field(default_factory=dict)
    origins: dict[tuple[str, str], str] = field(default_factory=dict)
    tasks: list[Task] = field(default_factory=list)
    changes: list[str] = field(default_factory=list)
    """Notes about settings that have no exact equivalent."""
    added_words: list[str] = field(default_factory=list)
    """The four-letter commands in the whitelist that the source did not allow."""
    errors: list[str] = field(default_factory=list)
    """Security settings that cannot be translated."""
    sasl_users: dict[str, str] = field(default_factory=dict, repr=False)
    """The source's DIGEST-MD5 passwords by user name. They are not part of the output."""
    java_properties: dict[str, str] = field(default_factory=dict, repr=False)
    """The known properties of ZooKeeper's JVM by their full names, to which its JAAS file may refer."""
    sync_limit_ms: int = 0
    """How long ZooKeeper's leader waits for a follower, or 0 if unknown. It limits the pause of a cutover."""

    def add_task(self, text: str, *, host_only: bool = False) -> None:
        """Record a manual step that is required before the node starts."""
        self.tasks.append(Task(text, host_only))

    def reject(self, setting: str, reason: str) -> None:
        """Record a security setting that cannot be translated, which makes `finish` fail."""
        self.errors.append(
            f"{self.source}: cannot translate the security setting {setting}: {reason}."
            " To accept this difference, remove the setting from a copy of the file and translate the copy."
            " For a Java property of a running server, list the others in java.env and pass --files-only"
        )

    def put(self, setting: str, value: object, origin: str) -> None:
        """Set a value by its `section.key` name, clamping integers to the allowed range."""
        section, key = setting.split(".")
        if isinstance(value, int) and not isinstance(value, bool):
            value = self._clamp(section, key, value, origin)
        self.values.setdefault(section, {})[key] = value
        self.origins[(section, key)] = origin
        if key in FILE_KEYS and value and not str(value).startswith("/"):
            self.add_task(
                f"make {setting} an absolute path: {value} was relative to the old server's working directory",
                host_only=True,
            )

    def put_ports(self, plain: tuple[str, int], secure: tuple[str, int]) -> None:
        """Set the client ports. Each argument is (source setting name, port), with port 0 if it is disabled."""
        if plain[1]:
            self.put("client.port", plain[1], plain[0])
        elif secure[1]:
            self.put("client.plaintext", False, f"{plain[0]} is not set")
        if secure[1]:
            self.put("client.tls_port", secure[1], secure[0])

    def put_words(self, words: list[str], origin: str) -> None:
        """Set the four-letter command whitelist, with the commands of `status`, and report unsupported ones."""
        known = [word for word in words if word == "*" or word in FOUR_LETTER_WORDS]
        self.put("four_letter.whitelist", known, origin)
        unknown = [word for word in words if word not in known]
        if unknown:
            self.changes.append(f"{origin}: unsupported commands: {', '.join(unknown)}")
        self.allow_words(STATUS_COMMANDS, "`raftkeeper status`")

    def allow_words(self, words: Sequence[str], purpose: str) -> None:
        """Add commands to the whitelist that `put_words` has set, and report those that the source did not allow."""
        allowed = self.get("four_letter.whitelist")
        assert isinstance(allowed, list)
        added = [word for word in words if word not in allowed]
        if not added or "*" in allowed:
            return
        allowed += added
        self.added_words += added
        self.changes.append(
            f"four_letter.whitelist also allows {' and '.join(added)} for {purpose}, unlike the old whitelist"
        )

    def get(self, setting: str) -> object:
        """Return the translated value of a setting, or its default."""
        section, key = setting.split(".")
        default = section_models()[section].model_fields[key].default
        return self.values.get(section, {}).get(key, default)

    def add_unused(self, reader: SettingReader, table: UnusedTable, otherwise: str) -> None:
        """Add a note for each setting that was not consumed."""
        effects = [(pattern, effect) for names, effect in table for pattern in names.split()]
        for name in reader.names():
            effect = next((text for glob, text in effects if fnmatchcase(name, glob)), otherwise)
            shown = "…" if SECRET.search(name) else _on_one_line(reader.peek(name))
            self.changes.append(f"{name} = {shown[:SHOWN_CHARACTERS_MAX]}: {effect}")

    def finish(self) -> str:
        """Validate the configuration and return it as TOML.

        Raises:
            ConfigError: A security setting was rejected, or the result is not a valid
                configuration.
        """
        if self.errors:
            raise ConfigError(self.errors)
        config = self.values
        sources = {setting: f"{self.source}, {text}" for setting, text in self.origins.items()}
        validate_settings(config, sources, [])
        lines = [f"# Translated from {self.source}."]
        lines += _comment_list("Before the first start:", [task.text for task in self.tasks])
        lines += _comment_list("Settings without an exact equivalent:", self.changes)
        for section in section_models():
            if section in self.values:
                lines += ["", f"[{section}]"]
                lines += [
                    f"{tomli_w.dumps({key: value}).rstrip()}  # {_on_one_line(self.origins[(section, key)])}"
                    for key, value in self.values[section].items()
                ]
        return "\n".join(lines) + "\n"

    def _clamp(self, section: str, key: str, value: int, origin: str) -> int:
        allowed = section_models()[section].model_json_schema()["properties"][key]
        nearest = min(max(value, allowed.get("minimum", value)), allowed.get("maximum", value))
        if nearest != value:
            self.changes.append(f"{origin}: {value} is out of range; using {nearest}")
        return int(nearest)


def _comment_list(title: str, items: list[str]) -> list[str]:
    return ["#", f"# {title}", *(f"# - {_on_one_line(item)}" for item in items)] if items else []


def _on_one_line(text: str) -> str:
    """Collapse untrusted text to one printable line, so that it cannot escape a TOML comment."""
    return "".join(letter if letter.isprintable() else " " for letter in " ".join(text.split()))
