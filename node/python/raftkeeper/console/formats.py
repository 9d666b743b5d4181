"""The template filters that format numbers, times and paths."""

import re
from datetime import UTC, datetime
from itertools import islice
from typing import Final

from raftkeeper.protocol.paths import ancestors_of

PATH_CHARACTERS_MAX: Final = 120
CRUMBS_MAX: Final = 8


def number(value: float | None) -> str:
    """Format a number with thousands separators. Show a decimal place only for fractional values below 10."""
    if value is None:
        return "\N{EN DASH}"
    return f"{value:,.0f}" if value >= 10 or value == int(value) else f"{value:.1f}"


def timestamp(time_ms: int, *, precise: bool = False) -> str:
    """Format a time in UTC. An out-of-range time, which imported znodes can have, is shown in raw milliseconds."""
    try:
        moment = datetime.fromtimestamp(time_ms / 1000, UTC).replace(tzinfo=None)
    except OverflowError, ValueError, OSError:
        return f"{time_ms} ms"
    return moment.isoformat(" ", "milliseconds" if precise else "seconds")


def shorten(text: str, length_max: int = PATH_CHARACTERS_MAX) -> str:
    """Replace the middle of a long name with an ellipsis."""
    half = length_max // 2
    return text if len(text) <= length_max else f"{text[:half]}…{text[-half:]}"


def show_spaces(path: str) -> str:
    """Replace the spaces that a page would not show, which are at either end of a name or next to another one."""
    return re.sub(r"(?<![^/ ]) | (?![^/ ])", "\N{OPEN BOX}", path)


def sentence(text: str) -> str:
    """Capitalize and punctuate a message that was written for a log or a terminal."""
    return text and text[0].upper() + text[1:] + ("" if text.endswith(".") else ".")


def ancestors(path: str) -> list[str]:
    """Return the ancestors of `path` to show as breadcrumbs, outermost first.

    Only the nearest CRUMBS_MAX ancestors are included, and the root is omitted.
    """
    nearest = islice(ancestors_of(path), CRUMBS_MAX)
    return [ancestor for ancestor in nearest if ancestor != "/"][::-1]
