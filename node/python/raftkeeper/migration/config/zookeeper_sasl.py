"""Translate the SASL settings in zoo.cfg and ZooKeeper's JAAS file."""

import re
from pathlib import Path

from raftkeeper.migration.config.translation import SettingReader, Translation
from raftkeeper.migration.config.zookeeper_security import reject_if_set

USERS_FILE = "/etc/raftkeeper/users"
KEYTAB = "/etc/raftkeeper/zookeeper.keytab"
"""The keytab path to use if the JAAS file does not specify one."""

KERBEROS_MODULE = "Krb5LoginModule"
SUPER_PROPERTY = "SASLAuthenticationProvider.superPassword"

SUPER_USER = (
    "ZooKeeper lets a SASL user named `super` match every ACL of scheme sasl; here it is an ordinary user. If you "
    'rely on it, set auth.super_user = "super", which also bypasses the ACLs of all other schemes'
)

UNSUPPORTED = {
    "allowSaslFailedClients": "a client that fails SASL authentication is always disconnected",
    "letAnySaslUserDoX": "no ACL entry matches all SASL users",
}

_STRING_OR_COMMENT = re.compile(r'("(?:\\.|[^"\\])*")|//[^\n]*|/\*.*?\*/', re.DOTALL)
_OPTION = re.compile(r'([^\s="]+)"?\s*=\s*(?:"((?:\\.|[^"\\])*)"|([^\s;]+))')
_SECTION = re.compile(r'([\w$.-]+)"?\s*\{((?:"(?:\\.|[^"\\])*"|[^"}])*)\}')


def put_sasl(translation: Translation, reader: SettingReader, *, is_enabled: bool) -> None:
    """Translate the SASL settings, if `is_enabled` or if there is a JAAS file."""
    jaas = _jaas_path(reader)
    if not (jaas or is_enabled):
        return
    reject_if_set(translation, reader, UNSUPPORTED)
    section = reader.text("sasl.serverconfig", "Server")
    server = _read_section(jaas, section)
    if server is None:
        translation.changes.append(
            f"{jaas} has no section {section}, so clients could not use SASL, and it remains disabled"
        )
        return
    _put_mechanism(translation, jaas, server)
    if _uses_passwords(server):
        translation.sasl_users = _parse_users(server, reader.peek(SUPER_PROPERTY))
    for name, setting in (
        ("kerberos.removeHostFromPrincipal", "auth.kerberos_remove_host"),
        ("kerberos.removeRealmFromPrincipal", "auth.kerberos_remove_realm"),
    ):
        if name in reader:
            translation.put(setting, reader.flag(name, default=False), name)
    rules = reader.text("security.auth_to_local")
    if rules:
        translation.put("auth.kerberos_name_rules", rules, "security.auth_to_local")
    _put_super_user(translation, reader, server)


def _parse_users(server: str, super_password: str) -> dict[str, str]:
    users = {
        name.removeprefix("user_"): bare or re.sub(r"\\(.)", r"\1", quoted)
        for name, quoted, bare in _OPTION.findall(server)
        if name.startswith("user_")
    }
    if super_password:
        users["super"] = super_password
    return users


def _jaas_path(reader: SettingReader) -> str:
    # The JVM accepts this property as a path, as `=path` or as a `file:` URL. Strip the prefix to get the plain
    # path.
    return re.sub("^=?(file:(//)?)?", "", reader.text("java.security.auth.login.config"))


def _put_super_user(translation: Translation, reader: SettingReader, server: str) -> None:
    names = [name for name in reader.names() if name.partition(".")[0] == "superUser"]
    users = sorted({reader.text(name) for name in names} - {""})
    if len(users) > 1:
        translation.reject(", ".join(names), f"auth.super_user takes one user, not {len(users)}")
    elif users:
        translation.put("auth.super_user", users[0], names[0])
    has_password = bool(reader.text(SUPER_PROPERTY))
    if has_password:
        translation.add_task(
            f"add the user super to {USERS_FILE}, with the password in {SUPER_PROPERTY}",
            host_only=True,
        )
    # In ZooKeeper, the SASL user `super` bypasses only `sasl` ACLs, whereas auth.super_user bypasses all ACLs. If
    # that user may exist, ask the administrator to decide instead of granting the extra privileges automatically.
    may_exist = (
        has_password or not _uses_passwords(server) or re.search(r"\buser_super\s*=", server)
    )
    if may_exist and users != ["super"]:
        translation.add_task(SUPER_USER)


def _read_section(jaas: str, name: str) -> str | None:
    """Return the named section of the JAAS file, with comments removed.

    Return None if the section is missing, or an empty string if the file is unreadable.
    """
    try:
        text = Path(jaas).read_text(encoding="utf-8", errors="replace")
    except OSError:
        return ""
    text = _STRING_OR_COMMENT.sub(lambda match: match[1] or " ", text)
    return next((body.strip() for found, body in _SECTION.findall(text) if found == name), None)


def _uses_passwords(server: str) -> bool:
    """Return whether the JAAS server section configures DIGEST-MD5 passwords.

    The login module need not be DigestLoginModule. ZooKeeper also accepts `user_` options from other modules, such
    as Kafka's.
    """
    has_users = "DigestLoginModule" in server or re.search(r"\buser_\S+?\s*=", server) is not None
    return has_users and KERBEROS_MODULE not in server


def _put_mechanism(translation: Translation, jaas: str, server: str) -> None:
    origin = jaas or "authProvider"
    if _uses_passwords(server):
        translation.put("auth.sasl_users_file", USERS_FILE, origin)
        translation.add_task(
            f"create {USERS_FILE} with a `user:password` line for each `user_…` option in the "
            f"Server section of {jaas}",
            host_only=True,
        )
        return
    if server and KERBEROS_MODULE not in server:
        translation.reject(
            f"{server.split(maxsplit=1)[0]} in {jaas}",
            f"expected {KERBEROS_MODULE} or user_NAME options",
        )
    keytab = re.search(r'\bkeyTab\s*=\s*"([^"]+)"', server)
    translation.put("auth.kerberos_keytab", keytab[1] if keytab else KEYTAB, origin)
    if not server:
        translation.add_task(
            f"copy the keytab of zookeeper/HOST@REALM to {KEYTAB}, or set auth.sasl_users_file "
            "instead if clients authenticate with passwords"
        )
    elif keytab:
        translation.add_task(
            f"copy the keytab {keytab[1]} to a file that only the node's user can read, and set "
            "auth.kerberos_keytab to the copy",
            host_only=True,
        )
    translation.add_task("install the gssapi package for Kerberos", host_only=True)
