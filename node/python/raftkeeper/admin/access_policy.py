"""Access rules that need no credentials: which commands are enabled, and which HTTP requests are local.

These rules also defend against DNS rebinding, in which a web page points its own DNS name at 127.0.0.1 to read from
a loopback port. The browser still sends the attacker's name in the `Host` and `Origin` headers, so such requests
can be rejected.
"""

import ipaddress
import re
from collections.abc import Collection

_AUTHORITY = re.compile(r"(?:\[([0-9a-f:.]+)\]|([\w.-]+?)\.?)(?::\d*)?", re.ASCII)


def is_command_enabled(whitelist: Collection[str], word: str) -> bool:
    """Return whether the whitelist enables a four-letter command and its HTTP equivalents."""
    return word in whitelist or "*" in whitelist


def check_local_request(host: str | None, origin: str | None, allowed: Collection[str]) -> str:
    """Return why a request to a loopback listener must be rejected, or '' if it is acceptable.

    Args:
        host: The Host header. Browsers always send it. Its port is ignored, because port forwarding changes it.
        origin: The Origin header.
        allowed: Host names to accept in addition to `localhost` and IP addresses.
    """
    if host and not _is_trusted_host(host, allowed):
        return (
            f"Host {host!r} is not allowed on a loopback listener: "
            "use localhost or an IP address, or add the name to http.allowed_hosts"
        )
    if origin is not None and (not host or origin.partition("://")[2].lower() != host.lower()):
        return f"cross-origin requests are not allowed: Origin is {origin!r}, but Host is {host!r}"
    return ""


def _is_trusted_host(host: str, allowed: Collection[str]) -> bool:
    found = _AUTHORITY.fullmatch(host.lower())
    if found is None:
        return False
    name = found[1] or found[2]
    try:
        ipaddress.ip_address(name)
    except ValueError:
        return name == "localhost" or any(name == one.lower().rstrip(".") for one in allowed)
    return True
