"""Applies random files to random trees, while real clients try to read and write after every transaction.

The expectations are computed here, and share no code with `as_text`. APPLY_SEEDS sets the number of seeds.
"""

import json
import os
import random
import struct
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import NamedTuple

import pytest
from kazoo.security import make_digest_acl_credential
from typer.testing import CliRunner, Result

from harness.cluster import Node
from harness.cluster.server import Server as Process
from harness.lockstep_proxy import lockstep_proxy
from raftkeeper.cli.app import app
from raftkeeper.client.session import Server
from raftkeeper.client.znodes.client import Client
from raftkeeper.protocol import wire

SEEDS = range(int(os.environ.get("APPLY_SEEDS", "40")))
SUPER = "super:secret"
SUPER_DIGEST = make_digest_acl_credential("super", "secret")
PASSWORDS = ["deploy:new", "deploy:old", "app:new", "app:old", "ops:new"]
EVERYONE = ["world:anyone", "ip:127.0.0.0/8"]
NOBODY = "ip:10.1.2.3"
WRITES = {wire.MULTI, wire.SET_ACL, wire.SET_DATA, wire.CREATE, wire.DELETE}

type Acl = frozenset[tuple[str, str]]
"""Pairs of an identity and the letters of its permissions."""

OPEN: Acl = frozenset({("world:anyone", "cdrwa")})


class Znode(NamedTuple):
    value: str
    acl: Acl


type Tree = dict[str, Znode]


def digest_of(password: str) -> str:
    return f"digest:{make_digest_acl_credential(*password.split(':'))}"


def permissions(acl: Acl, password: str) -> set[str]:
    """Return what an ACL allows a client with one password, or with none."""
    own = {*EVERYONE, *([digest_of(password)] if password else [])}
    return {letter for identity, letters in acl if identity in own for letter in letters}


def parent_of(path: str) -> str:
    return path.rpartition("/")[0]


@dataclass
class Case:
    """A live tree, a file and a command line."""

    top: str
    root: str
    passwords: list[str]
    flags: list[str]
    live: Tree = field(default_factory=dict)
    wanted: Tree = field(default_factory=dict)
    with_acl: set[str] = field(default_factory=set)
    unmanaged: list[str] = field(default_factory=list)

    def as_text(self) -> str:
        fields: dict[str, object] = {path: {"unmanaged": "true"} for path in self.unmanaged}
        for path, (value, acl) in self.wanted.items():
            own = {"acl": sorted(map(":".join, acl))} if path in self.with_acl else {}
            fields[path] = {"value": value, **own}
        return json.dumps(fields)

    def expected(self) -> Tree:
        tree = dict(self.live)
        for path in self.live if "--prune" in self.flags else ():
            if is_within(path, [self.root]) and not is_within(path, self.unmanaged):
                del tree[path]
        for path, (value, acl) in self.wanted.items():
            keeps_acl = path in self.live and "--acls" not in self.flags
            tree[path] = Znode(value, self.live[path].acl if keeps_acl else acl)
        return tree

    def is_ordinary(self) -> bool:
        """Return whether nothing justifies a refusal: one identity has every permission, and no ACL stays wrong."""
        shared = self.wanted.keys() & self.live.keys()
        if "--acls" not in self.flags and any(
            self.wanted[p].acl != self.live[p].acl for p in shared
        ):
            return False
        if (
            self.root not in {*self.live, *self.with_acl, self.top}
            and self.live[self.top].acl != OPEN
        ):
            return False
        touched = [
            znode
            for path, znode in self.live.items()
            if path in self.wanted
            or (path == self.top and self.root not in self.live)
            or ("--prune" in self.flags and not is_within(path, self.unmanaged))
        ]
        return SUPER in self.passwords or any(
            all(
                znode.acl == OPEN or (digest_of(password), "cdrwa") in znode.acl
                for znode in (*touched, *self.wanted.values())
            )
            for password in self.passwords
        )


def is_within(path: str, roots: list[str]) -> bool:
    return any(f"{path}/".startswith(f"{root}/") for root in roots)


def make_case(seed: int, large_bytes: int) -> Case:
    rng = random.Random(seed)
    top = f"/seed-{seed}"
    passwords = rng.choice(
        [["deploy:new"]] * 6
        + [["deploy:new", "deploy:old"], ["deploy:new", "ops:new"], [SUPER], []]
    )
    flags = ["--acls"] * (rng.random() < 0.6) + ["--prune"] * (rng.random() < 0.4)
    case = Case(top, rng.choice([top, f"{top}/app", f"{top}/app"]), passwords, flags)
    padding = "." * large_bytes * (rng.random() < 0.15)
    # Most files should be applied, and one unlucky ACL is enough for a refusal.
    risk, drift = rng.choice([0, 0.1, 0.5]), rng.choice([0, 0.3, 0.8])

    def make_acl() -> Acl:
        if rng.random() < 0.2:
            return OPEN
        others = rng.sample([*map(digest_of, PASSWORDS[1:]), *EVERYONE, NOBODY], rng.randint(0, 3))
        entries = {(one, rng.choice(["r", "r", "rw", "w", "a", "cd", "cdrwa"])) for one in others}
        own = (
            rng.choice(["cdrw", "rwa", "crwa", "drwa", "cdra", "cdwa", "r", ""])
            if rng.random() < risk
            else "cdrwa"
        )
        return frozenset(
            entries | {(digest_of("deploy:new" if own else "ops:new"), own or "cdrwa")}
        )

    def edit(acl: Acl) -> Acl:
        """Change one entry, or replace it with another identity's, as most commits do."""
        identity, letters = entry = rng.choice(sorted(acl))
        if identity != digest_of("deploy:new") and rng.random() < 0.5:
            return (acl - {entry}) | {(digest_of(rng.choice(PASSWORDS[1:])), letters)}
        toggled = set(letters) ^ {rng.choice("cdrwa")}
        return (acl - {entry}) | {(identity, "".join(one for one in "cdrwa" if one in toggled))}

    if case.root != top:
        case.live[top] = Znode("", make_acl())
    paths = [case.root]
    for number in range(rng.randint(1, 7)):
        paths.append(f"{rng.choice(paths)}/n{number}")
    for path in paths:
        parent, is_root = parent_of(path), path == case.root
        if (is_root or parent in case.live) and rng.random() < 0.8:
            inherits = parent in case.live and rng.random() < 0.5
            case.live[path] = Znode(
                f"old-value{path}", case.live[parent].acl if inherits else make_acl()
            )
        if not is_root and (parent not in case.wanted or rng.random() < 0.2):
            if parent in case.wanted and rng.random() < 0.4:
                case.unmanaged.append(path)
            continue
        inherited = OPEN if is_root else case.wanted[parent].acl
        live = case.live.get(path)
        acl = (
            live.acl
            if live and rng.random() >= drift
            else rng.choice([inherited, make_acl(), edit(live.acl if live else inherited)])
        )
        if acl != inherited or rng.random() < 0.1:
            case.with_acl.add(path)
        value = live.value if live and rng.random() < 0.4 else f"new-value{path}{padding}"
        case.wanted[path] = Znode(value, acl)
    return case


class Oracle:
    """The clients that watch one server."""

    def __init__(self, port: int, clients: dict[str, Client], large_bytes: int) -> None:
        self._port, self._large_bytes = port, large_bytes
        self._super = clients.pop(SUPER)
        self._clients = clients

    def check(self, seed: int, file: Path) -> None:
        case = make_case(seed, self._large_bytes)
        for path, (value, acl) in case.live.items():
            entries = [
                wire.AclEntry(wire.parse_permissions(letters) or 0, *identity.split(":", 1))
                for identity, letters in sorted(acl)
            ]
            self._super.create(path, value.encode(), entries)
        file.write_text(case.as_text())
        trees = [case.live]

        def on_answered(request: bytes) -> None:
            for path in case.unmanaged:
                assert path.encode() not in request, f"a request names the unmanaged {path}"
            if (
                int.from_bytes(request[4:8]) in WRITES
                and (tree := self._read(case.top)) != trees[-1]
            ):
                self._check_values(case, tree)
                check_new_znodes(case, trees[-1], tree)
                trees.append(tree)

        with lockstep_proxy(self._port, on_answered) as address:
            rehearsed = run(case, file, address, "--dry-run")
            assert trees == [case.live]
            applied = run(case, file, address, "--yes")
        if applied.exit_code:
            assert trees == [case.live], applied.output
            assert not case.is_ordinary(), applied.output
            assert "nothing was changed" in applied.output
        else:
            assert self._read(case.top) == case.expected()
        assert rehearsed.exit_code == applied.exit_code, applied.output
        assert "-value/" not in rehearsed.output + applied.output

    def _read(self, path: str) -> Tree:
        if not self._super.exists(path):
            return {}
        acl = frozenset(
            (f"{scheme}:{identity}", wire.format_permissions(bits))
            for bits, scheme, identity in self._super.get_acl(path)[0]
        )
        tree = {path: Znode((self._super.get(path)[0] or b"").decode(), acl)}
        for name in self._super.children(path)[0]:
            tree |= self._read(f"{path}/{name}")
        return tree

    def _check_values(self, case: Case, tree: Tree) -> None:
        """Try to read and to write each value that the file replaces or has written."""
        paths = [
            path
            for path, wanted in case.wanted.items()
            if path in tree and wanted.value.startswith("new")
        ]
        # The server checks the permission before the version.
        write = wire.buffer(b"") + struct.pack(">i", 1 << 30)
        requests = [wire.read_request(wire.GET_DATA, path) for path in paths]
        requests += [wire.path_request(wire.SET_DATA, path) + write for path in paths]
        attempts = [(letter, path) for letter in "rw" for path in paths]
        for password, client in self._clients.items():
            for (letter, path), (error, _) in zip(
                attempts, client.session.send(requests), strict=True
            ):
                assert error in {wire.OK, wire.BAD_VERSION, wire.NO_AUTH}
                value = tree[path].value
                source = case.wanted if value.startswith("new") else case.live
                assert error == wire.NO_AUTH or letter in permissions(source[path].acl, password), (
                    f"{password or 'anyone'} has the permission {letter} for {value[:60]}"
                )


def check_new_znodes(case: Case, before: Tree, after: Tree) -> None:
    for path in after.keys() - before.keys() - case.with_acl:
        if (parent := parent_of(path)) in case.live:
            for password in ("", *PASSWORDS):
                allowed = permissions(before[parent].acl, password)
                assert permissions(after[path].acl, password) <= allowed, (
                    f"{path} is more open than its parent"
                )


def run(case: Case, file: Path, address: str, flag: str) -> Result:
    logins = [f"--auth=digest:{password}" for password in case.passwords]
    words = ["apply", str(file), flag, *case.flags, f"--server={address}", "--timeout=60", *logins]
    return CliRunner().invoke(app, words, catch_exceptions=False)


@contextmanager
def watching(server: Process, large_bytes: int) -> Iterator[Oracle]:
    """Yield an oracle for a server with SUPER_DIGEST. A few values of `large_bytes` must exceed one transaction."""
    with ExitStack() as stack:
        clients = {}
        for password in ("", SUPER, *PASSWORDS):
            identities = (("digest", password),) if password else ()
            client = Client(Server(server.address, identities, timeout_s=60))
            clients[password] = stack.enter_context(closing(client))
        yield Oracle(server.port, clients, large_bytes)


@pytest.fixture(scope="module")
def oracle() -> Iterator[Oracle]:
    with (
        Node(auth_super_digest=SUPER_DIGEST, client_frame_bytes_max=4096) as node,
        watching(node, 1500) as made,
    ):
        yield made


@pytest.mark.parametrize("seed", SEEDS)
def test_apply_exposes_nothing_and_makes_all_changes_or_none(
    oracle: Oracle, seed: int, tmp_path: Path
) -> None:
    oracle.check(seed, tmp_path / "file.json")
