"""Formats the differences between a live subtree and a file. A `-` line is live, and a `+` line is in the file."""

from collections.abc import Iterator
from itertools import chain, islice

from raftkeeper.as_text.changes import SET_ACL
from raftkeeper.as_text.comparison import Differences
from raftkeeper.as_text.model import Acl, Znode
from raftkeeper.as_text.reading import Document
from raftkeeper.cli.output import terminal_safe
from raftkeeper.cli.plans import SUBJECTS_MAX
from raftkeeper.protocol.acls import format_masked_acl, is_masked, lets_anyone_read, mask
from raftkeeper.protocol.plans import Plan
from raftkeeper.text.text_diff import diff_lines
from raftkeeper.text.wording import count


def describe_differences(
    document: Document,
    found: Differences,
    *,
    shows_values: bool,
    plan: Plan | None = None,
    in_full: bool = True,
) -> str:
    """Describe every difference, escaped for the terminal. With a plan, describe only what it changes in place."""
    values = _describe_values(document, found, shows_values=shows_values)
    acls = _describe_acls(document, found)
    if plan is None:
        parts = chain(_describe_presence(found), values, acls, _describe_kinds(document, found))
    else:
        changes_acls = any(step.action == SET_ACL for step in plan.steps)
        parts = chain(acls if changes_acls else (), values)
    shown = islice(parts, None if in_full else SUBJECTS_MAX)
    return "\n".join(terminal_safe(line) for part in shown for line in part)


def differences_as_json(document: Document, found: Differences) -> dict[str, object]:
    return {
        "root": document.root,
        "differs": bool(found),
        "only_in_file": found.missing,
        "only_live": [one.path for one in found.extra],
        "values": [one.path for one in found.values],
        "acls": [one.path for one in found.acls],
        "kinds": [*(one.path for one in found.kinds), *found.ephemeral],
    }


def _describe_presence(found: Differences) -> Iterator[list[str]]:
    yield from ([f"+ {path}: only in the file"] for path in found.missing)
    yield from ([f"- {one.path}: not in the file"] for one in found.extra)


def _describe_kinds(document: Document, found: Differences) -> Iterator[list[str]]:
    for path, live, *_ in found.kinds:
        yield [f"~ {path}: is {live.kind}, but {document.znodes[path].kind} in the file"]
    yield from ([f"~ {path}: is ephemeral"] for path in found.ephemeral)


def _describe_values(
    document: Document, found: Differences, *, shows_values: bool
) -> Iterator[list[str]]:
    for path, live, *_ in found.values:
        wanted = document.znodes[path]
        if not (lets_anyone_read(live.acl) and lets_anyone_read(wanted.acl)):
            lines = ["(not shown, because not everyone may read it)"]
        elif shows_values:
            lines = _compare_values(live, wanted)
        else:
            lines = ["(not shown outside a terminal without --show-values)"]
        yield [f"~ {path}: the value differs", *(f"    {line}" for line in lines)]


def _compare_values(live: Znode, wanted: Znode) -> list[str]:
    try:
        lines = diff_lines((live.data or b"").decode(), (wanted.data or b"").decode())
    except UnicodeDecodeError:
        lines = []
    return lines or [f"-({_describe_size(live.data)})", f"+({_describe_size(wanted.data)})"]


def _describe_size(data: bytes | None) -> str:
    return "null" if data is None else count(len(data), "byte")


def _describe_acls(document: Document, found: Differences) -> Iterator[list[str]]:
    for path, live, *_ in found.acls:
        wanted = document.znodes[path].acl
        lines = [f"~ {path}: the ACL differs"]
        if set(map(mask, live.acl)) != set(map(mask, wanted)):
            lines += [f"    -{format_masked_acl(live.acl)}", f"    +{format_masked_acl(wanted)}"]
        before, after = _hashes_by_user(live.acl), _hashes_by_user(wanted)
        lines += [
            f"    the password hash of {user} differs"
            for user in before
            if user in after and before[user] != after[user]
        ]
        yield lines


def _hashes_by_user(acl: Acl) -> dict[str, set[str]]:
    hashes: dict[str, set[str]] = {}
    for entry in acl:
        if entry.scheme == "digest" and not is_masked(entry):
            user, _, hashed = entry.identity.partition(":")
            hashes.setdefault(user, set()).add(hashed)
    return hashes
