"""Tests of `export`, `diff` and `apply` against a real node. `test_as_text.py` in tests/compat adds ZooKeeper."""

import json
import random
from collections.abc import Callable, Iterator
from contextlib import closing
from itertools import count
from pathlib import Path

import pytest
from kazoo.security import make_digest_acl_credential
from typer.testing import CliRunner, Result

from harness.cluster import Node
from harness.command import run_command
from raftkeeper.cli import as_text
from raftkeeper.cli.app import app
from raftkeeper.client.session import Server
from raftkeeper.client.znodes.client import OPEN_ACL, Client, CreateMode
from raftkeeper.protocol.acls import digest_id, format_acl_entry
from raftkeeper.protocol.wire import AclEntry

OWNER = AclEntry(31, "digest", make_digest_acl_credential("ann", "secret"))
PRIVATE, PUBLISHED = (OWNER,), (OWNER, AclEntry(1, "world", "anyone"))
VALUES = [None, b"", b"010", b"no", b"a\r\nb\r\n", b"a\n\tb\n", bytes(range(256)), "é\n".encode()]
NUMBERS = count()


class Subtree:
    """A subtree of its own for one test, with a client that owns it and a file."""

    def __init__(self, address: str, directory: Path) -> None:
        self.address, self.file = address, directory / "file.yaml"
        self.client = Client(Server(address, (("digest", "ann:secret"),), timeout_s=60))
        self.root = self.client.create(f"/{next(NUMBERS)}", b"")

    def run(self, *words: object, as_owner: bool = True) -> Result:
        flags = [
            f"--server={self.address}",
            "--timeout=60",
            *["--auth=digest:ann:secret"] * as_owner,
        ]
        return CliRunner().invoke(app, [*map(str, words), *flags], catch_exceptions=False)

    def export(self, *, as_owner: bool = True) -> Result:
        result = self.run("export", self.root, as_owner=as_owner)
        self.file.write_bytes(result.stdout_bytes)
        return result

    def describe(self, *lines: str) -> None:
        self.file.write_text(
            "".join([f"{self.root}: ''\n", *(f"{self.root}/{line}\n" for line in lines)])
        )

    def apply(self, *flags: str) -> Result:
        return self.run("apply", self.file, "--yes", *flags)

    def read(self, path: str) -> tuple[object, ...]:
        """Return everything under a path, with the simplest requests."""
        children = {name: self.read(f"{path}/{name}") for name in self.client.children(path)[0]}
        return self.client.get(path)[0], self.client.get_acl(path)[0], children

    def names(self) -> list[str]:
        return self.client.children(self.root)[0]


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Node]:
    with Node(tmp_path_factory.mktemp("as-text")) as node:
        yield node


@pytest.fixture
def tree(node: Node, tmp_path: Path) -> Iterator[Subtree]:
    made = Subtree(node.address, tmp_path)
    with closing(made.client):
        yield made


def check_random_tree(tree: Subtree, seed: int) -> None:
    rng, paths = random.Random(seed), [tree.root]
    for number in range(60):
        name = rng.choice(["a", "a b#c", "é", "- ", "x: ", "'"]) + str(number)
        acl = rng.choice([OPEN_ACL, PRIVATE, PUBLISHED])
        paths.append(tree.client.create(f"{rng.choice(paths)}/{name}", rng.choice(VALUES), acl))
    original, copy = tree.read(tree.root), f"{tree.root}-copy"
    assert tree.export().exit_code == 0
    assert tree.apply("--root", copy).exit_code == 0
    assert tree.read(copy) == original

    for path in rng.sample(paths, 10):
        tree.client.set(path, b"damaged")
        tree.client.create(f"{path}/extra")
    tree.client.set_acl(paths[1], (OWNER, AclEntry(2, "world", "anyone")))
    if not tree.client.children(paths[-1])[0]:
        tree.client.delete(paths[-1])
    assert tree.run("diff", tree.file).exit_code == 3
    assert tree.apply("--prune", "--acls").exit_code == 0
    assert tree.read(tree.root) == original
    stats = list(map(tree.client.stat, paths))
    assert tree.apply("--prune", "--acls").stdout == "Made 0 changes\n"
    assert stats == list(map(tree.client.stat, paths))
    assert (tree.run("diff", tree.file).exit_code, tree.run("diff", tree.file).output) == (0, "")


def check_changes_after_the_plan(tree: Subtree, monkeypatch: pytest.MonkeyPatch) -> None:
    def recreate(path: str) -> None:
        tree.client.delete(path)
        tree.client.create(path, b"old")

    changes: dict[str, Callable[[str], object]] = {
        "set": lambda path: tree.client.set(path, b"old"),
        "recreated": recreate,
        "protected": lambda path: tree.client.set_acl(path, PUBLISHED),
        "unlisted": lambda path: tree.client.set_acl(path, PUBLISHED),
        "parent": recreate,
        "pruned": lambda path: tree.client.create(f"{path}/lock", mode=CreateMode.EPHEMERAL),
    }
    for name in changes:
        tree.client.create(f"{tree.root}/{name}", b"old")
    overwritten = (f"{name}: new" for name in ("set", "recreated", "protected"))
    tree.describe(*overwritten, "parent: old", "parent/child: new", "added: new")
    for name, change in changes.items():
        path = f"{tree.root}/{name}"
        monkeypatch.setattr(as_text, "approve", lambda *_, c=change, p=path, **__: c(p))
        result = tree.apply("--prune")
        assert result.exit_code == 1, name
        assert "nothing was changed" in result.stderr, name
        assert tree.names() == sorted(changes)


@pytest.mark.parametrize("seed", range(2))
def test_random_tree_survives_exactly(tree: Subtree, seed: int) -> None:
    check_random_tree(tree, seed)


def test_znode_that_changes_after_the_plan_stops_everything(
    tree: Subtree, monkeypatch: pytest.MonkeyPatch
) -> None:
    check_changes_after_the_plan(tree, monkeypatch)


def test_containers_and_ttl_znodes_keep_their_kind(tree: Subtree) -> None:
    tree.client.create(f"{tree.root}/container", mode=CreateMode.CONTAINER)
    tree.client.create(f"{tree.root}/ttl", mode=CreateMode.TTL, ttl_ms=600_000)
    assert tree.export().stderr == ""
    assert tree.apply("--root", f"{tree.root}-copy").exit_code == 0
    copied = tree.run("export", f"{tree.root}-copy").stdout
    assert "kind: container" in copied
    assert "ttl_ms: 600000" in copied


def test_only_flags_delete_or_change_an_acl_and_nothing_touches_a_lock(tree: Subtree) -> None:
    for name in ("extra", "locks", "private"):
        tree.client.create(f"{tree.root}/{name}", b"old secret", PRIVATE)
    tree.client.create(f"{tree.root}/locks/held", mode=CreateMode.EPHEMERAL)
    assert "held" not in tree.export().stdout
    tree.describe("private: new secret")
    assert "secret" not in tree.apply().output
    assert tree.read(f"{tree.root}/private") == (b"new secret", list(PRIVATE), {})
    assert tree.names() == ["extra", "locks", "private"]
    assert tree.apply("--prune").exit_code == 0
    assert tree.names() == ["locks", "private"]
    tree.describe("locks: old secret", "locks/held: mine")
    assert "is an ephemeral znode" in tree.apply().stderr


def test_export_fails_whole_on_an_unreadable_znode_and_warns_of_a_protected_one(
    tree: Subtree,
) -> None:
    tree.client.create(f"{tree.root}/private", b"secret", PRIVATE)
    result = tree.export(as_owner=False)
    assert (result.exit_code, result.stdout) == (1, "")
    assert "1 protected znode" in tree.export().stderr


def test_znode_is_not_created_from_a_masked_acl(tree: Subtree) -> None:
    path = tree.client.create(f"{tree.root}/published", b"value", PUBLISHED)
    assert "masked" in tree.export(as_owner=False).stderr
    assert tree.run("diff", tree.file).exit_code == 0
    tree.client.delete(path)
    assert "masked" in tree.apply().stderr
    assert tree.names() == []


def test_whole_tree_is_exported_without_the_znodes_of_the_server(tmp_path: Path) -> None:
    with Node(tmp_path / "node") as node, closing((tree := Subtree(node.address, tmp_path)).client):
        tree.file.write_text(exported := tree.run("export", "/").stdout)
        assert exported == f"/: ''\n{tree.root}: ''\n"
        assert tree.apply("--prune").stdout == "Made 0 changes\n"
        assert "belongs to the server" in tree.apply("--root", "/zookeeper").stderr
        assert "does not exist" in tree.apply("--root", "/missing/root").stderr


def test_plan_announces_several_transactions_and_refuses_a_value_that_cannot_fit(
    tree: Subtree,
) -> None:
    tree.describe("a: small", f"b: {'x' * (1 << 20)}")
    assert "the server's limit is" in tree.apply().stderr
    assert tree.names() == []
    tree.describe(*(f"{name}: {'x' * 400_000}" for name in "abc"))
    assert "2 transactions" in tree.apply().stderr
    assert tree.names() == ["a", "b", "c"]


def test_plan_names_sequential_znodes_that_are_ahead_of_the_counter(tree: Subtree) -> None:
    tree.describe("job-0000000000: x", "job-0000000002: x")
    (warning,) = json.loads(tree.apply("--dry-run", "--json").stdout)["plan"]["warnings"]
    assert "job-0000000002" in warning
    assert "job-0000000000" not in warning


def test_digest_confirms_only_the_values_that_were_shown(tree: Subtree) -> None:
    tree.describe("a: shown")
    digest = json.loads(tree.apply("--dry-run", "--json").stdout)["plan"]["digest"]
    assert tree.run("apply", tree.file).exit_code == 2
    tree.describe("a: other")
    assert (tree.run("apply", tree.file, "--plan", digest).exit_code, tree.names()) == (1, [])
    tree.describe("a: shown")
    assert (tree.run("apply", tree.file, "--plan", digest).exit_code, tree.names()) == (0, ["a"])


def test_root_with_an_unset_variable_does_not_replace_its_parent(tree: Subtree) -> None:
    tree.client.create(f"{tree.root}/other", b"")
    tree.describe("a: new")
    for root in (f"{tree.root}/", f"/{tree.root}", "/"):
        assert tree.apply("--prune", "--root", root).exit_code == 1
    assert tree.names() == ["other"]


def test_missing_chroot_is_named(tree: Subtree) -> None:
    tree.describe()
    tree.address += "/missing"
    assert "the chroot /missing does not exist" in tree.apply().stderr


def login(user: str, permissions: int, password: str = "secret") -> AclEntry:
    return AclEntry(permissions, "digest", make_digest_acl_credential(user, password))


def fields(value: str, *acl: AclEntry) -> str:
    return f"{{value: {value}, acl: {json.dumps(list(map(format_acl_entry, acl)))}}}"


def test_value_is_written_to_an_open_znode_only_after_its_acl(tree: Subtree) -> None:
    path = tree.client.create(f"{tree.root}/password", b"placeholder")
    tree.describe(f"password: {fields('real', OWNER)}")
    refused = run_command("apply", tree.file, "--yes", "--json", "--server", tree.address, code=1)
    failure = json.loads(refused.stderr)
    assert failure["code"] == "WOULD_EXPOSE"
    assert "--acls" in failure["hint"]
    assert tree.client.get(path)[0] == b"placeholder"
    assert tree.apply("--acls").stdout == "Made 2 changes\n"


def test_reader_is_replaced_in_two_steps_around_the_write(tree: Subtree) -> None:
    path = tree.client.create(f"{tree.root}/password", b"old", (OWNER, login("bob", 1)))
    tree.describe(f"password: {fields('new', OWNER, login('cat', 1))}")
    assert "to temporarily narrow the ACL of" in tree.apply("--acls").stderr
    assert tree.read(path) == (b"new", [OWNER, login("cat", 1)], {})


@pytest.mark.parametrize("wanted", ["placeholder", fields("new", OWNER, login("cat", 1))])
def test_acl_stays_if_the_value_is_written_after_the_plan(
    tree: Subtree, monkeypatch: pytest.MonkeyPatch, wanted: str
) -> None:
    acl = [OWNER, login("bob", 1)]
    path = tree.client.create(f"{tree.root}/password", b"placeholder", acl)
    tree.describe(f"password: {wanted}")
    monkeypatch.setattr(as_text, "approve", lambda *_, **__: tree.client.set(path, b"real"))
    assert "nothing was changed" in tree.apply("--acls").stderr
    assert tree.read(path) == (b"real", acl, {})


def test_admin_permission_is_handed_over_with_a_new_value(tree: Subtree) -> None:
    path = tree.client.create(f"{tree.root}/a", b"old", PRIVATE)
    tree.describe(f"a: {fields('new', login('ann', 3), login('ops', 31))}")
    assert tree.apply("--acls").stdout == "Made 2 changes\n"
    assert tree.client.get(path)[0] == b"new"


def test_child_waits_until_its_parent_is_opened(tree: Subtree) -> None:
    parent = tree.client.create(f"{tree.root}/a", b"old", PRIVATE)
    tree.describe("a: new", "a/b: x", "a/b/c: x")
    assert "more open than its parent" in tree.apply().stderr
    assert "3 transactions" in tree.apply("--acls").stderr
    assert tree.client.stat(f"{parent}/b").czxid > tree.client.stat(parent).mzxid + 1
    assert tree.client.exists(f"{parent}/b/c")


def test_root_under_a_protected_parent_or_chroot_needs_an_acl_of_its_own(tree: Subtree) -> None:
    tree.client.set_acl(tree.root, PRIVATE)
    tree.file.write_text("/new: x\n")
    assert "more open than its parent" in tree.apply("--acls", "--root", f"{tree.root}/new").stderr
    tree.address += tree.root
    assert "more open than its parent" in tree.apply().stderr
    tree.file.write_text(f"/new: {fields('x', *OPEN_ACL)}\n")
    assert tree.apply().exit_code == 0


def test_root_is_created_under_a_parent_that_permits_nothing_else(tree: Subtree) -> None:
    tree.client.set_acl(tree.root, (login("ann", 4),))
    tree.file.write_text(f"{tree.root}/new: x\n")
    assert "might be more open" in tree.apply().stderr
    tree.file.write_text(f"{tree.root}/new: {fields('x', OWNER)}\n")
    assert tree.apply().exit_code == 0


def test_pipeline_without_the_admin_permission_trusts_only_its_own_hash(tree: Subtree) -> None:
    writer = login("ann", 15)
    for name, acl in (("own", [writer]), ("shared", [writer, login("app", 1, "former")])):
        tree.client.create(f"{tree.root}/{name}", b"old", acl)
    tree.describe(f"own: {fields('new', writer)}", "own/child: new")
    assert tree.apply().stdout == "Made 2 changes\n"
    tree.describe(f"shared: {fields('new', writer, login('app', 1))}")
    assert "masks the password hashes" in tree.apply().stderr
    tree.describe(f"shared: {fields('new', writer, AclEntry(1, 'digest', 'app:x'))}")
    assert tree.apply().stdout == "Made 1 change\n"


def test_misspelled_identity_is_shown_before_it_locks_the_pipeline_out(tree: Subtree) -> None:
    path = tree.client.create(f"{tree.root}/a", b"old", PRIVATE)
    tree.describe(f"a: {fields('new', login('anm', 31))}")
    assert "digest:anm:x:cdrwa" in tree.apply("--acls").stderr
    assert tree.read(path) == (b"old", [OWNER], {})


@pytest.mark.parametrize("permissions", [1, 2, 16])
def test_reader_writer_or_admin_whom_the_file_removes_blocks_the_write(
    tree: Subtree, permissions: int
) -> None:
    tree.client.create(f"{tree.root}/a", b"old", (OWNER, login("bob", permissions)))
    tree.describe(f"a: {fields('new', OWNER)}")
    assert "would be exposed" in tree.apply().stderr


def test_file_with_masked_hashes_is_applied_by_an_admin(tree: Subtree) -> None:
    tree.client.create(f"{tree.root}/a", b"old", PRIVATE)
    tree.describe(f"a: {fields('new', AclEntry(31, 'digest', 'ann:x'))}")
    assert tree.apply().stdout == "Made 1 change\n"


def test_own_name_with_two_passwords_is_not_trusted(tree: Subtree) -> None:
    tree.client.create(
        f"{tree.root}/a", b"old", (login("ann", 3, "former"), AclEntry(3, "ip", "127.0.0.1"))
    )
    tree.describe(f"a: {fields('new', login('ann', 3), AclEntry(3, 'ip', '127.0.0.1'))}")
    assert "masks the password hashes" in tree.apply().stderr


@pytest.mark.parametrize(
    ("live", "wanted", "child", "problem"),
    [
        (15, 31, "", "lack the admin permission"),
        (31, 19, "a/new: x", "lack the create permission"),
        (23, 31, "", ""),
    ],
)
def test_step_is_judged_by_the_acl_that_it_will_meet(
    tree: Subtree, live: int, wanted: int, child: str, problem: str
) -> None:
    tree.client.create(f"{tree.root}/a", b"old", (login("ann", live),))
    tree.client.create(f"{tree.root}/a/extra")
    tree.describe(
        f"a: {fields('new', login('ann', wanted), login('bob', 1))}", *filter(None, [child])
    )
    result = tree.apply("--acls", "--prune")
    assert problem in result.stderr
    assert ("nothing was changed" in result.stderr) == bool(problem)
    assert tree.client.exists(f"{tree.root}/a/extra") == bool(problem)


def test_child_that_must_wait_is_judged_apart_from_its_sibling(tree: Subtree) -> None:
    tree.client.create(f"{tree.root}/a", b"", PRIVATE)
    tree.describe(
        f"a: {fields('x', login('ann', 19), login('bob', 1))}",
        f"a/early: {fields('x', OWNER)}",
        "a/late: x",
    )
    assert f"nothing was changed: cannot create {tree.root}/a/late" in tree.apply("--acls").stderr


def test_dry_run_of_a_reader_fails(tree: Subtree) -> None:
    tree.client.create(f"{tree.root}/a", b"old", PUBLISHED)
    tree.describe(f"a: {fields('new', *OPEN_ACL)}")
    result = tree.run("apply", tree.file, "--dry-run", as_owner=False)
    assert f"cannot overwrite {tree.root}/a" in result.stderr


def check_refusals_that_only_the_server_knows(tree: Subtree) -> None:
    path = tree.client.create(f"{tree.root}/a", b"old")
    other_hash = AclEntry(31, "digest", digest_id("ann:secret", "SHA-256"))
    for lines in (
        [f"a: {fields('new', OWNER)}", f"b: {fields('x', AclEntry(1, 'ip', 'localhost'))}"],
        [f"a: {fields('new', other_hash)}"],
    ):
        tree.describe(*lines)
        assert "nothing was changed" in tree.apply("--acls").stderr
        assert tree.read(path) == (b"old", list(OPEN_ACL), {})


def test_acl_that_the_server_cannot_use_is_refused_before_any_change(tree: Subtree) -> None:
    check_refusals_that_only_the_server_knows(tree)


def test_settings_of_the_server_decide_about_acls_and_ttl_znodes(tmp_path: Path) -> None:
    with (
        Node(tmp_path / "node", auth_skip_acl="true", features_ttl_nodes="false") as node,
        closing((tree := Subtree(node.address, tmp_path)).client),
    ):
        tree.describe(f"a: {fields('x', login('bob', 31))}", "a/b: x")
        assert tree.apply().exit_code == 0
        tree.describe("a: ''", "ttl: {value: x, ttl_ms: 5}")
        assert "TTL znodes disabled" in tree.apply("--acls", "--dry-run").stderr


def test_values_reach_a_pipe_only_on_request(tree: Subtree) -> None:
    tree.client.create(f"{tree.root}/open", b"visible")
    tree.client.create(f"{tree.root}/private", b"hidden", PRIVATE)
    tree.describe("open: other", f"private: {fields('other', OWNER)}")
    for words in (["diff"], ["apply"], ["apply", "--dry-run"]):
        assert "visible" not in tree.run(*words, tree.file).output
        shown = tree.run(*words, tree.file, "--show-values").output
        assert "-visible" in shown
        assert "hidden" not in shown


def test_difference_in_a_hash_is_named_and_not_shown(tree: Subtree) -> None:
    tree.client.create(f"{tree.root}/a", b"x", (OWNER, login("bob", 1)))
    tree.describe(f"a: {fields('x', OWNER, login('bob', 1, 'rotated'))}")
    assert tree.run("diff", tree.file).stdout.splitlines()[1:] == [
        "    the password hash of bob differs"
    ]


def test_masked_hash_in_the_file_does_not_hide_the_new_hash_of_another_user(tree: Subtree) -> None:
    tree.client.create(f"{tree.root}/a", b"x", (OWNER, login("bob", 1)))
    acl = AclEntry(31, "digest", "ann:x"), login("bob", 1, "rotated")
    tree.describe(f"a: {fields('x', *acl)}")
    assert "the password hash of bob differs" in tree.run("diff", tree.file).stdout
    assert "is masked" in tree.apply("--acls").stderr
    tree.describe(f"a: {fields('new', *acl)}")
    assert "admits a password" in tree.apply().stderr


def test_excluded_subtree_is_left_alone_also_under_another_root(tree: Subtree) -> None:
    for root in (tree.root, tree.client.create(f"{tree.root}-copy", b"")):
        tree.client.create(f"{root}/secrets", b"password", (login("bob", 31),))
    assert (
        "does not exist" in tree.run("export", tree.root, "--exclude", f"{tree.root}/secret").stderr
    )
    assert "is not below" in tree.run("export", tree.root, "--exclude", tree.root).stderr
    exported = tree.run("export", tree.root, "--exclude", f"{tree.root}/secrets").stdout
    assert exported == f"{tree.root}: ''\n{tree.root}/secrets:\n  unmanaged: true\n"
    tree.file.write_text(exported)
    assert tree.run("diff", tree.file).exit_code == 0
    assert tree.apply("--prune", "--root", f"{tree.root}-copy").stdout == "Made 0 changes\n"


def test_only_prune_and_diff_need_to_read_an_unlisted_znode(tree: Subtree) -> None:
    tree.client.create(f"{tree.root}/secrets", b"password", (login("bob", 31),))
    tree.describe("flag: on")
    assert "unmanaged: true" in tree.apply("--prune").stderr
    assert tree.run("diff", tree.file).exit_code == 1
    assert tree.apply().stdout == "Made 1 change\n"
