"""Reads, sets and deletes quotas, which ZooKeeper stores as znodes under /zookeeper/quota."""

import re
from collections.abc import Mapping
from typing import Final

from raftkeeper.client.errors import ClientError, ZnodeError
from raftkeeper.client.znodes.client import Client
from raftkeeper.client.znodes.subtree import list_subtree
from raftkeeper.protocol import wire
from raftkeeper.protocol.system_paths import QUOTA

LIMITS: Final = "zookeeper_limits"
USAGE: Final = "zookeeper_stats"
COUNT, BYTES, COUNT_HARD, BYTES_HARD = "count", "bytes", "countHardLimit", "byteHardLimit"
UNLIMITED: Final = -1

Amounts = dict[str, int]
"""The limits or the usage of a quota, keyed by the field names that ZooKeeper stores."""


def limits_path(path: str) -> str:
    return f"{QUOTA}{path}/{LIMITS}"


def format_amounts(amounts: Mapping[str, int]) -> str:
    """Encode quota limits or usage in ZooKeeper's format.

    Any fields other than `count` and `bytes` follow an extra `=`, for compatibility with older servers.
    """
    text = f"{COUNT}={amounts.get(COUNT, UNLIMITED)},{BYTES}={amounts.get(BYTES, UNLIMITED)}"
    others = "".join(f";{key}={amounts[key]}" for key in sorted(amounts.keys() - {COUNT, BYTES}))
    return f"{text}={others}" if others else text


def read_quota(client: Client, path: str) -> tuple[Amounts, Amounts] | None:
    """Return the limits and the usage of a znode's quota, or None if it has none."""
    if path == "/" or not client.exists(limits_path(path)):
        return None
    return _read(client, limits_path(path))[0], _read(client, f"{QUOTA}{path}/{USAGE}")[0]


def set_quota(client: Client, path: str, limits: Mapping[str, int]) -> None:
    """Create a quota, or change the given limits of an existing one.

    Raises:
        ClientError: The znode does not exist, or an ancestor or descendant has a quota.
    """
    if path == "/" or f"{path}/".startswith(f"{QUOTA}/"):
        raise ClientError(f"cannot set a quota on / or under {QUOTA}")
    if not client.exists(path):
        raise ClientError(f"{path} does not exist.")
    if client.exists(limits_path(path)):
        change_limits(client, path, limits)
        return
    _reject_nested_quota(client, path)
    client.ensure_path(QUOTA + path)
    unlimited = dict.fromkeys((COUNT, BYTES, COUNT_HARD, BYTES_HARD), UNLIMITED)
    client.create(limits_path(path), format_amounts({**unlimited, **limits}).encode())
    client.create(f"{QUOTA}{path}/{USAGE}", format_amounts({COUNT: 0, BYTES: 0}).encode())


def change_limits(client: Client, path: str, limits: Mapping[str, int]) -> None:
    """Change some limits of an existing quota, and keep the others."""
    current, version = _read(client, limits_path(path))
    client.set(limits_path(path), format_amounts({**current, **limits}).encode(), version)


def delete_quota(client: Client, path: str) -> None:
    """Delete a quota, and remove its parent znodes under /zookeeper/quota unless another quota uses them."""
    directory = QUOTA + path
    for name in client.children(directory)[0]:
        client.delete(f"{directory}/{name}")
    while directory != QUOTA:
        try:
            client.delete(directory)
        except ZnodeError as error:
            if error.error != wire.NOT_EMPTY:
                raise
            return
        directory = directory.rpartition("/")[0]


def _reject_nested_quota(client: Client, path: str) -> None:
    ancestor = path
    while ancestor := ancestor.rpartition("/")[0]:
        if client.exists(limits_path(ancestor)):
            raise ClientError(f"{path} has a parent {ancestor} which has a quota")
    if client.exists(QUOTA + path):
        for found in list_subtree(client, QUOTA + path):
            if found.endswith(f"/{LIMITS}"):
                child = found.removeprefix(QUOTA).removesuffix(f"/{LIMITS}")
                raise ClientError(f"{path} has a child {child} which has a quota")


def _read(client: Client, path: str) -> tuple[Amounts, int]:
    data, stat = client.get(path)
    pairs = re.findall(r"(\w+)=(-?\d{1,20})", (data or b"").decode(errors="replace"))
    return {name: int(value) for name, value in pairs}, stat.version
