"""The text output of the `history` and `restore` commands."""

import shutil
import sys
from collections.abc import Mapping, Sequence
from itertools import groupby
from typing import Any

from raftkeeper.cli.output import format_table, paragraph, terminal_safe
from raftkeeper.history.model import Actor, Change, Deletion, History, Value, Window, format_time
from raftkeeper.history.restore import Restore
from raftkeeper.protocol.wire import format_hex
from raftkeeper.text.text_diff import diff_lines
from raftkeeper.text.wording import count
from raftkeeper.transfer.findings import SubtreeRestore

_CAUSES = {
    "multi": "in a multi",
    "import": "by a restore or migration",
    "session_closed": "session closed",
    "session_expired": "session expired",
    "cleanup": "empty container or expired TTL",
}


def format_windows(windows: Sequence[Window]) -> str:
    """Format how far back each member's history goes."""
    return "\n".join(
        paragraph(f"Member {window.member_id} ({window.source}) has history from {window}.")
        for window in windows
    )


def format_history(
    history: History,
    restore_commands: Sequence[Sequence[str]],
    diffs: Mapping[tuple[int, str], list[str]],
) -> str:
    """Format the changes, their diffs by zxid and path, and then each deletion, the most likely accident last.

    Each deletion has a command for each of its starts.
    """
    parts = [paragraph(f"Member {history.window.member_id} has history from {history.window}.")]
    if not history.total_changes:
        parts.append(f"No changes to {terminal_safe(history.path)} were found.")
    elif len(history.changes) < history.total_changes:
        parts[0] += (
            f"\nShowing the last {len(history.changes):,} of {history.total_changes:,} changes; "
            "use --limit to see more."
        )
    if history.changes:
        parts.append(_format_changes(history.changes))
    for (zxid, path), lines in diffs.items():
        if lines:
            parts.append("\n".join(map(terminal_safe, [f"{path} at zxid {zxid:#x}:", *lines])))
    if omitted := max(0, history.total_deletions - len(history.deletions)):
        omission = count(omitted, "more deletion")
        parts.append(paragraph(f"{omission} omitted; to see more, pass a longer path or --since."))
    deletions = zip(history.deletions, restore_commands, strict=True)
    parts += reversed([_format_deletion(deletion, command) for deletion, command in deletions])
    return "\n\n".join(parts)


def describe_difference(old: bytes, new: bytes) -> list[str]:
    """Return the lines of a diff between two values of a znode."""
    try:
        return diff_lines(old.decode(), new.decode())
    except UnicodeDecodeError:
        sizes = f"{count(len(old), 'byte')} before, {len(new):,} after"
        return [] if old == new else [f"Binary data: {sizes}. Read it with `get --zxid`."]


def format_values(restore: Restore) -> str:
    """Format some of the values that a restore writes."""
    lines = ["  Values to restore, for example:"] if restore.values else []
    for path, value in restore.values.items():
        lines.append(f"    {path}: {_describe_value(value)}")
    if (expiring := restore.report.expiring).count:
        lines.append(f"  These have a TTL, and will expire again: {expiring.describe()}")
    return "\n".join(map(terminal_safe, lines))


def format_subtree_restore(report: SubtreeRestore) -> str:
    """Format the figures of a subtree restore. For a preview, omit those that its plan shows, and name some kept."""
    figures = {
        "created": report.created.count,
        "overwritten": report.overwritten.count,
        "deleted": report.deleted.count,
    }
    figures = figures if report.applied else {}
    figures |= {
        "recreated since, and NOT restored": report.recreated.count,
        "changed or created since, and kept": report.kept.count,
        "skipped as ephemeral": report.ephemerals_skipped.count,
        "unchanged": report.unchanged,
    }
    lines = [
        f"  {count(n, 'znode')} {what}" for what, n in figures.items() if n or what == "created"
    ]
    if report.kept.count and not report.applied:
        lines.append(paragraph(f"Kept: {report.kept.describe()}", "  "))
    title = "Partly restored" if report.recreated.count else "Restored"
    title = f"{title} {terminal_safe(report.path)}:" if report.applied else "Not in the plan:"
    return "\n".join([title, *lines]) if lines else ""


def format_whole_restore(result: Mapping[str, Any]) -> str:
    """Format the result of a restore into a data directory or a backup."""
    return (
        f"{'Wrote' if result['applied'] else 'Would write'} {count(result['znodes'], 'znode')} as of zxid "
        f"{result['zxid']} ({format_time(result['time_ms'])}) to {result.get('location') or result['data_dir']}"
    )


def _format_changes(changes: Sequence[Change]) -> str:
    """Format a table of changes, or group them by session if the table is wider than the terminal."""
    header = ("TIME", "ZXID", "OPERATION", "PATH", "SESSION", "CLIENT", "NOTE")
    table = format_table([header, *map(_change_row, changes)])
    width = max(map(len, table.splitlines()))
    if not sys.stdout.isatty() or width <= shutil.get_terminal_size().columns:
        return table
    rows = iter(format_table(map(_short_change_row, changes)).splitlines())
    lines = []
    for actor, group in groupby(changes, key=lambda change: change.actor):
        lines.append(paragraph(f"By {_describe_actor(actor)}:"))
        lines += [f"  {next(rows)}" for _ in group]
    return "\n".join(lines)


def _short_change_row(change: Change) -> tuple[str, ...]:
    time, zxid, operation, path, *_, note = _change_row(change)
    return time, zxid, operation, f"{path} ({note})" if note else path


def _change_row(change: Change) -> tuple[str, ...]:
    notes = ["ephemeral" if change.is_ephemeral else "", _CAUSES.get(change.cause, "")]
    return (
        format_time(change.time_ms),
        format_hex(change.zxid),
        change.operation,
        change.path,
        format_hex(change.actor.session) if change.actor.session else "",
        _describe_client(change.actor),
        ", ".join(filter(None, notes)),
    )


def _describe_value(value: Value) -> str:
    data = count(value.size_bytes, "protected byte") if value.text is None else f'"{value.text}"'
    return f"{data} (version {value.version}, {format_time(value.time_ms)}, {value.acl})"


def _format_deletion(deletion: Deletion, commands: Sequence[str]) -> str:
    # Only the latest start is certain to belong to the deletion, and to count no znode twice.
    latest = deletion.starts[0]
    znodes = f"{'at least ' if len(commands) > 1 else ''}{count(latest.znodes, 'znode')}"
    if deletion.includes_root:
        subject = f"{deletion.path} ({znodes}) was"
    else:
        subject = f"{znodes.capitalize()} under {deletion.path} were"
    summary = (
        f"{subject} deleted at {format_time(latest.time_ms)} "
        f"by {_describe_actor(deletion.actor)}. "
        f"{f'The grouping is a guess. {deletion.guess} ' if deletion.guess else ''}"
        f"{'A restore has since brought back znodes of it. ' if deletion.is_restored else ''}"
    )
    if len(commands) == 1:
        return f"{paragraph(f'{summary}To restore:')}\n  {terminal_safe(commands[0])}"
    summary += (
        "The log does not show where it began, so choose a command; each shows its plan first."
    )
    lines = [paragraph(summary)]
    for start, command in zip(deletion.starts, commands, strict=True):
        lines += [f"From {format_time(start.time_ms)}:", f"  {terminal_safe(command)}"]
    return "\n".join(lines)


def _describe_actor(actor: Actor) -> str:
    if not actor.session:
        return "the leader"
    client = _describe_client(actor)
    return f"session {format_hex(actor.session)}{f' ({client})' if client else ''}"


def _describe_client(actor: Actor) -> str:
    return " ".join(filter(None, (actor.address, *actor.identities)))
