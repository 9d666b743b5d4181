"""Finds the members' reports of missing files. In a run that deletes none, each is a false alarm."""

from collections.abc import Iterable

from harness.cluster import Node

EVENTS = ("storage.files_missing", "history.segments_missing")


def find_reported_losses(nodes: Iterable[Node]) -> list[str]:
    """Return a message for each report in the logs of all runs of these nodes."""
    # The lines are not parsed, because a kill can cut one off.
    return [
        f"{node.log_path} reports missing files: {line}"
        for node in nodes
        if node.log_path.exists()
        for line in node.log_path.read_text(errors="replace").splitlines()
        if any(event in line for event in EVENTS)
    ]
