"""Validation rules for fields that become immutable after bootstrap.

Before bootstrap no data is stored, so a mistake can be fixed by applying a corrected spec (see
`decide/storage/first_apply.py`). These rules read the status, so they must be attached to the root of the
resource instead of to their fields.
"""

from typing import Final

from raftkeeper_operator.api.model import Rule

NOT_BOOTSTRAPPED: Final = "!has(self.status) || !has(self.status.clusterId)"


def _same(field: str) -> str:
    """Return a CEL expression that is true if an optional field is unchanged."""
    new, old = f"self.spec.{field}", f"oldSelf.spec.{field}"
    return f"has({new}) == has({old}) && (!has({new}) || {new} == {old})"


def _once_bootstrapped(field: str, expression: str, message: str) -> Rule:
    return Rule(f"{NOT_BOOTSTRAPPED} || ({expression})", message, f".spec.{field}")


def _number(which: str, position: int) -> str:
    return f"int({which}.spec.version.split('.')[{position}])"


def _at_most_one(position: int) -> str:
    """Return a CEL expression that is true if a version component changes by at most one."""
    new, old = _number("self", position), _number("oldSelf", position)
    return f"{new} - {old} <= 1 && {old} - {new} <= 1"


SAME_MAJOR: Final = f"{_number('self', 0)} == {_number('oldSelf', 0)}"


def _only_grows(volume: str) -> Rule:
    new, old = f"self.spec.{volume}.size", f"oldSelf.spec.{volume}.size"
    return _once_bootstrapped(
        f"{volume}.size",
        _if_present(volume, f"quantity({new}).compareTo(quantity({old})) >= 0"),
        "volumes can only grow, because Kubernetes cannot shrink a volume. To use smaller "
        "volumes, back up the cluster and restore it into a new one",
    )


def _if_present(part: str, expression: str) -> str:
    return f"!has(self.spec.{part}) || !has(oldSelf.spec.{part}) || ({expression})"


IMMUTABLE_FIELDS: Final = (
    _only_grows("storage.data"),
    _only_grows("storage.log"),
    _once_bootstrapped(
        "storage.log",
        "has(self.spec.storage.log) == has(oldSelf.spec.storage.log)",
        "cannot be added or removed after bootstrap, because the log cannot be moved between "
        "volumes. To change it, back up the cluster and restore it into a new one",
    ),
    _once_bootstrapped(
        "bootstrap",
        f"!has(self.spec.bootstrap.restore) || ({_same('bootstrap.restore')})",
        "restore cannot be added or changed after bootstrap, because a backup is restored only "
        "when a cluster is created. To restore a backup, create a new RaftKeeperCluster",
    ),
    _once_bootstrapped(
        "bootstrap",
        "!has(self.spec.bootstrap.__import__) || has(oldSelf.spec.bootstrap.__import__)",
        "import cannot be added after bootstrap, because it replaces the cluster's data. To "
        "import, create a new RaftKeeperCluster",
    ),
    _once_bootstrapped(
        "bootstrap",
        "has(self.spec.bootstrap.__import__) || !has(oldSelf.spec.bootstrap.__import__) || "
        "(has(self.status.__import__) && self.status.__import__.phase == 'Completed')",
        "import cannot be removed before it has completed, because clients would see partial "
        "data. To abandon it, see docs/runbook/import-failed.md",
    ),
    _once_bootstrapped(
        "version",
        _if_present(
            "version",
            f"({SAME_MAJOR} && {_at_most_one(1)}) || (!({SAME_MAJOR}) && {_at_most_one(0)})",
        ),
        "can only change by one minor version at a time, for example from 1.2 to 1.3, because "
        "both versions run side by side during the upgrade",
    ),
    _once_bootstrapped(
        "replicas",
        "!(self.spec.hibernate && oldSelf.spec.hibernate) || "
        "self.spec.replicas == oldSelf.spec.replicas",
        "cannot be changed while the cluster is hibernated: set hibernate to false first",
    ),
    _once_bootstrapped(
        "multiSite",
        "has(self.spec.multiSite) == has(oldSelf.spec.multiSite) && (!has(self.spec.multiSite) || "
        "self.spec.multiSite.localSite == oldSelf.spec.multiSite.localSite && "
        "self.spec.multiSite.sites.exists(s, s.name == self.spec.multiSite.localSite && "
        "oldSelf.spec.multiSite.sites.exists(o, o.name == s.name && o.domain == s.domain)))",
        "cannot be added or removed after bootstrap, and the local site keeps its name and domain, "
        "because the membership records them. Add a new site and delete this one, or restore a "
        "backup into a new cluster",
    ),
    _once_bootstrapped(
        "tls.peer",
        _same("tls.peer.secretName"),
        "cannot be changed after bootstrap, because members with different CAs would not trust "
        "each other. If you use secretName, rotate the CA in that Secret: add the new CA to "
        "ca.crt, replace the certificate, then remove the old CA, waiting a few minutes "
        "between steps. Otherwise, back up the cluster and restore it into a new one",
    ),
)
