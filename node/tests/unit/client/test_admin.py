"""Tests for the admin API client's error handling and retries."""

import errno
import hashlib
import socket
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest

from harness.polling import TIMEOUT_S
from raftkeeper.client.admin import Access, AdminClient, AdminError, read_token, split_endpoint
from raftkeeper.diagnostics.fanout import Fanout
from raftkeeper.diagnostics.leader import LeaderClient
from raftkeeper.diagnostics.reports import MemberState
from raftkeeper.protocol import admin_routes as routes
from raftkeeper.protocol.admin_models import ensemble as models
from raftkeeper.protocol.admin_models.route import Route
from raftkeeper.protocol.admin_models.tree import UsageQuery

TRUNCATED_RESPONSE = b'HTTP/1.1 200 OK\r\nContent-Length: 100\r\n\r\n{"identity"'


@contextmanager
def one_shot_server(response: bytes, delay_s: float = 0) -> Iterator[str]:
    """Yield the address of a server that sends `response` to one request and disconnects."""
    with socket.create_server(("127.0.0.1", 0)) as listener:

        def respond_once() -> None:
            connection, _ = listener.accept()
            with connection:
                connection.recv(65_536)
                time.sleep(delay_s)
                connection.sendall(response)

        thread = threading.Thread(target=respond_once)
        thread.start()
        yield f"127.0.0.1:{listener.getsockname()[1]}"
        thread.join()


def test_truncated_response_is_reported_as_unreachable() -> None:
    with one_shot_server(TRUNCATED_RESPONSE) as endpoint:
        client = AdminClient(Access((endpoint,), timeout_s=TIMEOUT_S))
        with pytest.raises(AdminError, match=f"cannot reach {endpoint}") as raised:
            client.ask(endpoint, "GET", "/v1/status")
    assert raised.value.code == "UNREACHABLE"


@pytest.mark.parametrize("full", [False, True], ids=["truncated", "disk full"])
def test_failed_download_leaves_no_file(
    tmp_path: Path, full: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    if full:
        monkeypatch.setattr("os.fsync", Mock(side_effect=OSError(errno.ENOSPC, "No space left")))
    with one_shot_server(TRUNCATED_RESPONSE) as endpoint:
        client = AdminClient(Access((endpoint,), timeout_s=TIMEOUT_S))
        with pytest.raises(AdminError, match="No space" if full else "is incomplete or corrupt"):
            client.download(endpoint, "newest", tmp_path / "snapshot")
    assert list(tmp_path.iterdir()) == []


def test_interim_responses_are_reported_as_progress(tmp_path: Path) -> None:
    reports = ("1/2 Hashing", "1/2 \x1b[2J", "2/2 Hashing")
    response = "".join(f"HTTP/1.1 102 Processing\r\nProgress: {one}\r\n\r\n" for one in reports)
    sha256 = hashlib.sha256(b"x").hexdigest()
    response += f"HTTP/1.1 200 OK\r\nSnapshot-SHA256: {sha256}\r\nSnapshot-Bytes: 1\r\n\r\nx"
    progress = Mock()
    with one_shot_server(response.encode()) as endpoint:
        client = AdminClient(Access((endpoint,), timeout_s=TIMEOUT_S))
        client.download(endpoint, "newest", tmp_path / "snapshot", progress)
    assert [call.args for call in progress.call_args_list] == [
        ("Hashing", 1, 2),
        ("Hashing", 2, 2),
        ("Downloading the snapshot", 1, 1),
    ]


def test_usage_scan_has_no_overall_deadline() -> None:
    interim = b"HTTP/1.1 102 Processing\r\n\r\n"
    with one_shot_server(interim + b"HTTP/1.1 404 Not Found\r\n\r\n{}", delay_s=0.2) as endpoint:
        fanout = Fanout(Access((endpoint,), timeout_s=0.01))
        results = fanout.ask([endpoint], routes.USAGE, UsageQuery())
    assert "returned HTTP 404" in str(results[endpoint])


def test_html_response_is_reported_as_not_coming_from_the_admin_api() -> None:
    page = b"HTTP/1.1 200 OK\r\nContent-Length: 6\r\n\r\n<html>"
    with one_shot_server(page) as endpoint:
        client = AdminClient(Access((endpoint,), timeout_s=TIMEOUT_S))
        with pytest.raises(AdminError, match="did not return an admin API response"):
            client.ask(endpoint, "GET", "/v1/status")


class ScriptedClient(LeaderClient):
    """An admin client that fails with the given error codes, one per attempt, and then succeeds."""

    def __init__(self, *rejections: str) -> None:
        super().__init__(Access(("here",), timeout_s=5.0))
        self.rejections = list(rejections)
        self.config_index = 7
        self.sent_indexes: list[str] = []

    def find_leader(self) -> MemberState:
        return MemberState(id=1, endpoint="here")

    def call(
        self,
        endpoint: str,
        route: Route[Any, Any],
        request: object,
        headers: dict[str, str] | None = None,
        **_options: object,
    ) -> Any:
        if route.method == "GET":
            self.config_index += 1
            return {"config_index": self.config_index}
        self.sent_indexes.append((headers or {})["If-Config-Index"])
        if self.rejections:
            raise AdminError("refused", code=self.rejections.pop(0))
        return {}


def test_membership_change_is_retried_on_a_stale_config_index() -> None:
    client = ScriptedClient("CONFIG_INDEX_STALE", "CHANGE_IN_PROGRESS")
    client.change(routes.ADD_MEMBER, models.AddMember(address="a:1"), None)
    assert client.sent_indexes == ["8", "9", "10"]


@pytest.mark.parametrize(
    ("rejections", "index"),
    [(["CONFIG_INDEX_STALE"], 8), (["UNREACHABLE", "CONFIG_INDEX_STALE"], None)],
)
def test_no_retry_if_config_index_is_explicit_or_a_response_was_lost(
    rejections: list[str], index: int | None
) -> None:
    client = ScriptedClient(*rejections)
    with pytest.raises(AdminError) as raised:
        client.change(routes.ADD_MEMBER, models.AddMember(address="a:1"), index)
    assert raised.value.code == "CONFIG_INDEX_STALE"
    assert set(client.sent_indexes) == {"8"}


@pytest.mark.parametrize("text", ["old\nnew\n", "old\r\nnew", "\n old\r"])
def test_token_variable_may_hold_the_contents_of_a_token_file(text: str) -> None:
    assert read_token(None, text) == "old"


@pytest.mark.parametrize("data", [b"canary\x01canary", b"canary\xff", "canary€".encode()])
def test_unusable_token_is_not_quoted(tmp_path: Path, data: bytes) -> None:
    (file := tmp_path / "token").write_bytes(data.replace(b"\r", b"\0"))
    for source in ((file, ""), (None, data.decode(errors="surrogateescape"))):
        with pytest.raises(AdminError, match="not printable") as raised:
            read_token(*source)
        assert "canary" not in str(raised.value)


def test_password_in_an_endpoint_is_not_quoted() -> None:
    with pytest.raises(AdminError, match=r"^an endpoint cannot contain credentials$"):
        split_endpoint("https://ann:canary@zk-1:8081")
