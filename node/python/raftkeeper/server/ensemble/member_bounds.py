"""Limits on member attributes, shared by the configuration, the handshake and the admin API.

The membership is stored in every snapshot, so it must stay small. This module must not import the
configuration schema (see `handover`).
"""

import re
from typing import Final

PRIORITY_MAX: Final = 1_000
"""Highest leader priority. Only the relative order of priorities matters."""

ZONE_CHARACTERS_MAX: Final = 255
"""Maximum length of a zone name, well above the 63 characters that a Kubernetes label allows."""

HOST_CHARACTERS_MAX: Final = 255
"""Maximum length of a DNS name."""

_HOST = rf"[A-Za-z0-9_.:%-]{{1,{HOST_CHARACTERS_MAX}}}"
_ADDRESS = re.compile(rf"(?:{_HOST}|\[{_HOST}\]):([0-9]{{1,5}})")


def is_address(text: str) -> bool:
    """Return whether `text` is a host:port that is safe to include in /zookeeper/config."""
    match = _ADDRESS.fullmatch(text)
    return match is not None and 1 <= int(match[1]) <= 65535
