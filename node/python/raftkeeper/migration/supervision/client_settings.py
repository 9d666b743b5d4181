"""Compares what clients can observe on the source with the settings of a target member.

A difference counts only if it takes something from clients. The target may have a higher limit or an additional
feature. Every other setting must be equal, so that one that is added to `public_settings` is compared by default.
"""

import json
import os
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final, NamedTuple, Self

from raftkeeper.migration.config import read_translation
from raftkeeper.migration.config.translation import Translation
from raftkeeper.migration.config.zookeeper import put_settings
from raftkeeper.migration.config.zookeeper_sasl import KEYTAB
from raftkeeper.server.settings.public import public_settings

_ZOOKEEPER_CONNECTIONS_PER_ADDRESS: Final = 60
"""The default of `maxClientCnxns`, which the translator does not carry over."""
_LIMITS: Final = (
    "client.connections_max",
    "client.connections_per_address_max",
    "client.frame_bytes_max",
    "session.max_timeout_ms",
)
"""Settings that may be higher on the target. A value below 1 sets no fixed limit."""
_OFFERS: Final = (
    "client.tls_port",
    "client.read_only_mode",
    "auth.sasl_users_file",
    "auth.kerberos_keytab",
    "auth.super_digest",
    "auth.super_subject",
    "auth.super_user",
    "features.ttl_nodes",
)
"""Features that the target may add."""
_HARMLESS: Final = (
    "client.read_only_mode",
    "session.min_timeout_ms",
    "four_letter.whitelist",
    "auth.super_digest",
    "auth.super_subject",
    "auth.super_user",
    "features.reconfig",
    "features.container_check_interval_ms",
    "features.container_unused_ms",
)
"""Settings whose difference is only a warning, because it locks no application out."""
_IN_CONF: Final = (
    "client.plaintext",
    "client.tls_port",
    "client.connections_per_address_max",
    "session.min_timeout_ms",
    "session.max_timeout_ms",
)
"""The settings that the `conf` command reveals."""
_SCHEME_SETTINGS: Final = {
    "sasl": ("auth.sasl_users_file", "auth.kerberos_keytab"),
    "x509": ("client.tls_client_auth",),
    "digest": ("auth.digest_algorithm",),
}
"""For each ACL scheme, the settings of which one must be enabled for a client to authenticate with it."""


class Objection(NamedTuple):
    """A problem or warning that the preflight has found."""

    text: str
    name: str = ""
    """The name with which the user can accept it, or '' if that is not possible."""
    is_warning: bool = False


@dataclass(slots=True)
class SourceSettings:
    """What is known about the source's configuration."""

    values: dict[str, Any] = field(default_factory=dict)
    """A subset of the `public_settings`."""
    schemes: Collection[str] = ()
    """Authentication schemes that it offers by an unknown mechanism."""
    untranslatable: Collection[str] = ()
    """An error message for each security setting that RaftKeeper has no equivalent for."""
    sync_limit_ms: int = 0
    """How long ZooKeeper's leader waits for a follower, or 0 if unknown."""
    sasl_users: Mapping[str, str] = field(default_factory=dict, repr=False)
    """The DIGEST-MD5 passwords by user name."""
    plain_port: int = 0
    tls_port: int = 0
    """The client ports, or 0 if there is none or it is unknown."""

    @classmethod
    def of_file(cls, file: Path) -> Self:
        """Translate a configuration file, or raise ConfigError."""
        # The file is usually a copy on a workstation. The login probe asks the servers themselves.
        translation = read_translation(file, os.environ, files_only=True)
        values = public_settings(translation.get)
        # No client of the source depends on the commands that only the translation allows.
        values["four_letter.whitelist"] = [
            word for word in values["four_letter.whitelist"] if word not in translation.added_words
        ]
        schemes = []
        if translation.get("auth.kerberos_keytab") == KEYTAB:
            # The translator had no JAAS file, and only guessed Kerberos. Either mechanism may be the right one.
            values["auth.kerberos_keytab"] = False
            schemes.append("sasl")
        if not values["client.tls_port"]:
            # Without a TLS port on the source, no client depends on this setting.
            del values["client.tls_client_auth"]
        if values["client.connections_per_address_max"] < 0:
            # The file sets no limit, so ZooKeeper's default applied.
            values["client.connections_per_address_max"] = _ZOOKEEPER_CONNECTIONS_PER_ADDRESS
        client: Mapping[str, Any] = translation.values.get("client", {})
        return cls(
            values=values,
            schemes=schemes,
            untranslatable=translation.errors,
            sync_limit_ms=translation.sync_limit_ms,
            sasl_users=translation.sasl_users,
            plain_port=client.get("port", 0),
            tls_port=client.get("tls_port", 0),
        )

    @classmethod
    def of_conf(cls, response: str) -> Self:
        """Translate a response to `conf`, or raise ConfigError. Only ZooKeeper's format reveals anything."""
        pairs = (line.partition("=") for line in response.splitlines())
        numbers = {name: value for name, _, value in pairs if value.isdecimal()}
        if "maxSessionTimeout" not in numbers:
            # This is another product, or the command is not allowed.
            return cls()
        translation = Translation("conf")
        put_settings(translation, Path("conf"), numbers)
        translated = public_settings(translation.get)
        # The other values are only the translator's defaults, and say nothing about the source.
        values = {name: translated[name] for name in _IN_CONF}
        return cls(
            values=values,
            sync_limit_ms=translation.sync_limit_ms,
            plain_port=int(numbers.get("clientPort", 0)),
            tls_port=int(numbers.get("secureClientPort", 0)),
        )

    def other_port(self, *, is_tls: bool) -> int:
        """Return the plaintext port if `is_tls`, and otherwise the TLS port, or 0."""
        return self.plain_port if is_tls else self.tls_port

    def compare(self, member: Mapping[str, Any]) -> Iterator[Objection]:
        """Yield each difference from a member's `public_settings` that takes something from clients."""
        for name, expected in self.values.items():
            if not _suffices(name, member[name], expected):
                text = f"{name} is {_show(member[name])}, but {_show(expected)} on the source"
                yield Objection(text, name, is_warning=name in _HARMLESS)


def compare_schemes(member: Mapping[str, Any], schemes: Collection[str]) -> Iterator[Objection]:
    """Yield an objection for each of the source's `schemes` with which no client of the member can authenticate."""
    for scheme, names in _SCHEME_SETTINGS.items():
        is_offered = any(member[name] not in (False, "none") for name in names)
        if scheme in schemes and not is_offered:
            text = f"the source uses the scheme {scheme}, which needs {' or '.join(names)}"
            # A member that skips ACL checks locks nobody out.
            yield Objection(text, scheme, is_warning=member["auth.skip_acl"])


def _suffices(name: str, actual: Any, expected: Any) -> bool:
    """Return whether the target's `actual` value gives clients everything that the source's `expected` one did."""
    if name in _LIMITS:
        if actual < 1:
            return True  # the target has no fixed limit
        if expected < 1:
            return False  # the source had none, so clients may exceed any
        return bool(expected <= actual)
    if name == "four_letter.whitelist":
        return "*" in actual or set(expected) <= set(actual)
    if name in _OFFERS and not expected:
        return True  # no client can depend on a feature that the source lacked
    return bool(actual == expected)


def _show(value: object) -> str:
    if isinstance(value, bool):
        return "on" if value else "off"
    return json.dumps(value)
