"""The advice that ends the output of a command that has returned the znodes to an older state."""

import sys
from pathlib import Path
from typing import Any

from raftkeeper.cli.output import fit_terminal, print_result
from raftkeeper.server.state.forced_recovery import APPLICATION_RECOVERY


def print_with_next_step(
    result: dict[str, Any], text: str, *, as_json: bool, result_file: Path | None = None
) -> None:
    """Print a result as `print_result` does, followed by what the applications need."""
    advice = fit_terminal(f"Next: {APPLICATION_RECOVERY}.", sys.stdout)
    print_result(
        result | {"next_step": APPLICATION_RECOVERY},
        "\n".join(filter(None, [text, advice])),
        as_json=as_json,
        result_file=result_file,
    )
