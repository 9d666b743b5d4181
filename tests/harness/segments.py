"""Finds the log segments of a real data directory."""

from pathlib import Path

from raftkeeper.storage.layout import LOG, segment_sequence


def find_segments(data_directory: Path) -> list[Path]:
    """Return the log segments, oldest first. Fail if there are none, so that no test passes on an empty list."""
    directory = data_directory / LOG
    paths = sorted(directory.iterdir())
    segments = [path for path in paths if segment_sequence(path.name) is not None]
    assert segments, f"{directory} has no log segments, only {[path.name for path in paths]}"
    return segments
