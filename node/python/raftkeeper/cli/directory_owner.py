"""Refuses to write into a data directory as another user than its owner.

Data files are private to the user who creates them. If root restores into the service's directory, the node cannot
open the result, and systemd does not repair that, because the directory itself has the right owner.
"""

import os
import pwd
import shlex
import sys
from pathlib import Path
from typing import Final

from raftkeeper.server.basics.node_error import WrongUser
from raftkeeper.storage.layout import LOCK

ROOT: Final = 0


def check_new_directory(directory: Path) -> None:
    """Raise WrongUser if this process would fill an empty or missing directory of another user.

    A missing directory counts as that of its nearest existing parent.
    """
    absolute = directory.absolute()
    existing = next(one for one in (absolute, *absolute.parents) if os.path.exists(one))  # noqa: PTH110  it never raises
    # Another user's directory that a normal user may create files in is shared, like the image's volume.
    if os.geteuid() != ROOT and os.access(existing, os.W_OK):
        return
    if (owner := _other_owner(existing)) is None:
        return
    name, quoted = _user_name(owner), shlex.quote(str(directory))
    hint = _advise_user(owner)
    # These commands would take a directory that is in use away from its service.
    if os.geteuid() == ROOT and not (absolute.is_dir() and any(absolute.iterdir())):
        hint += (
            f"\nIf {name} cannot read the source, write as root and then hand the directory over:\n"
            f"  install -d -m 700 -o root {quoted} && {_own_command()}; "
            f"chown -R {owner.st_uid}:{owner.st_gid} {quoted}"
        )
    raise WrongUser(_describe(existing, owner), hint=hint)


def check_used_directory(directory: Path) -> None:
    """Raise WrongUser if this process is root, and a node has used the data directory as another user.

    The lock file shows that user, even on a volume whose top directory belongs to root.
    """
    # Any other user either cannot open the data, or shares it on purpose, as with a pod's fsGroup.
    if os.geteuid() != ROOT:
        return
    # Root cannot look into a private directory either, if it has dropped its capabilities.
    witness = directory / LOCK if os.access(directory, os.X_OK) else directory
    if (owner := _other_owner(witness)) is not None:
        raise WrongUser(_describe(directory, owner), hint=_advise_user(owner))


def explain_root_files(directory: Path) -> str:
    """Return the step that remains if root has filled a directory of its own, and otherwise ''."""
    if os.geteuid() != ROOT:
        return ""
    return (
        "The files belong to root. If the server runs as another user, change their owner:\n"
        f"  chown -R USER: {shlex.quote(str(directory))}"
    )


def _other_owner(path: Path) -> os.stat_result | None:
    """Return the status of `path`, unless it is missing or its owner can open this process's files."""
    try:
        status = path.stat()
    except OSError:
        return None  # The first write reports an unusable directory.
    return None if status.st_uid in {ROOT, os.geteuid()} else status


def _describe(directory: Path, owner: os.stat_result) -> str:
    return (
        f"the owner of {directory} is {_user_name(owner)}, who could not open the files that this "
        "command would create there; nothing was written"
    )


def _advise_user(owner: os.stat_result) -> str:
    try:
        switch = f"runuser -u {shlex.quote(pwd.getpwuid(owner.st_uid).pw_name)} --"
    except KeyError:  # runuser needs an account
        switch = f"setpriv --reuid {owner.st_uid} --regid {owner.st_gid} --clear-groups"
    sudo = "" if os.geteuid() == ROOT else "sudo "
    return f"run the command as that user:\n  {sudo}{switch} {_own_command()}"


def _user_name(owner: os.stat_result) -> str:
    try:
        return pwd.getpwuid(owner.st_uid).pw_name
    except KeyError:
        return f"user {owner.st_uid}"


def _own_command() -> str:
    program, *arguments = sys.argv
    if program.endswith("__main__.py"):
        return shlex.join([sys.executable, "-m", "raftkeeper", *arguments])
    return shlex.join(sys.argv)
