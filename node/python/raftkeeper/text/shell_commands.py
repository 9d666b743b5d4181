"""Formats commands that a user copies into a shell."""

import re
import shlex
from collections.abc import Iterable


def join_command(words: Iterable[str]) -> str:
    r"""Return a shell command that still has the same words after its unprintable characters are escaped.

    A word with an unprintable character, such as a no-break space, is written as bytes: `$'/a\xc2\xa0'`.
    """

    def quote(word: str) -> str:
        if word.isprintable():
            return shlex.quote(word)
        encoded = word.encode(errors="surrogateescape").decode("latin-1")
        escaped = re.sub(r"[^\w/.-]", lambda one: f"\\x{ord(one[0]):02x}", encoded, flags=re.ASCII)
        return f"$'{escaped}'"

    return " ".join(map(quote, words))
