"""Extracts commands from the documentation, so that tests run what readers see."""

import re
from pathlib import Path
from textwrap import dedent

DOCUMENTS = Path(__file__).parents[2] / "docs"


def shell_blocks(page: str, heading: str) -> list[str]:
    """Return the `sh` blocks under a second-level heading. `page` is relative to `docs`."""
    section = (DOCUMENTS / page).read_text().partition(f"\n## {heading}\n")[2].partition("\n## ")[0]
    blocks = re.findall(r"(?ms)^ *```sh\n(.*?)^ *```", section)
    assert blocks, f"{page} has no commands under {heading!r}"
    return [dedent(block) for block in blocks]
