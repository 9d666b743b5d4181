"""What storage says when it cannot go on. Every text ends with what a person can do about it."""

from pathlib import Path


class StorageError(Exception):
    """The data directory cannot be used as it is; the node must not start, or must stop."""

    def __init__(self, path: Path, what: str, way_out: str, *, offset: int | None = None) -> None:
        where = str(path) if offset is None else f"{path} at byte {offset}"
        self.finding = f"{where}: {what}"
        """What is wrong, without the way out."""
        super().__init__(f"{self.finding}. {way_out}")
        self.path = path
        self.is_damage = way_out in {DAMAGE_WAY_OUT, LOST_END_WAY_OUT}
        """The files are not what was written: another start would find the same."""
        self.offset = offset


class StorageFailed(StorageError):
    """A write or an fsync failed. Nobody knows what is on disk: stop, start again, and recover."""


class StorageFull(StorageError):
    """No space for something that can wait. Nothing was lost; try again later."""


DAMAGE_WAY_OUT = (
    "The file was changed by something other than RaftKeeper, or the disk has lost it. Nothing is lost if the"
    " volume or a copy of it still has the file as it was: put it back. `raftkeeper inspect` shows what is"
    " whole. A member of an ensemble loses nothing either where the others are well: keep a copy, start it"
    " with an empty directory and let it join anew. Only a node that is alone has to go back to its newest"
    " backup, with `raftkeeper restore`, and loses what was written since"
)

LOST_END_WAY_OUT = (
    "Clients were told that these writes are done, and no other member has them. Nothing was changed. Nothing"
    " is lost if the volume or a copy of it still has the files of the log as they were: put them back."
    " `raftkeeper inspect` shows what is there. Otherwise `raftkeeper recover` goes on without what is missing"
)
"""The way out if a log has lost its end, on a node that is alone."""
