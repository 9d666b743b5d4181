"""Tests for migration logic that needs no server."""

import asyncio
import gc
import struct
from contextlib import suppress
from itertools import chain

from raftkeeper.protocol import wire
from raftkeeper.protocol.wire import OPEN_ACL, Stat, ZnodeMetadata, split_by_size
from raftkeeper.transfer.findings import (
    LISTED_PATHS_MAX,
    CutoverResult,
    Findings,
    Outcome,
    PathReport,
)
from raftkeeper.transfer.ledger import Ledger
from raftkeeper.transfer.reading import PIECE_BYTES, select_for_copy
from raftkeeper.transfer.walk import CHUNK_ZNODES, Visit, Walk, visit_all


def stat(**fields: int) -> Stat:
    return Stat(**{**dict.fromkeys(Stat._fields, 0), **fields})


def acl_of(scheme: bytes, identity: bytes) -> bytes:
    entry = struct.pack(">i", 31) + wire.buffer(scheme) + wire.buffer(identity)
    return struct.pack(">i", 1) + entry


def test_child_creation_count_is_derived_from_cversion_and_number_of_children() -> None:
    """The cversion counts both creations and deletions of children, and it can overflow.

    For example, five creations and three deletions leave two children and a cversion of 8.
    """
    assert wire.count_creations(8, 2) == 5
    assert wire.count_creations(-1, 1) == 0
    assert wire.count_creations(-(1 << 31), 2) == (1 << 30) + 1


def test_ephemeral_and_unreadable_znodes_are_not_copied() -> None:
    """A znode also counts as unreadable if the password digests in its ACL are masked.

    Copying the masked ACL would lock out the znode's owners.
    """
    findings = Findings()
    heads: dict[str, ZnodeMetadata | int] = {
        "/plain": ZnodeMetadata(OPEN_ACL, stat()),
        "/ephemeral": ZnodeMetadata(OPEN_ACL, stat(owner=7)),
        "/session-of-server-255": ZnodeMetadata(OPEN_ACL, stat(owner=-(1 << 56) + (1 << 41))),
        "/container": ZnodeMetadata(OPEN_ACL, stat(owner=-(1 << 63))),
        "/ttl": ZnodeMetadata(OPEN_ACL, stat(owner=-(1 << 56) + 5)),
        "/gone": wire.NO_NODE,
        "/closed": wire.NO_AUTH,
        "/masked": ZnodeMetadata(acl_of(b"digest", b"owner:x"), stat()),
        "/owned": ZnodeMetadata(acl_of(b"digest", b"owner:qy7="), stat()),
    }
    copied = select_for_copy(list(heads), list(heads.values()), findings)
    ephemerals = ["/ephemeral", "/session-of-server-255"]
    assert [path for path in copied if copied[path]] == ["/plain", "/container", "/ttl", "/owned"]
    assert [path for path in copied if not copied[path]] == [*ephemerals, "/gone"]
    assert list(findings.unreadable.paths) == ["/closed", "/masked"]
    assert list(findings.ephemerals.paths) == ephemerals


def test_source_reads_are_batched_by_total_data_size() -> None:
    lengths = [PIECE_BYTES // 2, PIECE_BYTES // 2, 1, PIECE_BYTES + 1, 0]
    expected = [lengths[:2], [1], [PIECE_BYTES + 1], [0]]
    assert [lengths[piece] for piece in split_by_size(lengths, PIECE_BYTES)] == expected
    assert list(split_by_size([], PIECE_BYTES)) == []


def test_traversal_visits_parents_first_and_skips_reserved_paths() -> None:
    walk = Walk("/")
    assert walk.take() == [Visit("/", is_new=False)]
    assert walk.take() == []
    walk.enter("/zookeeper", ["config", "quota", "a", "quotas"], is_new=False)
    walk.enter("/b", [str(number) for number in range(CHUNK_ZNODES)], is_new=True)
    first, second = walk.take(), walk.take()
    assert len(first) == CHUNK_ZNODES
    assert sorted(second) == [
        Visit("/zookeeper/a", is_new=False),
        Visit("/zookeeper/quotas", is_new=False),
    ]


def test_digests_of_copied_znodes_track_updates_and_deletions() -> None:
    ledger = Ledger()
    for number in range(50):
        digest = (number + 1) << 58
        ledger.note(f"/{number}", digest, digest, is_first=True)
    new = 7 << 32
    ledger.note("/1", new, new)
    ledger.note("/2", 0, 0)
    ledger.note("/3", new, 0)
    kept = chain([new], ((n + 1) << 58 for n in range(50) if not 1 <= n < 4))
    same = sum(kept)
    assert ledger.digests() == ((same + new) % (1 << 64), same % (1 << 64))
    assert len(ledger) == 48
    assert ledger.find(["/1", "/2"]) == {"/1": new, "/2": 0}
    assert sum(ledger.buckets()) == same >> 32


async def test_failed_traversal_leaves_no_unretrieved_task_exceptions() -> None:
    unhandled: list[object] = []
    asyncio.get_running_loop().set_exception_handler(lambda _, error: unhandled.append(error))
    walk = Walk("/")
    walk.take()
    walk.enter("/", ["a"] * 3 * CHUNK_ZNODES, is_new=True)

    async def fail(_visits: object) -> None:
        raise ConnectionError

    with suppress(ConnectionError):
        await visit_all(walk, fail)
    await asyncio.sleep(0)
    gc.collect()
    assert unhandled == []


def test_report_truncates_long_path_lists() -> None:
    named = PathReport()
    for _ in range(2):
        for number in range(LISTED_PATHS_MAX + 5):
            named.add(f"/{number}")
    assert (len(named), len(named.paths)) == (LISTED_PATHS_MAX + 5, LISTED_PATHS_MAX)
    assert named.lines()[-1] == "  and 5 more"


def test_migration_is_incomplete_if_a_znode_was_unreadable() -> None:
    outcome = Outcome("a:1", "b:1", "/", Findings(), cutover=CutoverResult(1, 5, 5, 10))
    assert not outcome.is_done
    assert outcome.cutover is not None
    outcome.cutover.is_confirmed = True
    assert outcome.is_done
    assert outcome.as_text().endswith("OK: the target matches the source")
    outcome.findings.unreadable.add("/closed", "why")
    assert not outcome.is_done
    assert "/closed: why" in outcome.as_text()


def test_dry_run_does_not_report_znodes_as_copied() -> None:
    text = Outcome("a:1", "b:1", "/", Findings(created=3, data_bytes=70), dry_run=True).as_text()
    assert "3 znodes to copy" in text
    assert "copied" not in text
