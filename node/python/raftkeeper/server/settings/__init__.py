"""Node configuration: the schema, its validation and its sources. It imports nothing that runs, not even the log.

A setting is one field. Its TOML key, environment variable, flag and reference entry are generated from it. A name that
ends in `_ms`, `_bytes` or `bytes_max` accepts units.
"""

FOUR_LETTER_WORDS = (
    "apiv clrs conf cons crst csnp dirs dump envi ftfl isro lgif mntr pfev rqld ruok srst srvr stat uptm wchc wchp "
    "wchs ydld"
).split()
"""Names of the supported four-letter commands, which the admin package implements."""

RELOADABLE = (
    "admin.tls_admin_names",
    "four_letter.whitelist",
    "http.all_commands",
    "http.allowed_hosts",
    "log.level",
    "log.slow_request_ms",
    "snapshot.every_entries",
    "snapshot.every_log_bytes",
    "snapshot.on_exit",
)
"""The settings that SIGHUP reloads. No component may keep a copy of their values."""

PERMISSIVE_BY_DEFAULT = ("admin.tls_admin_names", "four_letter.whitelist")
"""Settings that a reload must not reset by omission, because their defaults can allow more access."""

HIDDEN = ("client.connection_outstanding_max", "client.unsent_stall_ms")
"""Internal limits that the reference omits. They are not a public interface."""
