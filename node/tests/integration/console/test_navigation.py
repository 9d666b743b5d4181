"""Tests in a real browser of signing in and out, of shared URLs, and of input as users type it."""

import re
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from playwright.sync_api import Browser, Page, expect
from tests.integration.console.browser import launch_chromium, sign_in

from harness.cluster import Node
from harness.console import run_console
from harness.kazoo_client import kazoo_client
from harness.polling import wait_until

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def node() -> Iterator[Node]:
    with Node(admin=True) as started:
        yield started


@pytest.fixture(scope="module")
def browser() -> Iterator[Browser]:
    with launch_chromium() as launched:
        yield launched


@pytest.fixture(scope="module")
def next_link(node: Node) -> Iterator[Callable[[], str]]:
    with run_console(node) as links:
        yield links


@pytest.fixture
def page(browser: Browser, next_link: Callable[[], str]) -> Iterator[Page]:
    with sign_in(browser, next_link()) as signed_in:
        yield signed_in


def expect_heading(page: Page, name: str) -> None:
    expect(page.get_by_role("heading", name=name, exact=True).first).to_be_visible()


def test_signing_out_ends_every_sign_in_of_the_browser(
    page: Page, next_link: Callable[[], str]
) -> None:
    first = page.url
    page.goto(next_link())
    expect_heading(page, "Overview")
    assert page.url != first
    page.get_by_role("button", name="Sign out").click()
    expect_heading(page, "Sign in")
    page.goto(first)
    expect_heading(page, "Sign in")


def test_section_of_a_shared_address_is_kept_and_is_no_sign_in_link(
    page: Page, browser: Browser, next_link: Callable[[], str]
) -> None:
    home, shared = page.url, "runbook?page=not-checked#resolution"
    page.goto(f"{home}../{shared}")
    expect(page).to_have_url(home + shared)
    with browser.new_page() as colleague:
        colleague.goto(home + shared, wait_until="networkidle")
        expect_heading(colleague, "Sign in")
        expect(colleague.get_by_text("This link is invalid")).to_have_count(0)
        colleague.get_by_label("Sign-in link").fill(next_link())
        colleague.get_by_role("button", name="Sign in").click()
        expect(colleague).to_have_url(re.compile(re.escape(shared) + "$"))


def test_shared_used_and_unknown_urls_lead_to_the_sign_in(
    page: Page, browser: Browser, next_link: Callable[[], str]
) -> None:
    home = page.url
    for shared in ("../", f"../{'0' * 24}/"):
        page.goto(f"{home}{shared}tree?path=/zookeeper/quota")
        expect(page).to_have_url(f"{home}tree?path=/zookeeper/quota")
    page.goto(f"{home}../login#used")
    expect(page).to_have_url(home)
    assert page.goto(f"{home}no/such/page").status == 404
    page.get_by_role("link", name="Open the console").click()
    expect(page).to_have_url(home)
    with browser.new_page() as colleague:
        colleague.goto(f"{home}tree?path=/zookeeper/quota")
        colleague.get_by_label("Sign-in link").fill(next_link())
        colleague.get_by_role("button", name="Sign in").click()
        expect_heading(colleague, "quota")


def test_wrong_token_is_not_shown_as_an_outage(
    browser: Browser, node: Node, tmp_path: Path
) -> None:
    (tmp_path / "token").write_text("a token that no member accepts")
    with (
        run_console(node, f"--token-file={tmp_path / 'token'}") as links,
        sign_in(browser, links()) as page,
    ):
        expect(page.locator("#live .banner")).to_contain_text("token or certificate was rejected")
        assert "quorum-lost" not in page.content()
        assert "navailable" not in page.locator("main").inner_text()


def test_input_is_accepted_as_users_type_it(page: Page, node: Node) -> None:
    with kazoo_client(node.address) as client:
        session = client.client_id[0]
        for text, url in {
            str(session): f"session?id={session:#x}",
            f" 0X{session:016X} ": f"session?id={session:#x}",
            "db:1": "search?text=db%3A1",
            "0000000012": "search?text=0000000012",
            "127.0.0.1:41234": "sessions?address=127.0.0.1",
        }.items():
            page.get_by_label("Go to a path").fill(text)
            page.keyboard.press("Enter")
            expect(page).to_have_url(re.compile(re.escape(url) + "$"))
        other_reading = page.get_by_role("link", name="Search for 127.0.0.1:41234")
        expect(other_reading).to_have_attribute("href", "search?text=127.0.0.1%3A41234")
        for text in ("127.0.", "no address"):
            page.get_by_label("Filter by IP address").fill(text)
            with page.expect_navigation():
                page.keyboard.press("Enter")
            expect(page.get_by_role("link", name=hex(session))).to_be_visible()
        expect(page.get_by_text("The filter is ignored.")).to_be_visible()


def test_address_can_be_throttled_without_a_session_in_view(page: Page, node: Node) -> None:
    home = page.url
    page.set_viewport_size({"width": 1280, "height": 900})
    with kazoo_client(node.address, auth_data=[("digest", f"{'W' * 100}:password")]) as client:
        for read in [client.exists_async("/") for _ in range(200)]:
            read.get()
        page.goto(f"{home}activity")
        button = page.get_by_role("table", name="Busiest clients").get_by_role("button").first
        box = button.bounding_box()
        assert box["x"] + box["width"] < 1280
        addresses = page.get_by_role("group", name="Busiest addresses")
        assert addresses.evaluate("table => table.scrollWidth <= table.clientWidth")
    page.get_by_role("button", name="Throttle 127.0.0.1").click()
    page.get_by_label("Session ID or IP address").fill("127.0.0.1:41234")
    page.get_by_role("button", name="Throttle", exact=True).click()
    expect(page.get_by_role("dialog")).to_contain_text("cannot be limited to port 41234")
    assert "Throttles" not in page.request.get(f"{home}activity").text()
    page.get_by_label("Session ID or IP address").fill("127.0.0.1")
    page.get_by_role("button", name="Throttle", exact=True).click()
    expect(page.locator(".banner.good")).to_contain_text("Limited all clients of 127.0.0.1 to")
    page.get_by_role("button", name="Pause updates").click()
    expect(page.locator("#live.htmx-request")).to_have_count(0)
    csrf = page.locator("input[name=csrf]").first.input_value()
    page.request.post(
        f"{home}unthrottle?target=127.0.0.1",
        form={"csrf": csrf},
        headers={"Origin": home.rsplit("/", 2)[0]},
    )
    page.get_by_role("button", name="Remove").click()
    expect(page.get_by_text("127.0.0.1 was not throttled.")).to_be_visible()
    page.goto(f"{home}sessions?address=127.0.0.1")
    page.get_by_role("button", name="Throttle…").click()
    expect(page.get_by_label("Session ID or IP address")).to_have_value("127.0.0.1")


def test_clients_that_wait_are_not_shown_as_holders(page: Page, node: Node) -> None:
    home = page.url

    def expect_queue(target: str, *positions: str) -> None:
        page.goto(home + target)
        rows = page.get_by_role("table", name="Lock queue").locator("tbody tr")
        expect(rows.locator(".badge")).to_have_text(positions)

    with (
        ThreadPoolExecutor() as pool,
        kazoo_client(node.address) as first,
        kazoo_client(node.address) as second,
    ):
        lease, barrier = first.Semaphore("/pool"), second.DoubleBarrier("/start", 2)
        lease.acquire()
        waits = [pool.submit(second.Semaphore("/pool").acquire), pool.submit(barrier.enter)]
        try:
            wait_until(lambda: first.get_children("/pool-__lock__"), "a client awaits a lease")
            wait_until(lambda: first.exists(barrier.create_path), "a client is at the barrier")
            for view in ("tree", "lock"):
                expect_queue(f"{view}?path=/pool-__lock__", "Holder", "Waiter 1")
                holder = page.get_by_role("row").filter(has_text="Holder")
                expect(holder).to_contain_text(hex(first.client_id[0]))
            for path in ("/start", barrier.create_path):
                expect_queue(f"lock?path={path}", "Client 1")
        finally:
            lease.release()
            first.DoubleBarrier("/start", 2).enter()
            for wait in waits:
                wait.result()


def test_runbook_link_opens_its_section(page: Page) -> None:
    page.get_by_role("navigation", name="Sections").get_by_role("link", name="Runbook").click()
    page.locator("a[href='runbook?page=member-down-on-hosts']").first.click()
    expect(page).to_have_title("Member down, on hosts · RaftKeeper")
    page.locator("a[href='#replace-the-member']").first.click()
    expect(page.get_by_role("heading", name="Replace the member")).to_be_in_viewport()


def test_page_of_an_outage_returns_with_the_member(page: Page, node: Node) -> None:
    node.kill()
    try:
        page.goto(f"{page.url}events")
        expect(page.get_by_text("No member responds")).to_be_visible()
    finally:
        node.start()
    expect_heading(page, "Events")
    outage = page.get_by_text("The ensemble is unavailable.")
    node.kill()
    try:
        expect(outage).to_be_visible()
        expect(page.get_by_text("No response from member 1.")).to_be_visible()
    finally:
        node.start()
    expect(outage).to_be_hidden()
    expect(page.locator(".timeline")).to_be_visible()
