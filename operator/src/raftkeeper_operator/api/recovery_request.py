"""The format of a request for a forced recovery, which is the value of the annotation `labels.RECOVER`.

    uid=<metadata.uid>,token=<status.recovery.token>,survivor=<pod>[,acceptOlderCopy=true]
    uid=<metadata.uid>,token=<status.recovery.token>,volumesRestored=true

`decide/forced_recovery/recovery_requests.py` explains why a request has these fields.
"""

from dataclasses import dataclass
from typing import Final

from raftkeeper_operator.api.labels import RECOVER

REQUEST_NAME: Final = RECOVER.rpartition("/")[2]
"""The name under which status.requests records the answer."""
REQUEST_CHARACTERS_MAX: Final = 256
"""The length at which a request is cut off, so that the status can record it. No valid request is that long."""

FORMAT: Final = (
    "uid=UID,token=TOKEN,survivor=POD[,acceptOlderCopy=true] or "
    "uid=UID,token=TOKEN,volumesRestored=true"
)


@dataclass(frozen=True, slots=True)
class RecoveryRequest:
    """An administrator's consent to one step of a forced recovery."""

    uid: str
    """The `metadata.uid` of the RaftKeeperCluster."""
    token: str
    """The `status.recovery.token` of the status on which the administrator decided."""
    survivor: str = ""
    """The pod whose data is kept, or '' to isolate the members because their volumes are restored."""
    accepts_older_copy: bool = False
    """Whether the survivor may be a copy for which the status has a warning."""

    @property
    def text(self) -> str:
        step = f"survivor={self.survivor}" if self.survivor else "volumesRestored=true"
        accepted = ",acceptOlderCopy=true" if self.accepts_older_copy else ""
        return f"uid={self.uid},token={self.token},{step}{accepted}"

    @classmethod
    def parse(cls, text: str) -> RecoveryRequest | None:
        """Parse a request, whose fields may be in any order. Return None if one is missing, repeated or unknown."""
        items = text.split(",")
        fields = dict(item.partition("=")[::2] for item in items)
        request = cls(
            uid=fields.get("uid", ""),
            token=fields.get("token", ""),
            survivor=fields.get("survivor", ""),
            accepts_older_copy=bool(fields.get("survivor")) and "acceptOlderCopy" in fields,
        )
        # The comparison also rejects an empty survivor, which must never be taken for a request to isolate.
        is_exact = sorted(items) == sorted(request.text.split(","))
        return request if is_exact else None
