"""Rejects a data directory whose log segments are named `*.log`, as they were before the first release.

Everything else ignores such files, and would conclude that the log is lost or that the directory is empty.
"""

import shlex
from pathlib import Path

from raftkeeper.storage.files import Files
from raftkeeper.storage.layout import LOG, SEGMENT_SUFFIX, segment_sequence
from raftkeeper.storage.storage_errors import StorageError

_OLD_SUFFIX = ".log"


def check_segment_names(files: Files, root: Path) -> None:
    """Raise StorageError if the data directory `root` has a misnamed segment. Call this before changing any file."""
    directory = root / LOG
    names = files.names(directory)
    misnamed = [name for name in names if _is_misnamed(name)]
    for name in misnamed:
        if _correct(name) in names:
            raise StorageError(
                directory,
                f"one log segment has two files, {name} and {_correct(name)}",
                "No files were changed. Move the outdated one out of the directory, and try again",
            )
    if misnamed:
        raise StorageError(
            directory / misnamed[0],
            f"the log segment is named *{_OLD_SUFFIX}, but must be named *{SEGMENT_SUFFIX}",
            f"No files were changed. Rename all segments with `{_rename_command(directory)}`",
        )


def _rename_command(directory: Path) -> str:
    """Return a shell command without double quotes, which the JSON log would escape."""
    # The leading zeros exclude text logs, even those that are named after a date.
    pattern = f"00000*{_OLD_SUFFIX}"
    rename = f"mv -n $file ${{file%{_OLD_SUFFIX}}}{SEGMENT_SUFFIX}"
    return f"(cd {shlex.quote(str(directory))} && for file in {pattern}; do {rename}; done)"


def _is_misnamed(name: str) -> bool:
    return name.endswith(_OLD_SUFFIX) and segment_sequence(_correct(name)) is not None


def _correct(name: str) -> str:
    return name.removesuffix(_OLD_SUFFIX) + SEGMENT_SUFFIX
