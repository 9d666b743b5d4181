"""Tests of restoring into a running ensemble, with an in-process member."""

import asyncio
import itertools
import random
import struct
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from tests.unit.history.recorded_member import TOKEN, RecordedMember

from raftkeeper.client.errors import ClientError
from raftkeeper.client.outcome import Outcome
from raftkeeper.history.changes import read_history
from raftkeeper.history.earlier import load_point
from raftkeeper.history.model import Deletion, Point, ZxidRange
from raftkeeper.protocol import wire
from raftkeeper.protocol.acls import parse_acl_entry
from raftkeeper.protocol.paths import child_path, parent_of
from raftkeeper.transfer.findings import SubtreeRestore
from raftkeeper.transfer.importer import Importer
from raftkeeper.transfer.reading import Dialect, TreeReader
from raftkeeper.transfer.subtree_merge import Mode, OpenParents, SubtreeMerge

SCHEMA = b"metadata format version: 1\n"


def acl(*entries: str) -> bytes:
    with_hashes = (entry.replace(":hash:", f":{'A' * 27}=:") for entry in entries)
    return wire.encode_acl(list(map(parse_acl_entry, with_hashes)))


ALICE, BOB = acl("digest:alice:hash:cdrwa"), acl("digest:bob:hash:cdrwa")


class App:
    """One session of an application."""

    def __init__(self, member: RecordedMember, user: str | None = "") -> None:
        """Connect as `user`, as the superuser by default, or anonymously if it is None."""
        self.member, self.client = member, member.client()
        self.call = self.client.call
        if user is not None:
            self.call(
                wire.auth_request("digest", f"{user}:pw".encode())
                if user
                else wire.auth_request("token", TOKEN)
            )

    def create(self, path: str, data: bytes = b"", acl: bytes = wire.OPEN_ACL) -> None:
        flags = wire.SEQUENTIAL if path.endswith("-") else wire.PERSISTENT
        self.call(wire.request(wire.CREATE, wire.create_body(path, data, flags, acl)))

    def set(self, path: str, data: bytes) -> int:
        self.call(wire.set_data_request(path, data, -1))
        return self.client.zxid

    def set_acl(self, path: str, acl: bytes) -> None:
        self.call(wire.request(wire.SET_ACL, wire.string(path) + acl + struct.pack(">i", -1)))

    def delete(self, *paths: str) -> bool:
        return not any(self.call(wire.delete_request(path)).error for path in paths)

    def children(self, path: str) -> list[str]:
        error, body = self.call(wire.read_request(wire.GET_CHILDREN, path))
        return [] if error else sorted(child_path(path, name) for name in wire.parse_names(body))

    def read(self, path: str) -> tuple[bytes, bytes, wire.Stat]:
        data, stat = wire.parse_data_and_stat(
            self.call(wire.read_request(wire.GET_DATA, path)).body
        )
        return data, wire.parse_acl(self.call(wire.path_request(wire.GET_ACL, path)).body), stat

    def tree(self, path: str = "/") -> dict[str, object]:
        """Return the data, ACL and Stat of each znode, without the fields that a restore advances."""
        data, acl, stat = self.read(path)
        found: dict[str, object] = {
            path: (data, acl, stat._replace(cversion=0, children=0, pzxid=0, mzxid=0))
        }
        for child in self.children(path):
            found |= self.tree(child)
        return found

    def restore(
        self,
        path: str,
        point: int | ZxidRange,
        mode: Mode = "create",
        meanwhile: Callable[[], object] = lambda: None,
        **options: Any,
    ) -> tuple[SubtreeRestore, SubtreeMerge]:
        async def run() -> None:
            await merge.compare(TreeReader(self.client, Dialect(reveals_types=True)))
            meanwhile()
            await merge.apply(await Importer.begin(self.client, report.zxid), Outcome())

        with load_point(
            self.member, path, Point(zxid=point) if isinstance(point, int) else point
        ) as earlier:
            report = SubtreeRestore(path, earlier.zxid, earlier.time_ms)
            merge = SubtreeMerge(earlier.tree, report, mode, **options)
            asyncio.run(run())
        return report, merge

    def undo(self, mode: Mode = "create", **options: Any) -> tuple[SubtreeRestore, SubtreeMerge]:
        deletion = read_history(self.member, "/").deletions[0]
        (zxids,) = choices(deletion)
        return self.restore(deletion.path, zxids, mode, **options)


def choices(deletion: Deletion) -> list[ZxidRange]:
    return [*map(deletion.zxids_from, deletion.starts)]


@pytest.fixture
def admin(tmp_path: Path) -> App:
    return App(RecordedMember(tmp_path))


def work(app: App, root: str, chance: random.Random) -> None:
    """Do one step of an application that has a queue and some settings."""
    value, jobs = chance.randbytes(3), app.children(f"{root}/jobs")
    match chance.randrange(5):
        case 0 | 1 if len(jobs) < 5:
            app.create(f"{root}/jobs/{chance.choice(['job-', value.hex()])}", value)
        case 2:
            app.delete(*jobs[:1])
        case 3:
            number = chance.randrange(4)
            app.create(f"{root}/config/{number}", value, ALICE if number % 2 else wire.OPEN_ACL)
        case _:
            app.set(chance.choice([root, *app.children(f"{root}/config")]), value)


def deletion_order(app: App, path: str) -> Iterator[str]:
    """Yield the next znode that a recursive delete would delete, until `path` is gone."""
    while not app.call(wire.read_request(wire.EXISTS, path)).error:
        for child in app.children(path):
            yield from deletion_order(app, child)
        yield path


@settings(max_examples=40, deadline=None)
@given(
    seed=st.integers(0, 1 << 32),
    victim=st.sampled_from(["/shared", "/shared/a", "/shared/b/jobs", "/c"]),
    steps=st.integers(0, 80),
    reconnects=st.booleans(),
    is_anonymous=st.booleans(),
)
def test_suggested_restore_returns_exactly_the_lost_znodes(
    seed: int, victim: str, steps: int, *, reconnects: bool, is_anonymous: bool
) -> None:
    chance = random.Random(seed)
    with TemporaryDirectory() as directory:
        member = RecordedMember(Path(directory))
        # Anonymous clients differ only by session, so which deletes a new session continues is a guess.
        reconnects &= not is_anonymous
        admin, intern = App(member), App(member, None if is_anonymous else "intern")
        apps = {
            root: App(member, None if is_anonymous else root[-1])
            for root in ("/shared/a", "/shared/b", "/c")
        }
        admin.create("/shared")
        admin.create("/heartbeat")
        for root, app in apps.items():
            for path in (root, f"{root}/jobs", f"{root}/config"):
                app.create(path)

        def run_apps(steps: int) -> None:
            for root in chance.choices([*apps], k=steps):
                work(apps[root], root, chance)

        run_apps(steps)
        member.snapshot()
        lost: dict[str, object] = {}
        zxid_before = member.engine.last_zxid
        for path in deletion_order(intern, victim):
            run_apps(chance.randrange(3))
            if chance.random() < 0.2:
                intern.set("/heartbeat", b"alive")
            if reconnects and chance.random() < 0.1:
                intern = App(member, "intern")
            if not admin.call(wire.read_request(wire.EXISTS, path)).error:
                znode = admin.tree(path)
                lost = znode | lost if intern.delete(path) else lost
        last_zxid = intern.client.zxid
        run_apps(10)

        expected, survivors = admin.tree() | lost, admin.tree()
        stats = {path: admin.read(path)[2] for path in survivors}
        # A single deleted znode does not stand out from the applications' deletes, so look it up by its path.
        deletions = read_history(member, "/" if len(lost) > 1 else victim).deletions
        (suggested,) = (one for one in deletions if one.last_zxid == last_zxid)
        earliest = choices(suggested)[-1]
        assert earliest.before >= zxid_before
        assert len(lost) == 1 or suggested is deletions[0]
        report, merge = admin.restore(suggested.path, earliest)
        assert (report.created.count, len(merge.failures), merge.warnings) == (len(lost), 0, ())
        assert admin.tree() == expected
        # `tree` omits the zxids that a restore advances. Of the survivors, only the victim's parent may change.
        for path, stat in stats.items():
            now = admin.read(path)[2]
            assert now.mzxid == stat.mzxid
            assert now.pzxid > stat.pzxid if path == parent_of(victim) else now == stat


@pytest.mark.parametrize("seed", range(60))
def test_one_of_the_offered_starts_restores_the_state_before_the_accident(
    admin: App, seed: int
) -> None:
    """The model is a copy of each znode, taken when the recursive delete first removes it."""
    chance, member = random.Random(seed), admin.member
    user, application = App(member, "user"), App(member, "application")
    acls = [acl("world:anyone:cdrwa", f"ip:10.0.0.{number}:r") for number in range(3)]
    leaves = ["/app/db", "/app/flags", "/app/old", "/app/config/a", "/app/config/b"]
    for path in ("/app", "/app/config", *leaves):
        application.create(path, b"first", chance.choice(acls))
    for path in chance.sample(leaves, chance.randrange(4)):
        user = App(member, "user") if chance.random() < 0.5 else user
        user.delete(path)
        member.now_ms += chance.choice([0, 15_000])
        if chance.random() < 0.6:
            writer = chance.choice([user, application])
            writer.create(path, b"second", chance.choice(acls))
            writer.set(path, chance.randbytes(3))
    if chance.random() < 0.5:
        user = App(member, "user")
    else:
        member.now_ms += 15_000
    member.snapshot()
    before, lost = member.engine.last_zxid, dict[str, object]()
    recreations = chance.randrange(3)
    for path in deletion_order(user, "/app"):
        znode = admin.tree(path)
        lost = znode | lost if user.delete(path) else lost
        if path in leaves and recreations and chance.random() < 0.4:
            recreations -= 1
            application.create(path, b"default")
            if chance.random() < 0.3:  # The user runs the command again.
                user, member.now_ms = App(member, "user"), member.now_ms + 15_000

    deletion = read_history(member, "/").deletions[0]
    assert ZxidRange(before, deletion.last_zxid) in choices(deletion)
    assert not deletion.is_restored
    admin.restore("/app", ZxidRange(before, deletion.last_zxid))
    assert admin.tree("/app") == lost
    assert read_history(member, "/").deletions[0].is_restored


@pytest.mark.parametrize(
    ("data", "acl"), [(b"new", wire.OPEN_ACL), (b"old", ALICE)], ids=["value", "ACL"]
)
def test_each_start_restores_its_own_value_and_acl(admin: App, data: bytes, acl: bytes) -> None:
    admin.create("/app")
    admin.create("/app/db", b"old")
    admin.delete("/app/db")
    App(admin.member).create("/app/db", data, acl)
    admin.delete("/app/db", "/app")
    (deletion,) = read_history(admin.member, "/app").deletions
    for zxids, state in zip(choices(deletion), [(data, acl), (b"old", wire.OPEN_ACL)], strict=True):
        admin.restore("/app", zxids, former_acls=True)
        assert admin.read("/app/db")[:2] == state
        admin.delete("/app/db", "/app")


def test_starts_that_give_the_same_tree_are_one(admin: App) -> None:
    admin.create("/app")
    for _ in range(2):
        admin.create("/app/db", b"same")
        admin.delete("/app/db")
    admin.delete("/app")
    admin.undo()
    assert admin.read("/app/db")[0] == b"same"


def test_restored_znode_is_a_new_incarnation(admin: App) -> None:
    children = [f"/app/{number}" for number in range(6)]
    for path in ("/app", *children):
        admin.create(path, b"old")
    admin.delete(*children)
    admin.undo()
    for path in children:
        admin.set(path, b"new")
    admin.member.now_ms += 12_000
    admin.delete(*children, "/app")
    latest, _ = choices(read_history(admin.member, "/app").deletions[0])
    admin.restore("/app", latest)
    assert {admin.read(path)[0] for path in children} == {b"new"}


def test_value_that_another_deletion_removed_is_not_restored(admin: App) -> None:
    owner = App(admin.member, "owner")
    owner.create("/app")
    owner.create("/app/db", b"former")
    owner.create("/app/a")
    owner.delete("/app/db")
    owner.create("/app/db", b"latest")
    admin.delete("/app/a", "/app/db", "/app")
    deletion, _ = read_history(admin.member, "/app").deletions
    admin.restore("/app", ZxidRange(0, deletion.last_zxid))
    assert admin.read("/app/db")[0] == b"latest"


def test_null_and_empty_values_are_restored_as_they_were(admin: App) -> None:
    admin.create("/app")
    body = wire.string("/app/null") + b"\xff" * 4 + wire.OPEN_ACL + bytes(4)
    admin.call(wire.request(wire.CREATE, body))
    admin.delete("/app/null", "/app")
    admin.undo()
    reads = [admin.call(wire.read_request(wire.GET_DATA, path)) for path in ("/app/null", "/app")]
    assert [reply.body[:4] for reply in reads] == [b"\xff" * 4, bytes(4)]


@pytest.mark.parametrize("asked", ["/", "/config"])
def test_each_deletion_of_a_znode_that_another_session_recreates_can_be_restored(
    admin: App, asked: str
) -> None:
    owner = App(admin.member)
    for value in (b"first", b"second"):
        owner.create("/config", value)
        admin.delete("/config")
        admin.create("/other-")
    deletions = read_history(admin.member, asked).deletions
    for deletion, value in zip(deletions, (b"second", b"first"), strict=True):
        admin.restore(deletion.path, *choices(deletion), "overwrite")
        assert admin.read("/config")[0] == value


def delete_protected_child(admin: App, former: bytes, current: bytes, *, recreate: bool) -> int:
    """Delete /tokens/a, change the ACL of its parent, and return a zxid from before."""
    admin.create("/tokens", acl=former)
    admin.create("/tokens/a")
    point = admin.client.zxid
    admin.delete("/tokens/a")
    if recreate:
        admin.delete("/tokens")
        admin.create("/tokens", acl=current)
    else:
        admin.set_acl("/tokens", current)
    return point


PUBLIC = acl("digest:alice:hash:cdrwa", "world:anyone:r")


@pytest.mark.parametrize(
    ("former", "current", "recreate", "is_refused"),
    [
        (ALICE, wire.OPEN_ACL, True, True),
        (ALICE, wire.OPEN_ACL, False, True),
        (ALICE, BOB, True, True),
        (PUBLIC, acl("world:anyone:rd"), True, True),
        (ALICE, BOB, False, False),
        (ALICE, ALICE, True, False),
        (PUBLIC, ALICE, True, False),
        (wire.OPEN_ACL, BOB, True, False),
    ],
    ids=itertools.count(),
)
def test_children_are_not_restored_under_a_parent_that_has_become_open(
    admin: App, former: bytes, current: bytes, recreate: bool, is_refused: bool
) -> None:
    point = delete_protected_child(admin, former, current, recreate=recreate)
    if is_refused:
        with pytest.raises(OpenParents, match=r"\(/tokens\) would let") as raised:
            admin.restore("/tokens", point)
        assert "--overwrite" in raised.value.hint
        assert not admin.children("/tokens")
    admin.restore("/tokens", point, open_parents=is_refused)
    assert admin.children("/tokens") == ["/tokens/a"]


def test_overwriting_closes_an_open_parent_only_within_the_restored_subtree(admin: App) -> None:
    point = delete_protected_child(admin, ALICE, wire.OPEN_ACL, recreate=True)
    with pytest.raises(OpenParents) as raised:
        admin.restore("/tokens/a", point, "overwrite")
    assert "acl set" in raised.value.hint
    admin.restore("/tokens", point, "overwrite")
    assert (admin.read("/tokens")[1], admin.children("/tokens")) == (ALICE, ["/tokens/a"])


def test_open_parent_can_be_closed_without_overwriting_anything(admin: App) -> None:
    admin.create("/tokens", b"former", ALICE)
    for path in ("/tokens/a", "/tokens/b"):
        admin.create(path, b"former")
    point = admin.client.zxid
    admin.delete("/tokens/a", "/tokens/b", "/tokens")
    for path in ("/tokens", "/tokens/b"):
        admin.create(path, b"current")
    _, merge = admin.restore("/tokens", point, closed_parents={"/tokens"})
    assert [(step.action, step.subject) for step in merge.steps] == [
        ("restore the former ACL of", "/tokens"),
        ("create", "/tokens/a"),
    ]
    assert admin.read("/tokens")[:2] == (b"current", ALICE)
    assert [admin.read(path)[0] for path in admin.children("/tokens")] == [b"former", b"current"]


def test_open_parent_does_not_block_a_restore_that_creates_nothing_under_it(admin: App) -> None:
    point = delete_protected_child(admin, ALICE, wire.OPEN_ACL, recreate=False)
    admin.create("/tokens/a")
    assert not admin.restore("/tokens", point)[0].created.count


def test_parent_that_is_opened_after_the_plan_gets_no_children(admin: App) -> None:
    point = delete_protected_child(admin, ALICE, ALICE, recreate=False)
    opening = partial(admin.set_acl, "/tokens", wire.OPEN_ACL)
    _, merge = admin.restore("/tokens", point, meanwhile=opening)
    assert (len(merge.failures), admin.children("/tokens")) == (1, [])


def test_recreated_queue_is_reported_and_overwritten_without_deleting(admin: App) -> None:
    admin.create("/queue", b"header", ALICE)
    for _ in range(3):
        admin.create("/queue/job-", b"job")
    admin.delete(*admin.children("/queue"), "/queue")
    for path in ("/queue", "/queue/job-", "/queue/newer"):
        admin.create(path, b"job" if "job" in path else b"")

    report, merge = admin.undo(open_parents=True)
    assert (report.created.count, report.recreated.paths) == (
        2,
        ["/queue", "/queue/job-0000000000"],
    )
    assert [text.split()[:2] for text in merge.warnings] == [
        ["Recreated", "since,"],
        ["Sequential", "names"],
    ]

    report, merge = admin.undo("overwrite")
    assert (report.overwritten.paths, merge.warnings) == (["/queue"], ())
    assert admin.read("/queue")[:2] == (b"header", ALICE)
    assert len(admin.children("/queue")) == 4
    assert admin.undo("overwrite")[1].steps == ()


def test_overwrite_is_a_new_write_except_for_the_version_of_a_clickhouse_schema(admin: App) -> None:
    for path in ("/config", "/metadata"):
        admin.create(path)
    admin.set("/config", b"good")
    point = admin.set("/metadata", SCHEMA)
    admin.set("/config", b"bad")
    admin.set_acl("/config", acl("world:anyone:ra"))
    seen = admin.set("/metadata", SCHEMA)
    admin.restore("/", point, "replace", former_acls=True)
    (data, restored_acl, config), (*_, schema) = admin.read("/config"), admin.read("/metadata")
    assert (data, restored_acl, config.version, config.aversion) == (b"good", wire.OPEN_ACL, 3, 2)
    assert schema.version == 1
    assert min(config.mzxid, schema.mzxid) > seen
    assert admin.restore("/", point, "replace")[1].steps == ()


def test_created_znodes_have_higher_zxids_than_any_other_state_that_a_watcher_saw(
    admin: App,
) -> None:
    for path in ("/app", "/app/config", "/app/empty"):
        admin.create(path)
    point = admin.set("/app/config", b"good")
    admin.create("/app/empty/later")
    seen = admin.set("/app/config", b"bad")
    admin.delete("/app/empty/later", "/app/empty", "/app/config", "/app")
    admin.restore("/app", point)
    assert admin.read("/app/config")[2].mzxid > seen
    assert min(admin.read(path)[2].pzxid for path in ("/app", "/app/empty")) > seen


@pytest.mark.parametrize("afterward", ["kept", "deleted", "recreated"])
@pytest.mark.parametrize(
    ("former", "later"), [(wire.OPEN_ACL, ALICE), (ALICE, wire.OPEN_ACL)], ids=["closed", "opened"]
)
def test_restored_value_gets_the_stricter_acl(
    admin: App, former: bytes, later: bytes, afterward: str
) -> None:
    admin.create("/vault", acl=former)
    admin.create("/vault/key", acl=former)
    admin.set("/vault", b"secret")
    point = admin.set("/vault/key", b"secret")
    for path in ("/vault/key", "/vault"):
        admin.set_acl(path, later)
        admin.set(path, b"other")
        if afterward != "kept":
            admin.delete(path)
    if afterward == "recreated":
        admin.create("/vault")
        admin.create("/vault/key")
    admin.restore("/vault/key", point, "replace")
    assert admin.read("/vault/key")[:2] == (b"secret", ALICE)
    data, ancestor_acl, _ = admin.read("/vault")
    assert data != b"secret" or ancestor_acl == ALICE


@pytest.mark.parametrize("is_deleted", [False, True])
@pytest.mark.parametrize(
    ("former", "later"),
    [
        *(("world:anyone:cdrwa", f"world:anyone:{'cdrwa'.replace(one, '')}") for one in "cdrwa"),
        ("world:anyone:cdrwa", "world:anyone:r,ip:10.0.0.1:cdrwa"),
        ("world:anyone:r,ip:10.0.0.1:cdrwa", "world:anyone:r,ip:10.0.0.2:cdrwa"),
    ],
)
def test_revoked_permission_does_not_return(
    admin: App, former: str, later: str, is_deleted: bool
) -> None:
    former_acl, later_acl = (
        wire.encode_acl(list(map(parse_acl_entry, one.split(",")))) for one in (former, later)
    )
    admin.create("/config", acl=former_acl)
    point = admin.set("/config", b"good")
    admin.set_acl("/config", later_acl)
    admin.set("/config", b"bad")
    if is_deleted:
        admin.delete("/config")
    _, merge = admin.restore("/config", point, "overwrite")
    assert admin.read("/config")[:2] == (b"good", later_acl)
    assert "stricter ACL" in merge.warnings[0]
    admin.restore("/config", point, "overwrite", former_acls=True)
    assert admin.read("/config")[1] == former_acl


def test_znode_of_another_ensemble_with_the_same_zxids_is_not_overwritten(
    admin: App, tmp_path: Path
) -> None:
    staging = App(RecordedMember(tmp_path))
    staging.member.now_ms += 1
    staging.create("/config", b"staging's longer value")
    admin.create("/config", b"production")
    admin.member = staging.member
    report, merge = admin.restore("/", staging.client.zxid)
    assert (merge.steps, report.recreated.paths) == ((), ["/config"])


def test_unrelated_acls_are_restored_only_on_request(admin: App) -> None:
    admin.create("/key", acl=ALICE)
    point = admin.set("/key", b"secret")
    admin.set_acl("/key", BOB)
    with pytest.raises(ClientError, match="could reveal its value"):
        admin.restore("/key", point, "overwrite")
    admin.restore("/key", point, "overwrite", former_acls=True)
    assert admin.read("/key")[1] == ALICE


def test_nothing_that_changed_after_the_plan_is_overwritten_or_deleted(admin: App) -> None:
    for path in ("/app", "/app/keys", "/app/keys/1", "/app/config"):
        admin.create(path)
    point = admin.set("/app/config", b"good")
    admin.set("/app/config", b"bad")
    admin.delete("/app/keys/1", "/app/keys")
    admin.create("/app/orders")
    after_plan = {}

    def change() -> None:
        admin.set("/app/config", b"fixed")
        for path in ("/app/keys", "/app/orders/paid", "/app/late"):
            admin.create(path)
        after_plan.update(admin.tree())

    _, merge = admin.restore("/app", point, "replace", change)
    assert admin.tree() == after_plan
    assert set(merge.failures.paths) == {"/app/config", "/app/keys", "/app/keys/1", "/app/orders"}


def test_nothing_is_created_under_a_parent_that_was_recreated_after_the_plan(admin: App) -> None:
    for path in ("/keys", "/keys/1"):
        admin.create(path, acl=ALICE)
    point = admin.client.zxid
    admin.delete("/keys/1")

    def recreate() -> None:
        admin.delete("/keys")
        admin.create("/keys")

    _, stale = admin.restore("/keys", point, meanwhile=recreate)
    assert ([*stale.failures.paths], admin.children("/keys")) == (["/keys/1"], [])
    assert not set(stale.steps) & set(admin.restore("/keys", point, open_parents=True)[1].steps)
