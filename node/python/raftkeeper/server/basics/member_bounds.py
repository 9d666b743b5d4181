"""Limits on member attributes, shared by the configuration, the handshake and the admin API.

The membership is stored in every snapshot, so it must stay small.
"""

from typing import Final

PRIORITY_MAX: Final = 1_000
"""Highest leader priority. Only the relative order of priorities matters."""

ZONE_CHARACTERS_MAX: Final = 255
"""Maximum length of a zone name, well above the 63 characters that a Kubernetes label allows."""
