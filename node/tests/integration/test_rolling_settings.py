"""Tests that members with different settings form one ensemble, as they do during every rolling change."""

from pathlib import Path

import pytest

from harness.cluster.admin import AdminEnsemble
from harness.polling import wait_until
from harness.raw_client import RawClient
from raftkeeper.protocol import admin_routes as routes
from raftkeeper.protocol import wire
from raftkeeper.protocol.admin_models import ensemble as models

KIB, MIB = 1 << 10, 1 << 20

SETTINGS: dict[str, tuple[object, object]] = {
    "storage_segment_bytes": (1 * MIB, 32 * MIB),
    "storage_batch_bytes_max": (4 * KIB, 2 * MIB),
    "client_frame_bytes_max": (4 * KIB, 4 * MIB),
    "client_unsent_bytes_max": (64 * KIB, 64 * MIB),
    "client_memory_bytes_max": (4 * MIB, 128 * MIB),
    "memory_limit_bytes": (384 * MIB, 1024 * MIB),
    "session_min_timeout_ms": (20_000, 50_000),
    "session_max_timeout_ms": (30_000, 90_000),
    "features_ttl_nodes": ("false", "true"),
    "features_enforce_quotas": ("false", "true"),
    "auth_skip_acl": ("false", "true"),
    "auth_digest_algorithm": ("SHA1", "SHA-256"),
    "ensemble_tick_ms": (25, 50),
    "ensemble_election_ticks": (60, 80),
    "ensemble_outage_tolerance_ms": (1_000, 20_000),
    "ensemble_preferred_zones": ("a", "b"),
}
"""The low and the high value of each setting that affects what is replicated, or how."""
LOW, HIGH = ({name: values[at] for name, values in SETTINGS.items()} for at in (0, 1))

CREATE_TTL, TTL_MODE, UNIMPLEMENTED = 21, 5, -6


def write(ensemble: AdminEnsemble, number: int, path: str, size: int) -> None:
    """Write through one member, in ways whose results depend on that member's settings."""
    node = ensemble.nodes[number]
    with RawClient(node.port, timeout_s=60).handshake() as client:
        client.get(
            "/keeper/feature_flags"
        )  # makes this a ClickHouse client, which may send larger writes
        assert client.create(path, bytes(size)).error == wire.OK
        ttl = wire.create_body(f"{path}/ttl", b"", TTL_MODE) + (10**9).to_bytes(8)
        has_ttl = node.settings["features_ttl_nodes"] == "true"
        assert client.call(CREATE_TTL, ttl).error == (wire.OK if has_ttl else UNIMPLEMENTED)


def wait_for_equal_states(ensemble: AdminEnsemble) -> None:
    def is_equal() -> bool:
        digests = [ensemble.status(number)["digest"] for number in ensemble.nodes]
        return all(node.is_ready() for node in ensemble.members) and digests[1:] == digests[:-1]

    wait_until(is_equal, "all members serve the same state")


@pytest.mark.slow
def test_settings_roll_down_and_up_and_a_member_is_added(tmp_path: Path) -> None:
    """The new member has the low settings, and must receive every entry that was written under the high ones."""
    with AdminEnsemble(tmp_path, **HIGH) as ensemble:
        for step, (number, settings) in enumerate(
            (number, settings) for settings in (LOW, HIGH) for number in (1, 2, 3)
        ):
            node = ensemble.nodes[number]
            node.terminate()
            node.settings |= settings
            node.start()
            for writer, member in ensemble.nodes.items():
                member.wait_until_ready()
                is_high = member.settings.items() >= HIGH.items()
                large = 18 * MIB if (step, writer) == (1, 3) else 2 * MIB
                write(ensemble, writer, f"/{step}-{writer}", large if is_high else KIB)
            wait_for_equal_states(ensemble)
        ensemble.options |= LOW
        address = ensemble.start_waiting(4)
        ensemble.client(1, 2, 3).change(routes.ADD_MEMBER, models.AddMember(address=address), None)
        ensemble.nodes[4].wait_until_ready()
        wait_for_equal_states(ensemble)
        assert not ensemble.nodes[4].events("snapshot.restore")
