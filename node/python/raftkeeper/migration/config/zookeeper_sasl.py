"""Translate the SASL settings in zoo.cfg and ZooKeeper's JAAS file."""

import fnmatch
import re
from pathlib import Path

from raftkeeper.migration.config.jaas import LoginModule, expand_properties, read_jaas
from raftkeeper.migration.config.translation import SettingReader, Translation
from raftkeeper.migration.config.zookeeper_security import reject_if_set

USERS_FILE = "/etc/raftkeeper/users"
KEYTAB = "/etc/raftkeeper/zookeeper.keytab"
"""The keytab path to use if the JAAS file does not specify one."""

KERBEROS_MODULE = "Krb5LoginModule"
JAAS_PROPERTY = "java.security.auth.login.config"
SUPER_PROPERTY = "SASLAuthenticationProvider.superPassword"

SUPER_USER = (
    "ZooKeeper lets a SASL user named `super` match every ACL of scheme sasl; here it is an ordinary user. If you "
    'rely on it, set auth.super_user = "super", which also bypasses the ACLs of all other schemes'
)

UNSUPPORTED = {
    "allowSaslFailedClients": "a client that fails SASL authentication is always disconnected",
    "letAnySaslUserDoX": "no ACL entry matches all SASL users",
}

_Section = list[LoginModule]


def put_sasl(translation: Translation, reader: SettingReader, *, is_enabled: bool) -> None:
    """Translate the SASL settings, if `is_enabled` or if there is a JAAS file."""
    jaas = locate_jaas(reader.text(JAAS_PROPERTY))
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
        options = _read_options(translation, jaas, server, "user_*")
        translation.sasl_users = {name.removeprefix("user_"): one for name, one in options.items()}
        if super_password := reader.peek(SUPER_PROPERTY):
            translation.sasl_users["super"] = super_password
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


def locate_jaas(location: str) -> str:
    """Return the path in a value of `JAAS_PROPERTY`, which may also be `=path` or a `file:` URL."""
    return re.sub("^=?(file:(//)?)?", "", location)


def _read_options(
    translation: Translation, jaas: str, server: _Section, pattern: str
) -> dict[str, str]:
    """Return the options whose names match `pattern`, with the values that ZooKeeper saw. The last module wins."""
    options = {}
    for module in server:
        for name in fnmatch.filter(module.options, pattern):
            try:
                options[name] = expand_properties(module.options[name], translation.java_properties)
            except KeyError:
                reason = "its value has a `${…}` whose Java property is unknown. Write the value itself there"
                translation.reject(f"{name} in the JAAS file {jaas}", reason)
    return options


def _put_super_user(translation: Translation, reader: SettingReader, server: _Section) -> None:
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
    may_exist = "super" in translation.sasl_users or not _uses_passwords(server)
    if may_exist and users != ["super"]:
        translation.add_task(SUPER_USER)


def _read_section(jaas: str, name: str) -> _Section | None:
    """Return the named section of the JAAS file, None if it is missing, or no modules if the file is unreadable."""
    try:
        return read_jaas(Path(jaas)).get(name)
    except OSError:
        return []


def _uses_kerberos(server: _Section) -> bool:
    return any(module.name.endswith(KERBEROS_MODULE) for module in server)


def _uses_passwords(server: _Section) -> bool:
    """Return whether the JAAS server section configures DIGEST-MD5 passwords.

    The login module need not be DigestLoginModule. ZooKeeper also accepts `user_` options from other modules, such
    as Kafka's.
    """
    has_users = any(
        module.name.endswith("DigestLoginModule") or fnmatch.filter(module.options, "user_*")
        for module in server
    )
    return has_users and not _uses_kerberos(server)


def _put_mechanism(translation: Translation, jaas: str, server: _Section) -> None:
    origin = jaas or "authProvider"
    if _uses_passwords(server):
        translation.put("auth.sasl_users_file", USERS_FILE, origin)
        translation.add_task(
            f"create {USERS_FILE} with a `user:password` line for each `user_…` option in the "
            f"Server section of {jaas}, with its escapes and `${{…}}` resolved",
            host_only=True,
        )
        return
    if server and not _uses_kerberos(server):
        translation.reject(
            f"{server[0].name} in {jaas}",
            f"expected {KERBEROS_MODULE} or user_NAME options",
        )
    keytab = _read_options(translation, jaas, server, "keyTab").get("keyTab")
    translation.put("auth.kerberos_keytab", keytab or KEYTAB, origin)
    if not server:
        translation.add_task(
            f"copy the keytab of zookeeper/HOST@REALM to {KEYTAB}, or set auth.sasl_users_file "
            "instead if clients authenticate with passwords"
        )
    elif keytab:
        translation.add_task(
            f"copy the keytab {keytab} to a file that only the node's user can read, and set "
            "auth.kerberos_keytab to the copy",
            host_only=True,
        )
    translation.add_task("install the gssapi package for Kerberos", host_only=True)
