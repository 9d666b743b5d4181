"""The scenarios, in execution order. Each uses its own subtree and its own clients."""

from types import ModuleType

from . import (
    acl,
    admin,
    auth,
    bursts,
    children,
    containers_ttl,
    create,
    delete,
    ephemeral,
    extremes,
    frames,
    malformed,
    multi,
    multi_read,
    order,
    paths,
    persistent_watches,
    quota,
    quota_enforced,
    random_walk,
    reads,
    restart,
    root,
    sequential,
    sessions,
    set_data,
    set_watches,
    system_nodes,
    watch_removal,
    watches,
)

SCENARIOS: tuple[ModuleType, ...] = (
    # This scenario must run first, because it needs an empty server.
    root,
    # Scenarios for tree operations.
    *(create, paths, reads, set_data, delete, children, sequential, ephemeral, containers_ttl),
    *(acl, auth, multi, multi_read, system_nodes, quota),
    # Scenarios for watches, sessions and the wire protocol.
    *(watches, persistent_watches, watch_removal, set_watches, order, sessions, admin),
    *(malformed, frames, extremes),
    # Randomized scenarios, followed by the scenarios that must run last.
    *(random_walk, bursts, quota_enforced, restart),
)
