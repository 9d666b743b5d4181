"""Explains why this process cannot read another server's files, which usually belong to a different user."""

import os
import stat
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from raftkeeper.migration.conversion.content import ConversionError


@contextmanager
def explaining_denials(*directories: Path) -> Iterator[None]:
    """Convert a file permission error to a ConversionError that reports the owner, the mode and a fix.

    On any failure, the permissions of the source `directories` are checked too, because an unreadable directory can
    appear to be missing or empty.
    """
    try:
        yield
    except (PermissionError, ConversionError) as error:
        paths = list(directories)
        denied = error if isinstance(error, PermissionError) else error.__cause__
        if isinstance(denied, PermissionError) and denied.filename:
            paths.insert(0, Path(denied.filename))
        if message := next(filter(None, map(explain_denial, paths)), ""):
            raise ConversionError(message) from error
        raise


def explain_denial(path: Path) -> str:
    """Describe the first inaccessible component of `path` and how to fix it. Return '' if `path` is accessible."""
    path = path.absolute()
    for component in (*reversed(path.parents), path):
        try:
            status = component.stat()
        except OSError:
            return ""
        needed = os.X_OK
        if component == path:
            needed = os.R_OK | os.X_OK if stat.S_ISDIR(status.st_mode) else os.R_OK
        if not os.access(component, needed):
            return _describe(component, status, needed)
    return ""


def _describe(path: Path, status: os.stat_result, needed: int) -> str:
    groups = ",".join(map(str, sorted({os.getegid(), *os.getgroups()})))
    group_has_access = (status.st_mode >> 3) & needed == needed
    if group_has_access:
        fix = (
            f"Run with group {status.st_gid}; on Kubernetes, set "
            f"spec.bootstrap.import.volumes.supplementalGroups to [{status.st_gid}]"
        )
    else:
        fix = (
            f"Run as user {status.st_uid}; on Kubernetes, set "
            f"spec.jobPodTemplate.spec.securityContext.runAsUser to {status.st_uid}"
        )
        if status.st_uid == 0:
            fix += " and runAsNonRoot to false"
    return (
        f"permission denied: {path} has owner {status.st_uid}:{status.st_gid} and mode "
        f"{stat.S_IMODE(status.st_mode):04o}, but this process has user {os.geteuid()} and groups {groups}. {fix}"
    )
