"""Compares what a report says with what has happened to the tree. It shares no code with the reports."""

import json
import re
from typing import NamedTuple

from kazoo.client import KazooClient
from kazoo.exceptions import NoNodeError

from .operations import Report

_NOTHING = re.compile(r"nothing was (?:deleted|changed|restored)", re.IGNORECASE)
_COUNT = re.compile(r"stopped after (?:deleting |changing )?(\d+)", re.IGNORECASE)
_UNKNOWN = re.compile(r"outcome is unknown, after (?:\w+ )?between (\d+) and (\d+)")
_DONE = re.compile(
    r"(?:Deleted|Made|Restored|and deleted) (\d+)|(\d+) znodes? (?:created|overwritten|deleted)"
    r"|\"znodes\": (\d+)|\"(?:created|overwritten|deleted)\": {\s*\"count\": (\d+)"
)
_DONE_IN_CONSOLE = re.compile(r"Deleted /\S+(?: and (\d+) descendants?)?\.")


class Version(NamedTuple):
    czxid: int
    data: int
    acl: int


type Tree = dict[str, Version]


def read_tree(admin: KazooClient, root: str) -> Tree:
    tree, level = {}, [root]
    while level:
        replies = {path: admin.get_children_async(path, include_data=True) for path in level}
        level = []
        for path, reply in replies.items():
            try:
                names, stat = reply.get()
            except NoNodeError:
                continue
            tree[path] = Version(stat.czxid, stat.version, stat.aversion)
            level += [f"{path}/{name}" for name in names]
    return tree


def count_changes(before: Tree, after: Tree, *, counts_acls_apart: bool) -> int:
    """Count the znodes that differ. With `counts_acls_apart`, each write of an ACL is a change of its own."""
    changes = 0
    for path in before.keys() | after.keys():
        old, new = before.get(path), after.get(path)
        if old and new and counts_acls_apart:
            changes += (old.data != new.data) + new.acl - old.acl
        else:
            changes += old != new
    return changes


def check_report(report: Report, changes: int, *, may_be_unknown: bool) -> None:
    """Assert that a report is true, given the number of changes that the operation has made."""
    text = report.text
    claims = [(0, 0)] * len(_NOTHING.findall(text))
    claims += [(int(number), int(number)) for number in _COUNT.findall(text)]
    claims += [(int(least), int(most)) for least, most in _UNKNOWN.findall(text)]
    if report.is_success:
        assert claims == [], "a success has the sentence of a failure"
        _check_success(text, changes)
        return
    for least, most in claims:
        assert least <= changes <= most, f"the claim is false: {changes} changes were made"
    assert claims or not changes, f"the report hides that {changes} changes were made"
    if report.may_be_silent and not claims:
        return
    assert len(claims) == 1, "a failure says once how much was changed"
    assert "may or may not" not in text, "a second sentence speaks of what was applied"
    ((least, most),) = claims
    assert least == most or may_be_unknown, "every response arrived, so the count is known"
    if (last_line := text.splitlines()[-1]).startswith("{"):
        failure = json.loads(last_line)
        assert failure["changed"] == (least if least == most else None)
        assert (failure["code"] == "INCOMPLETE") == (most > 0)


def _check_success(text: str, changes: int) -> None:
    if deleted := _DONE_IN_CONSOLE.search(text):
        claimed = 1 + int(deleted[1] or 0)
    elif figures := _DONE.findall(text):
        claimed = sum(int("".join(groups)) for groups in figures)
    else:
        return
    assert claimed == changes, f"the success is miscounted: {changes} changes were made"
