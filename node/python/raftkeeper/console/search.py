"""Substring search over the names and data of the znodes in a subtree, limited in time and size."""

import asyncio
from collections import deque
from dataclasses import dataclass, field
from itertools import islice
from typing import Final

from raftkeeper.client.admin import AdminError
from raftkeeper.console.values import GZIP_MAGIC, decompress
from raftkeeper.console.znodes import Znodes
from raftkeeper.diagnostics import Diagnostics
from raftkeeper.protocol import wire
from raftkeeper.protocol.admin_models.tree import Child
from raftkeeper.protocol.paths import child_path

ZNODES_MAX: Final = 50_000
MATCHES_MAX: Final = 100
DURATION_S_MAX: Final = 5.0
PAGE_SIZE: Final = 200
BATCH_BYTES_MAX: Final = 2 << 20
"""Maximum total size of the znode data fetched in one batch. Larger values are skipped, also after decompression."""
CONTEXT_CHARACTERS: Final = 40


@dataclass(slots=True)
class SearchResult:
    """The matches that a subtree search has found, and how much of the subtree it searched."""

    matches: dict[str, str] = field(default_factory=dict)
    """Maps each matching path to an excerpt of its data around the match, or to '' if only the name matches."""
    searched: int = 0
    skipped: int = 0
    """The number of those znodes that the caller may not read, or whose value is too large or is corrupt gzip."""
    is_complete: bool = False


async def search_subtree(
    diagnostics: Diagnostics, znodes: Znodes | None, root: str, text: str
) -> SearchResult:
    """Search the subtree at `root` breadth-first, ignoring case. If `znodes` is None, search names but not data."""
    loop, result = asyncio.get_running_loop(), SearchResult()
    deadline = loop.time() + DURATION_S_MAX
    # Each queue entry is a (parent, cursor) pair that identifies one page of children. A parent's next page goes to
    # the back of the queue, so a znode with many children cannot use up the whole search limit.
    pages: deque[tuple[str, str | None]] = deque([(root, None)])
    while pages:
        if result.searched >= ZNODES_MAX or loop.time() > deadline:
            return result
        parent, cursor = pages.popleft()
        try:
            page = await asyncio.to_thread(
                diagnostics.children, parent, cursor=cursor, limit=PAGE_SIZE
            )
        except AdminError as error:
            if parent == root or error.code not in {"NO_NODE", "NO_AUTH"}:
                raise
            continue
        children = {child_path(parent, child.name): child for child in page.children}
        for path, child in children.items():
            result.searched += 1
            result.skipped += child.stat is None
            if _matches_name(path, text):
                result.matches[path] = ""
            if child.stat is not None and child.stat.num_children:
                pages.append((path, None))
        if znodes is not None:
            await _search_values(znodes, children, text, result)
        if len(result.matches) > MATCHES_MAX:
            result.matches = dict(islice(result.matches.items(), MATCHES_MAX))
            return result
        if page.cursor is not None:
            pages.append((parent, page.cursor))
    result.is_complete = True
    return result


def _matches_name(path: str, text: str) -> bool:
    """Return whether a path has `text`, ending within its last name. Otherwise every descendant would match too."""
    folded, needle = path.casefold(), text.casefold()
    at = folded.rfind(needle)
    return at >= 0 and at + len(needle) > folded.rindex("/") + 1


async def _search_values(
    znodes: Znodes, children: dict[str, Child], text: str, result: SearchResult
) -> None:
    lengths = {path: child.stat.data_length for path, child in children.items() if child.stat}
    result.skipped += sum(length > BATCH_BYTES_MAX for length in lengths.values())
    paths = [path for path, length in lengths.items() if 0 < length <= BATCH_BYTES_MAX]
    for batch in wire.split_by_size([lengths[path] for path in paths], BATCH_BYTES_MAX):
        values = dict(zip(paths[batch], await znodes.read_many(paths[batch]), strict=True))
        await asyncio.to_thread(_match_values, values, text.casefold(), result)


def _match_values(values: dict[str, bytes | None], needle: str, result: SearchResult) -> None:
    for path, data in values.items():
        content = None if data is None else _decompress(data)
        if content is None:
            result.skipped += 1
            continue
        text = content.decode(errors="replace")
        folded = text.casefold()
        if (at := folded.find(needle)) >= 0:
            # Folding can lengthen a text, and the position then holds only for the folded one.
            shown = text if len(text) == len(folded) else folded
            start = max(0, at - CONTEXT_CHARACTERS)
            result.matches[path] = shown[start : at + len(needle) + CONTEXT_CHARACTERS]


def _decompress(data: bytes) -> bytes | None:
    """Return a value's content, or None if it is gzip that is corrupt or expands beyond the limit."""
    if not data.startswith(GZIP_MAGIC):
        return data
    content = decompress(data, BATCH_BYTES_MAX + 1)
    return None if content is None or len(content) > BATCH_BYTES_MAX else content
