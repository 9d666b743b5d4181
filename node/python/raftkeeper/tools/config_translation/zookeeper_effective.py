"""Determines which settings a ZooKeeper server actually used, and with which values.

ZooKeeper parses some keys of zoo.cfg itself, and turns every other key into the Java property `zookeeper.KEY`. It
silently ignores a setting in the wrong place, and each boolean has its own spelling.
"""

import re
from fnmatch import fnmatchcase
from pathlib import Path

from raftkeeper.tools.config_translation.java_properties import parse_flags, parse_properties
from raftkeeper.tools.config_translation.translation import FALSE, TRUE, Translation

PREFIX = "zookeeper."

ENVIRONMENT_FILES = ("zookeeper-env.sh", "java.env")
"""In the order in which ZooKeeper's start script reads them."""

FILE_ONLY = (
    "dataDir dataLogDir clientPort* secureClientPort* tickTime maxClientCnxns m??SessionTimeout dynamicConfigFile "
    "autopurge.* reconfigEnabled sslQuorum portUnification server.* metricsProvider.* quorum.auth.*"
)
"""Read from zoo.cfg, never from a Java property."""

PROPERTY_ONLY = (
    "jute.maxbuffer readonlymode.enabled znode.container.* "
    "java.* javax.* jdk.* sun.* com.sun.* log4j* logback*"
)
"""Java properties without the prefix, which zoo.cfg therefore cannot set."""

BOOLEANS = {
    "skipACL": "yes",
    "admin.enableServer": "(?!false$).*",
    "kerberos.remove*FromPrincipal": "true",
    (
        "DigestAuthenticationProvider.enabled enforce.auth.enabled sessionRequireClientSASLAuth audit.enable "
        "allowSaslFailedClients readonlymode.enabled extendedTypesEnabled enforceQuota client.portUnification "
        "admin.forceHttps admin.needClientAuth ssl.*crl ssl.*ocsp ssl.*ostnameVerification"
    ): "(?i)true",
}
"""Name patterns, and the values that ZooKeeper reads as true. It reads every other value as false."""

_CLIENT_FLAGS = re.compile(
    r"""^[ \t]*(?:export\s+)?CLIENT_JVMFLAGS\+?=(?:"[^"]*"|'[^']*'|\S*)""", re.MULTILINE
)


def read_effective_settings(file: Path, text: str, translation: Translation) -> dict[str, str]:
    """Return the settings that took effect, without the prefix. Those that did not are noted in `translation`."""
    settings: dict[str, str] = {}
    for written, value in _read_java_properties(file, translation).items():
        name = written.removeprefix(PREFIX)
        if _matches(name, FILE_ONLY) or written != _property_name(name):
            _note_ignored(translation, f"-D{written}", name)
        else:
            settings[name] = value
    for written, value in parse_properties(text).items():
        if written.startswith(PREFIX) or _matches(written, PROPERTY_ONLY):
            _note_ignored(translation, f"{written} in {file.name}", written.removeprefix(PREFIX))
        else:
            settings[written] = value
    return {name: _normalize(translation, name, value) for name, value in settings.items()}


def _read_java_properties(file: Path, translation: Translation) -> dict[str, str]:
    properties: dict[str, str] = {}
    for script in filter(Path.is_file, map(file.with_name, ENVIRONMENT_FILES)):
        text = script.read_text(encoding="utf-8", errors="replace")
        properties |= parse_flags(_CLIENT_FLAGS.sub("", text))
        translation.source += f" with the Java properties of {script}"
    return properties


def _normalize(translation: Translation, name: str, value: str) -> str:
    """Return a boolean as `true` or `false`, and any other value unchanged."""
    pattern = next((true for names, true in BOOLEANS.items() if _matches(name, names)), None)
    if pattern is None:
        return value
    if "$" in value:
        translation.reject(
            name, f"its value {value} depends on a shell variable; replace that with its value"
        )
    is_on = re.fullmatch(pattern, value) is not None
    if value.lower() not in (TRUE if is_on else FALSE):
        state = "on" if is_on else "off"
        translation.changes.append(
            f"{name} = {value}: ZooKeeper reads this value as {state}, so it stays {state}"
        )
    return str(is_on).lower()


def _note_ignored(translation: Translation, written: str, name: str) -> None:
    expected = f"{name} in zoo.cfg" if _matches(name, FILE_ONLY) else f"-D{_property_name(name)}"
    translation.changes.append(
        f"{written}: not translated, because it does not configure ZooKeeper (that would be {expected})"
    )


def _property_name(name: str) -> str:
    return name if _matches(name, PROPERTY_ONLY) else PREFIX + name


def _matches(name: str, patterns: str) -> bool:
    return any(fnmatchcase(name, pattern) for pattern in patterns.split())
