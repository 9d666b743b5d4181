"""Tests that the leader lets no member stop while its files would not let it start and rejoin."""

import signal
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest
from typer.testing import CliRunner

from harness.cluster.admin import AdminEnsemble
from harness.cluster.certificates import CertificateAuthority
from harness.cluster.node import TOKEN
from harness.polling import wait_until
from raftkeeper.cli.app import app
from raftkeeper.client.admin import AdminError

NAME = "member.example"


def replace(file: Path, content: bytes) -> None:
    file.with_suffix(".new").write_bytes(content)
    file.with_suffix(".new").replace(file)


class Secured(AdminEnsemble):
    """An ensemble with peer TLS, client TLS and SASL, in which each member has its own files."""

    def __init__(self, directory: Path) -> None:
        super().__init__(directory, tls=True)
        self.stranger = CertificateAuthority(directory / "stranger")
        for node in self.members:
            own = node.directory
            self.authority.issue("member", own / "peer.pem", [NAME])
            (own / "peer.key").write_bytes((own / "peer.pem").read_bytes())
            (own / "ca.pem").write_bytes(self.authority.file.read_bytes())
            (own / "users").write_text("ann:password\n")
            (own / "node.toml").write_text(f'[peer]\ntls_names = ["{NAME}"]\n')
            node.settings |= {
                "config": own / "node.toml",
                "peer_tls_certificate": own / "peer.pem",
                "peer_tls_key": own / "peer.key",
                "peer_tls_ca": own / "ca.pem",
                "auth_sasl_users_file": own / "users",
            }

    def issued(self, authority: CertificateAuthority, name: str = NAME) -> bytes:
        return authority.issue("member", self.directory / "issued.pem", [name]).read_bytes()

    def rows(self) -> dict[int, dict[str, Any]]:
        return {row["id"]: row for row in self.client().members()["members"]}

    def wait_until_refused(self, *numbers: int, because: str = "") -> None:
        """Wait until exactly these members may not be stopped, the first of them for the given reason."""

        def is_settled() -> bool:
            rows = self.rows()
            refused = {number for number, row in rows.items() if not row["stop"]["safe"]}
            return refused == set(numbers) and all(
                because in rows[number]["stop"]["reason"] for number in numbers[:1]
            )

        wait_until(is_settled, f"only {numbers} are refused: {because}")

    @contextmanager
    def changed(self, number: int, files: dict[str, bytes]) -> Iterator[None]:
        """Replace some of a member's files, and restore them afterwards."""
        node = self.nodes[number]

        def write(contents: dict[str, bytes]) -> None:
            for name, content in contents.items():
                replace(node.directory / name, content)
            if "node.toml" in contents:
                node.process.send_signal(signal.SIGHUP)

        before = {name: (node.directory / name).read_bytes() for name in files}
        write(files)
        try:
            yield
        finally:
            write(before)


@pytest.fixture(scope="module")
def ensemble(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Secured]:
    with Secured(tmp_path_factory.mktemp("secured")) as secured:
        yield secured


@pytest.fixture
def own_ensemble(tmp_path: Path) -> Iterator[Secured]:
    """An ensemble for a test whose files the members accept. They keep using those until they next load valid ones."""
    with Secured(tmp_path) as secured:
        yield secured


def pair(content: bytes) -> dict[str, bytes]:
    return {"peer.pem": content, "peer.key": content}


MISTAKES: dict[str, tuple[Callable[[Secured], dict[str, bytes]], str]] = {
    "another key": (lambda one: {"peer.pem": one.issued(one.authority)}, "peer.tls"),
    "unknown CA": (lambda one: pair(one.issued(one.stranger)), "peer.tls"),
    "wrong name": (lambda one: pair(one.issued(one.authority, "other.example")), "peer.tls"),
    "client certificate": (lambda _: {"node.pem": b""}, "client.tls"),
    "users": (lambda _: {"users": b"ann\n"}, "auth.sasl_users_file"),
    "peer secret": (lambda _: {"secret": b""}, "peer.secret_file"),
    "configuration": (lambda _: {"node.toml": b"["}, "its configuration"),
}


@pytest.mark.parametrize("case", MISTAKES)
def test_member_that_cannot_reload_a_file_may_not_stop(ensemble: Secured, case: str) -> None:
    files, setting = MISTAKES[case]
    follower = ensemble.leader() % 3 + 1
    with ensemble.changed(follower, files(ensemble)):
        ensemble.wait_until_refused(follower, because=f"cannot reload {setting}")


def test_leader_with_unusable_files_may_stop_only_to_get_new_ones(ensemble: Secured) -> None:
    leader, client = ensemble.leader(), ensemble.client()

    def call(method: str, **body: object) -> None:
        headers = {"If-Config-Index": str(client.members()["config_index"])}
        path = f"/v1/members/{leader}/grant"
        client.ask(client.find_leader().endpoint, method, path, body, headers)

    with ensemble.changed(leader, {"peer.key": b""}):
        ensemble.wait_until_refused(leader, because="cannot reload peer.tls")
        arguments = ["member", "can-stop", str(leader), "--endpoints", ensemble.endpoint(leader)]
        result = CliRunner().invoke(app, arguments, env={"RAFTKEEPER_ADMIN_TOKEN": TOKEN})
        assert result.exit_code == 1
        assert "cannot reload peer.tls" in " ".join(result.stdout.split())
        row = ensemble.rows()[leader]
        assert (row["fault"], row["restart_blocker"]) == ("", "cannot reload peer.tls")
        assert row["stop_with_new_files"]["safe"]
        assert row["removal"]["safe"]
        with pytest.raises(AdminError, match="could not rejoin"):
            call("PUT", holder="ann")
        call("PUT", holder="ann", new_files=True)
        call("DELETE")
    ensemble.wait_until_refused()


def test_certificate_that_a_peer_does_not_trust_stops_neither_of_them(
    own_ensemble: Secured,
) -> None:
    """A rotation skips member `late` in its first step. All files are valid by themselves, and all links stay up."""
    ensemble = own_ensemble
    ensemble.wait_until_refused()  # All links are up.
    leader = ensemble.leader()
    early, late = (number for number in ensemble.nodes if number != leader)
    both = {"ca.pem": ensemble.authority.file.read_bytes() + ensemble.stranger.file.read_bytes()}
    with (
        ensemble.changed(leader, both),
        ensemble.changed(early, both | pair(ensemble.issued(ensemble.stranger))),
    ):
        ensemble.wait_until_refused(early, late, because=f"no handshake with member {late}")
        with ensemble.changed(late, both):
            ensemble.wait_until_refused()
