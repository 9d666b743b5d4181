"""Browser tests of the history page and the restore dialog, behind a forwarded port with TLS."""

import re
import shlex
from collections.abc import Iterator
from urllib.parse import urlencode

import pytest
from kazoo.client import KazooClient
from kazoo.security import CREATOR_ALL_ACL, make_acl
from playwright.sync_api import expect

from harness.cluster import Node
from harness.command import run_command
from harness.console import run_console
from harness.deleted_subtree import owner_client
from harness.tcp_proxy import TcpProxy, in_thread

from .browser import DESKTOP, Tab, launch_chromium

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Node]:
    with Node(tmp_path_factory.mktemp("node"), tls=True, admin=True) as node:
        yield node


@pytest.fixture(scope="module")
def proxy(node: Node) -> Iterator[TcpProxy]:
    with in_thread(TcpProxy((node.host, node.tls_port))) as proxy:
        yield proxy


@pytest.fixture(scope="module")
def signed_in(node: Node, proxy: TcpProxy) -> Iterator[Tab]:
    certificate = node.authority.issue("console", node.directory / "console.pem")
    flags = (
        f"--server={proxy.address}",
        f"--ca={node.authority.file}",
        f"--certificate={certificate}",
    )
    with launch_chromium() as browser, run_console(node, *flags) as next_link:
        page = browser.new_page(viewport=DESKTOP)  # type: ignore[arg-type]
        page.goto(next_link())
        expect(page.get_by_role("heading", name="Overview")).to_be_visible()
        yield Tab(page, page.url)


@pytest.fixture
def tab(signed_in: Tab) -> Iterator[Tab]:
    yield signed_in
    problems, signed_in.problems[:] = list(signed_in.problems), []
    assert problems == []


@pytest.fixture
def client(node: Node) -> Iterator[KazooClient]:
    with owner_client(node.address) as client:
        yield client


def test_value_is_restored_and_edited_through_the_forwarded_port(
    tab: Tab, client: KazooClient, proxy: TcpProxy
) -> None:
    client.create("/site/logo", bytes(500_000), makepath=True)
    client.create("/site/password", b"hunter2", acl=CREATOR_ALL_ACL)
    client.delete("/site", recursive=True)
    tab.open("history?path=/site")
    tab.click("Restore…", "button")
    expect(tab.rows("Values").filter(has_text="/site/password")).to_contain_text(
        "7 protected bytes"
    )
    assert "hunter2" not in tab.page.content()
    passed_bytes = proxy.forward.passed_bytes
    tab.click("Restore", "button")
    expect(tab.page.get_by_text("Restored 3 znodes")).to_be_visible()
    assert proxy.forward.passed_bytes - passed_bytes > 500_000
    assert client.get("/site/password")[0] == b"hunter2"

    tab.open("tree?path=/site")
    tab.click("Edit value", "button")
    tab.page.get_by_role("textbox", name="Value").fill("edited")
    tab.click("Save", "button")
    expect(tab.page.get_by_text("Saved the value.")).to_be_visible()
    assert client.get("/site")[0] == b"edited"
    tab.open("history?path=/")
    expect(tab.rows("Deletions").filter(has_text="/site")).to_contain_text("Restored")


def test_user_chooses_between_the_values_of_a_recreated_znode(
    tab: Tab, client: KazooClient, node: Node
) -> None:
    client.create("/app/db", b"first value", makepath=True)
    client.delete("/app/db")
    with owner_client(node.address) as application:
        application.create("/app/db", b"second value")
    client.delete("/app", recursive=True)
    tab.open("history?path=/app")
    expect(tab.rows("Deletions")).to_contain_text(["Unclear start"])
    expect(
        tab.rows("Deletions").filter(has_text="raftkeeper restore /app --deletion")
    ).to_have_count(2)
    expect(tab.page.get_by_role("button", name="Restore…")).to_have_count(0)
    tab.review("restore-ambiguous")
    restored = tab.rows("Values").filter(has_text="/app/db")
    starts = tab.page.get_by_role("button", name="From ")
    starts.last.click()
    expect(restored).to_contain_text("first value")
    tab.page.keyboard.press("Escape")
    starts.first.click()
    expect(restored).to_contain_text("second value")
    tab.click("Restore", "button")
    expect(tab.page.get_by_text("Restored 2 znodes")).to_be_visible()
    assert client.get("/app/db")[0] == b"second value"


def test_starts_claim_nothing_that_only_their_previews_can_tell(
    tab: Tab, client: KazooClient, node: Node
) -> None:
    for child in ("a", "b"):
        client.create(f"/busy/{child}", makepath=True)
    with owner_client(node.address) as application:
        for number in range(18):
            application.create("/busy/flag", b"%d" % number)
            client.delete("/busy/flag")
        application.create("/busy/flag", b"last")
    client.delete("/busy", recursive=True)
    tab.open("history?path=/busy")
    summary, latest = tab.rows("Deletions").first, tab.rows("Deletions").nth(1)
    expect(summary.get_by_role("cell").nth(1)).to_have_text("At least 4")
    expect(latest).to_contain_text(f"From {summary.locator('time').inner_text()}")
    for start in tab.rows("Deletions").all()[1:]:
        expect(start).to_have_text(
            re.compile(r"^\s*From [\d :.-]+…\s*raftkeeper restore /busy --deletion 0x\w+-0x\w+\s*$")
        )
    tab.page.get_by_role("button", name="From ").last.click()
    expect(tab.rows("Affected znodes")).to_have_count(4)


def test_parent_that_gets_only_its_acl_back_can_still_be_overwritten(
    tab: Tab, client: KazooClient
) -> None:
    client.create("/vault", b"former", acl=CREATOR_ALL_ACL)
    for number in range(12):
        client.create(f"/vault/{number}", acl=CREATOR_ALL_ACL)
    client.delete("/vault", recursive=True)
    client.create("/vault", b"recreated")
    tab.page.set_viewport_size({"width": 1280, "height": 800})
    tab.open("history?path=/vault")
    tab.click("Restore…", "button")
    expect(tab.rows("Affected znodes").first).to_contain_text("Restore the former ACL")
    expect(tab.page.get_by_role("button", name="Also overwrite")).to_be_in_viewport(ratio=1)
    tab.page.set_viewport_size(DESKTOP)
    tab.click("Restore", "button")
    expect(tab.page.get_by_role("heading", name="Partly restored /vault")).to_be_visible()
    expect(tab.page.get_by_text("and not the former data")).to_contain_text("(/vault)")
    tab.page.get_by_role("button", name="Also overwrite").click()
    expect(tab.rows("Affected znodes")).to_have_count(1)
    tab.click("Restore", "button")
    expect(tab.page.get_by_text("Restored 1 znode under")).to_be_visible()
    assert client.get("/vault")[0] == b"former"


def test_restore_that_needs_former_acls_shows_its_command(
    tab: Tab, client: KazooClient, node: Node
) -> None:
    client.create(
        "/it's/key",
        b"former",
        acl=[*CREATOR_ALL_ACL, make_acl("ip", "192.0.2.1", read=True)],
        makepath=True,
    )
    client.delete("/it's/key")
    client.create("/it's/key", acl=[*CREATOR_ALL_ACL, make_acl("ip", "192.0.2.2", read=True)])
    client.delete("/it's", recursive=True)
    tab.open("history?" + urlencode({"path": "/it's"}))
    tab.page.get_by_role("button", name="From ").last.click()
    command = tab.page.get_by_role("dialog").locator(".command").inner_text()
    assert re.search(r"--deletion 0x\w+-0x\w+ --former-acls$", command)
    access = (f"--endpoints={node.host}:{node.admin_port}", "--yes")
    run_command(*shlex.split(command)[1:], *access)
    assert client.get("/it's/key")[0] == b"former"


def test_newer_znodes_are_named_and_their_deletion_is_counted(
    tab: Tab, client: KazooClient
) -> None:
    client.create("/shop")
    zxid = client.last_zxid
    client.create("/shop/orders/1", makepath=True)
    tab.open("history?path=/shop")
    tab.page.get_by_label("Restore point").fill(hex(zxid))
    tab.click("Preview restore", "button")
    expect(tab.rows("Newer znodes")).to_have_text(["/shop/orders", "/shop/orders/1"])
    tab.click("Also overwrite and delete", "button")
    expect(tab.rows("Affected znodes")).to_have_count(2)
    tab.click("Restore", "button")
    expect(tab.page.get_by_text("Deleted 2 newer znodes under /shop.")).to_be_visible()
    assert client.get_children("/shop") == []

    tab.open("history?path=/shop")
    shown = tab.rows("Changes").filter(has_text="/shop/orders/1").last.locator("time").inner_text()
    tab.page.get_by_label("Restore point").fill(shown)
    tab.click("Preview restore", "button")
    expect(tab.rows("Affected znodes")).to_have_count(2)


def test_latest_start_restores_the_latest_value_and_acl_but_no_earlier_deletion(
    tab: Tab, client: KazooClient
) -> None:
    client.create("/shop/db", b"oldest", makepath=True)
    client.create("/shop/retired")
    client.delete("/shop/retired")
    client.delete("/shop/db")
    client.create("/shop/db", b"newest", acl=CREATOR_ALL_ACL)
    acl = client.get_acls("/shop/db")[0]
    client.delete("/shop", recursive=True)
    tab.open("history?path=/shop")
    tab.page.get_by_role("button", name="From ").first.click()
    tab.click("Restore", "button")
    expect(tab.page.get_by_text("Restored 2 znodes")).to_be_visible()
    assert client.get_children("/shop") == ["db"]
    assert (client.get("/shop/db")[0], client.get_acls("/shop/db")[0]) == (b"newest", acl)


def test_preview_names_a_ttl_and_not_an_unchanged_lock(
    tab: Tab, client: KazooClient, node: Node
) -> None:
    client.create("/cache/lock", ephemeral=True, makepath=True)
    run_command("create", "/cache/entry", "--ttl", "3600000", "--server", node.address)
    zxid = client.exists("/cache").pzxid
    client.delete("/cache/entry")
    tab.open("history?path=/cache")
    tab.page.get_by_label("Restore point").fill(hex(zxid))
    tab.click("Preview restore", "button")
    expect(tab.page.get_by_text("will expire again")).to_contain_text("/cache/entry")
    expect(tab.rows("Newer znodes")).to_have_count(0)


def test_earliest_time_can_be_pasted(tab: Tab) -> None:
    tab.open("history?path=/absent")
    shown = tab.page.get_by_text("Restorable from").locator("time").inner_text()
    tab.page.get_by_label("Restore point").fill(shown)
    tab.click("Preview restore", "button")
    expect(tab.page.get_by_text("/absent did not exist at")).to_be_visible()
    tab.problems.clear()  # The browser logs the status of that answer.
