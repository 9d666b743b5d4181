"""Drift: when an object is as the spec has it, and when it is applied again."""

from copy import deepcopy
from typing import Any

from raftkeeper_operator.observe.drift import Applied, is_up_to_date, with_digest

DESIRED: dict[str, Any] = {
    "apiVersion": "v1",
    "kind": "ServiceAccount",
    "metadata": {"name": "zoo", "labels": {"app.kubernetes.io/name": "raftkeeper"}},
    "automountServiceAccountToken": False,
}


def as_listed() -> dict[str, Any]:
    """An object after our apply, as a list of the API server contains it: without its kind."""
    actual = deepcopy(with_digest(DESIRED))
    del actual["apiVersion"], actual["kind"]
    actual["metadata"] |= {"uid": "u1", "resourceVersion": "7", "namespace": "spaces"}
    return actual


def test_applied_object_is_not_applied_again_by_the_next_process() -> None:
    """A new process remembers nothing. If it applied all objects again, each crash would cause events."""
    assert is_up_to_date(DESIRED, as_listed(), Applied())


def test_object_that_somebody_changed_is_applied_again() -> None:
    """One of our fields has another value, or is missing."""
    changed = as_listed() | {"automountServiceAccountToken": True}
    assert not is_up_to_date(DESIRED, changed, Applied())
    stripped = as_listed()
    del stripped["metadata"]["labels"]
    assert not is_up_to_date(DESIRED, stripped, Applied())


def test_object_of_another_apply_is_applied_again() -> None:
    """The earlier object may have had fields that are not wanted any more."""
    other = as_listed()
    other["metadata"]["annotations"] = dict.fromkeys(other["metadata"]["annotations"], "other")
    assert not is_up_to_date(DESIRED, other, Applied())


def test_missing_object_is_applied() -> None:
    """A missing object counts as drift."""
    assert not is_up_to_date(DESIRED, None, Applied())
