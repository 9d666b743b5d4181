"""Lists the changes to a znode or a subtree."""

from collections import deque
from dataclasses import replace
from functools import lru_cache
from pathlib import Path

from raftkeeper.backup.repository import Progress, no_progress
from raftkeeper.history.deletions import DeletionFinder
from raftkeeper.history.model import Actor, Change, Deletion, History, Point, check_path
from raftkeeper.history.replay import Replayer, bases_until, try_members, work_directory
from raftkeeper.history.sources import MemberHistory, Source, longest_first


def read_history(
    source: Source,
    path: str,
    *,
    recursive: bool = True,
    since: Point | None = None,
    limit: int = 100,
    work_dir: Path | None = None,
    progress: Progress = no_progress,
) -> History:
    """List the changes to a znode, using the member that retains the oldest history.

    ACLs are not checked, because the source grants access to all data.

    Args:
        source: The ensemble or data directory.
        path: The znode, which need not exist.
        recursive: Also list the changes to the znode's descendants.
        since: Omit earlier changes, which also shortens the replay. It may precede the window.
        limit: How many of the most recent changes to return. Deletions are found among all changes.
        work_dir: Where to keep a downloaded snapshot. Defaults to the system's temporary directory.
        progress: Receives progress reports.

    Raises:
        HistoryError: The path is invalid, or no member's history could be read.
    """
    check_path(path)
    first_zxid, first_ms = (since.zxid or 0, since.time_ms or 0) if since else (0, 0)

    def read_from(member: MemberHistory) -> History:
        # Start from a snapshot taken strictly before `since`. A snapshot taken exactly at `since` would already
        # contain the change made at that point, so the replay would not report it.
        before = Point(zxid=first_zxid - 1) if first_zxid else Point(time_ms=first_ms - 1)
        base = (bases_until(member, before) or member.bases[:1])[-1]
        replayer = Replayer(member, base, directory, progress)
        state = replayer.state
        state.record_changes(path)
        latest: deque[Change] = deque(maxlen=limit)
        total, last_omitted_zxid = 0, 0

        def is_wanted(deletion: Deletion) -> bool:
            is_of_znode = deletion.path == path and deletion.includes_root
            return (recursive or is_of_znode) and deletion.last_zxid > last_omitted_zxid

        finder = DeletionFinder(is_wanted)
        for _ in replayer.steps():
            for zxid, operation, znode, cause, is_ephemeral, session, ids in state.take_changes():
                actor = _build_actor(session, tuple(ids))
                change = Change(state.time_ms, zxid, operation, znode, cause, is_ephemeral, actor)
                if zxid < first_zxid or state.time_ms < first_ms:
                    last_omitted_zxid = zxid
                elif recursive or znode == path:
                    latest.append(change)
                    total += 1
                # `finder` detects recursive deletes and suggests a zxid to restore to. Give it every change, even
                # those that are not listed. If it missed the start of a delete, it would suggest a zxid at which
                # some znodes were already gone.
                finder.add(change)
        window = replace(member.window, last_zxid=state.zxid)
        return History(path, window, tuple(latest), total, finder.finish())

    with work_directory(work_dir) as directory:
        return try_members(source, lambda members: sorted(members, key=longest_first), read_from)


@lru_cache(maxsize=4096)
def _build_actor(session: int, identities: tuple[str, ...]) -> Actor:
    address = next((one.removeprefix("ip:") for one in identities if one.startswith("ip:")), "")
    return Actor(session, address, tuple(one for one in identities if not one.startswith("ip:")))
