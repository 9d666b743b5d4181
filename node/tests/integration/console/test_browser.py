"""Browser tests of the console's troubleshooting pages and interactive features, against a three-member ensemble."""

import re
from collections.abc import Iterator
from urllib.parse import urljoin

import pytest
from kazoo.security import CREATOR_ALL_ACL, OPEN_ACL_UNSAFE
from playwright.sync_api import Route, expect

from harness.console import run_console
from harness.deleted_subtree import (
    owner_client,
    read_subtree,
    stage_deleted_subtree,
    without_pzxids,
)
from harness.incidents import Incidents
from harness.polling import wait_until
from raftkeeper.storage.layout import EVENTS

from .browser import DESKTOP, Tab, launch_chromium

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def staged(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Incidents]:
    with Incidents(tmp_path_factory.mktemp("console")) as staged:
        yield staged


@pytest.fixture(scope="module")
def signed_in(staged: Incidents) -> Iterator[Tab]:
    with launch_chromium() as browser, run_console(staged.ensemble.nodes[1]) as next_link:
        page = browser.new_page(viewport=DESKTOP)  # type: ignore[arg-type]
        page.goto(next_link())
        expect(page.get_by_role("heading", name="Overview")).to_be_visible()
        yield Tab(page, page.url)


@pytest.fixture
def tab(signed_in: Tab) -> Iterator[Tab]:
    signed_in.open()
    yield signed_in
    problems, signed_in.problems[:] = list(signed_in.problems), []
    assert problems == []


def test_lock_page_shows_the_holder_and_waiters(tab: Tab, staged: Incidents) -> None:
    with staged.contended_lock() as lock:
        for name in ("Tree", *lock.path.split("/")[1:]):
            tab.click(name)
        rows = tab.rows("Lock queue")
        expect(rows).to_contain_text([lock.holder, *lock.waiters])
        for text in ("Holder", "billing-7d9f6c5b8-x2k4q", "127.0.0.1", f"digest:{lock.user}"):
            expect(rows.first).to_contain_text(text)
        tab.review("lock")

        tab.open(f"session?id={lock.holder}")
        tab.click("Close session…", "button")
        expect(tab.rows("Znodes to delete")).to_contain_text([lock.waiters[0]])
        tab.review("close-session")
        tab.click("Close session", "button")
        expect(tab.page.get_by_text("Closed the session and deleted 1")).to_be_visible()
        assert staged.diagnostics.lock(lock.path).holders[0].session_id == lock.waiters[0]


def test_expired_session_timeline_shows_election_and_disk_events(
    tab: Tab, staged: Incidents
) -> None:
    with staged.expired_session() as expired:
        for name in ("Sessions", "Expired or terminated", expired.session_id):
            tab.click(name)
        expect(tab.page.locator("#live .banner")).to_contain_text("expired")
        for kind in ("election", "disk", "session"):
            expect(tab.page.get_by_role("img", name=kind).first).to_be_visible()
        tab.review("session")
        tab.open("events")
        expect(tab.page.get_by_role("link", name=expired.session_id).first).to_be_visible()
        tab.review("events")


def test_activity_page_identifies_the_noisy_client_and_can_throttle_it(
    tab: Tab, staged: Incidents
) -> None:
    with staged.noisy_client() as noisy:
        tab.click("Activity")
        expect(tab.rows("Busiest clients").first).to_contain_text(noisy.session_id)
        expect(tab.rows("Busiest identities").first).to_contain_text(noisy.user)
        expect(tab.rows("Hottest paths").first).to_contain_text(noisy.path)
        expect(tab.rows("Hottest paths").first).to_contain_text(noisy.session_id)
        expect(tab.rows("Slow requests").filter(has_text=noisy.slow_path).first).to_be_visible()
        tab.click("Throttle…", "button", within=tab.rows("Busiest clients"))
        tab.click("Throttle", "button")
        expect(tab.rows("Throttles")).to_contain_text([noisy.session_id])
        tab.review("activity")
        tab.open("sessions")
        expect(tab.rows("Live sessions").first).to_contain_text("Throttled")
        tab.review("sessions")
        tab.open("activity")
        tab.click("Remove", "button")
        expect(tab.rows("Throttles")).to_have_count(0)


def test_usage_page_shows_large_subtrees_and_long_child_lists(tab: Tab, staged: Incidents) -> None:
    with staged.full_tree() as tree:
        tab.click("Usage")
        expect(tab.rows("Largest subtrees").first).to_contain_text(tree.large_subtree)
        expect(tab.rows("Longest child lists").first).to_contain_text(tree.long_child_list)
        expect(tab.page.get_by_text("1 child list is near or above")).to_be_visible()
        tab.review("usage")
        tab.open("runbook?page=child-list-near-limit")
        expect(tab.page.get_by_role("heading", name="Child list near its limit")).to_be_visible()
        tab.review("runbook")


def test_restore_under_a_parent_that_has_become_open_closes_only_that_parent(
    tab: Tab, staged: Incidents
) -> None:
    with owner_client(staged.ensemble.address) as client:
        client.create("/tokens", acl=CREATOR_ALL_ACL)
        client.create("/tokens/alice")
        former_acl = client.get_acls("/tokens")[0]
        client.delete("/tokens", recursive=True)
        client.create("/tokens", b"current", acl=OPEN_ACL_UNSAFE)
        tab.open("history?path=/tokens")
        tab.click("Restore…", "button", within=tab.rows("Deletions").first)
        expect(tab.page.get_by_text("The ACL of /tokens now lets")).to_be_visible()
        assert client.get_children("/tokens") == []
        tab.page.get_by_role("button", name="Restore", exact=True).click()
        expect(tab.page.get_by_role("heading", name="Partly restored /tokens")).to_be_visible()
        assert client.get_acls("/tokens")[0] == former_acl
        assert (client.get("/tokens")[0], client.get_children("/tokens")) == (b"current", ["alice"])


def test_delete_dialog_and_restore_of_a_recreated_znode(tab: Tab, staged: Incidents) -> None:
    with owner_client(staged.ensemble.address) as client:
        for _ in range(4):
            client.create("/tenants/acme/jobs/job-", b"job", sequence=True, makepath=True)
        client.set("/tenants/acme", b"plan=gold")
        with owner_client(staged.ensemble.address) as consumer:
            consumer.delete("/tenants/acme/jobs/job-0000000000")
            consumer.delete("/tenants/acme/jobs/job-0000000001")
            consumer.create("/tenants/acme/jobs/job-", sequence=True)
        tab.open("tree?path=/tenants/acme")
        tab.click("Delete…", "button")
        expect(tab.rows("Znodes to delete")).to_have_count(5)
        tab.review("delete")
        tab.page.get_by_label("Type the number").fill("5")
        tab.click("Delete 5 znodes", "button")
        expect(tab.page.get_by_text("and 4 descendants")).to_be_visible()
        client.create("/tenants/acme")

        tab.open("history?path=/tenants")
        expect(tab.rows("Deletions").first).to_contain_text("excludes 2 znodes")
        tab.review("history-guess")
        tab.click("Restore…", "button", within=tab.rows("Deletions").first)
        expect(tab.page.get_by_text("former data and ACL are not restored")).to_be_visible()
        tab.review("restore-recreated")
        tab.click("Restore", "button")
        expect(tab.page.get_by_role("heading", name="Partly restored")).to_be_visible()
        tab.review("restore-partial")
        tab.click("Also overwrite", "button")
        expect(tab.rows("Affected znodes")).to_have_count(1)
        tab.page.get_by_role("button", name="Restore", exact=True).click()
        expect(tab.page.get_by_text("Restored 1 znode under")).to_be_visible()
        assert read_subtree(client, "/tenants")["/tenants/acme"][0] == b"plan=gold"


def test_deleted_subtree_is_restored_with_versions_and_acls(tab: Tab, staged: Incidents) -> None:
    deleted = stage_deleted_subtree(staged.ensemble)
    tab.click("History")
    deletion = tab.rows("Deletions").filter(has_text=deleted.session_id)
    for text in (deleted.path, f"digest:{deleted.user}"):
        expect(deletion).to_contain_text(text)
    tab.review("history")
    tab.click("Restore…", "button", within=deletion)
    expect(tab.rows("Affected znodes")).to_have_count(len(deleted.contents))
    tab.review("restore")
    with owner_client(staged.ensemble.address) as client:
        client.sync("/")
        assert client.exists(deleted.path) is None
        tab.click("Restore", "button")
        expect(tab.page.get_by_text(f"Restored {len(deleted.contents)} znodes")).to_be_visible()
        assert without_pzxids(read_subtree(client, deleted.path)) == without_pzxids(
            deleted.contents
        )

    tab.open(f"history?path={deleted.path}")
    tab.page.get_by_label("Restore point").fill("1999-01-01T00:00:00Z")
    tab.click("Preview restore", "button")
    expect(tab.page.get_by_role("dialog")).to_contain_text("1999")


def test_znode_can_be_edited_by_keyboard_and_saved_after_a_version_conflict(
    tab: Tab, staged: Incidents
) -> None:
    keyboard = tab.page.keyboard
    with staged.client(staged.ensemble.leader()) as client:
        for name in ("brokers", "consumers", "topics"):
            client.ensure_path(f"/apps/payments/{name}")
        client.set("/apps/payments", b'{"replicas": 3, "region": "eu-west", "tls": true}')
        keyboard.press("/")
        keyboard.type("/apps/payments\n")
        expect(tab.page.get_by_label("Value")).to_contain_text('"replicas": 3')
        tab.review("tree")
        tab.page.get_by_role("button", name="Edit value").press("Enter")
        editor = tab.page.get_by_role("textbox", name="Value")
        expect(editor).to_be_focused()
        editor.fill("\nmine\n")
        client.set("/apps/payments", b"theirs")
        tab.click("Save", "button")
        expect(tab.page.locator(".diff")).to_contain_text("-theirs")
        tab.review("conflict")
        tab.click("Overwrite version 2", "button")
        expect(tab.page.get_by_text("Saved the value.")).to_be_visible()
        client.sync("/")
        assert client.get("/apps/payments")[0] == b"\nmine\n"


def test_markup_in_znode_names_is_rendered_as_plain_text(tab: Tab, staged: Incidents) -> None:
    with staged.hostile_names() as hostile:
        tab.open(f"tree?path={hostile.parent}")
        tab.rows("Children").get_by_role("link").click()
        expect(tab.page.locator("h1")).to_contain_text(r"<img src=x onerror=alert(1)>\u202e")
        pages = [tab.page.url.removeprefix(tab.url), f"session?id={hostile.session_id}"]
        for target in (*pages, "search?text=onerror", f"history?path={hostile.parent}"):
            tab.open(target)
            expect(tab.page.locator("main")).to_contain_text("<img src=x")
            expect(tab.page.locator("main :is(img, script)")).to_have_count(0)
            assert not {"\x1b", "\u202e"} & set(tab.page.locator("main").inner_text())


def test_overview_tracks_which_members_can_be_stopped(tab: Tab, staged: Incidents) -> None:
    page = tab.page
    expect(page.get_by_text("Safe to stop.")).to_have_count(3)
    expect(page.locator(".chart canvas")).to_have_count(4)
    expect(page.locator(".u-legend").nth(1)).to_contain_text("MiB")
    expect(page.locator(".zone h2")).to_have_text(["zone-a", "zone-b", "zone-c"])
    tab.review("overview")
    with staged.member_down() as member_id:
        expect(page.get_by_role("article", name=f"Member {member_id}")).to_contain_text(
            "Unreachable"
        )
        expect(page.get_by_text("Do not stop.")).to_have_count(2)
        tab.review("degraded")

        leader = staged.ensemble.nodes[staged.ensemble.leader()]
        leader.kill()
        try:
            expect(page.locator("#live .banner")).to_contain_text("1 of 3 voters, 2 needed")
            expect(page.get_by_role("list", name="Other problems")).to_contain_text(
                "Connection refused"
            )
            expect(page.locator(".u-legend").first).to_contain_text(f"Member {member_id}")
            tab.review("overview-no-quorum")
            tab.click("Tree")
            expect(tab.rows("Children").filter(has_text="zookeeper")).to_be_visible()
            expect(page.get_by_text("This page is incomplete.")).to_be_visible()
            tab.review("no-quorum")
        finally:
            leader.start()


def test_overview_is_never_green_beside_two_silent_members(tab: Tab, staged: Incidents) -> None:
    expect(tab.page.get_by_text("Safe to stop.")).to_have_count(3)
    ensemble = staged.ensemble
    leader = ensemble.leader()
    followers = [node for number, node in ensemble.nodes.items() if number != leader]
    for node in followers:
        node.kill()
    try:

        def shows_outage() -> bool:
            tab.open("")
            text = tab.page.locator("main").inner_text()
            if text.count("Unreachable") >= len(followers):
                assert "Healthy" not in text
                assert "Safe to stop." not in text
            return "Unavailable" in text

        wait_until(shows_outage, "the overview shows the outage")
    finally:
        for node in followers:
            node.launch()
        for node in followers:
            node.wait_until_ready()


def test_action_that_a_member_missed_is_a_warning_and_its_restart_no_election(
    tab: Tab, staged: Incidents
) -> None:
    def elections() -> list[str]:
        entries = staged.diagnostics.events(kind="election", limit=500).entries
        return [entry.message for entry in entries if entry.name == "ensemble.leader"]

    with staged.member_down() as member_id:
        tab.open("sessions?address=192.0.2.1")
        tab.click("Throttle…", "button")
        tab.click("Throttle", "button")
        warning = tab.page.locator("main > .banner.warning")
        expect(warning).to_contain_text(f"did not confirm the change: {member_id}.")
    staged.diagnostics.unthrottle("192.0.2.1")
    found = elections()
    assert 0 < len(found) == len(set(found))
    tab.open("events?kind=election")
    for message in found:
        expect(tab.page.get_by_text(re.compile(rf"{message}\b", re.IGNORECASE))).to_have_count(1)


def test_throttle_that_limits_nobody_is_refused_or_marked(tab: Tab, staged: Incidents) -> None:
    tab.open("sessions?address=0.0.0.0")
    tab.click("Throttle…", "button")
    tab.click("Throttle", "button")
    expect(
        tab.page.get_by_text(re.compile("No client has the address 0.0.0.0", re.IGNORECASE))
    ).to_be_visible()
    staged.diagnostics.throttle("::ffff:192.0.2.1", 5)
    try:
        with staged.member_down() as member_id:
            pass
        tab.open("activity")
        expect(tab.rows("Throttles")).to_contain_text([f"Not enforced on member {member_id}"])
        expect(tab.rows("Throttles").get_by_role("link")).to_have_text("192.0.2.1")
    finally:
        staged.diagnostics.unthrottle("192.0.2.1")


def test_election_is_shown_by_those_who_saw_it_and_never_by_a_restart(
    tab: Tab, staged: Incidents
) -> None:
    ensemble = staged.ensemble
    former = ensemble.nodes[ensemble.leader()]
    others = [node for node in ensemble.nodes.values() if node is not former]
    former.kill()
    winner = ensemble.leader()
    term = ensemble.status(winner)["term"]
    former.start()
    election = tab.page.get_by_text(f"Member {winner} is the leader of term {term}.")
    for node in others:
        (file,) = node.directory.rglob(EVENTS)
        wait_until(lambda file=file: f'"term": {term},' in file.read_text(), "the event is saved")
    for node in others:
        node.kill()
    try:
        tab.open("events")
        expect(tab.page.get_by_text(f"leader, member {winner} of term {term}.")).to_be_visible()
        expect(election).to_have_count(0)
        # A crash loses the latest events.
        next(ensemble.nodes[winner].directory.rglob(EVENTS)).unlink()
    finally:
        for node in others:
            node.launch()
        for node in others:
            node.wait_until_ready()
        staged.wait_until_healthy()
    tab.open("events?kind=election")
    expect(tab.page.get_by_text("This page is incomplete.")).to_have_count(0)
    expect(election).to_have_count(1)


def test_page_keeps_its_data_and_warns_while_the_console_is_unreachable(tab: Tab) -> None:
    def color_of(selector: str) -> str:
        return tab.page.locator(selector).first.evaluate("one => getComputedStyle(one).color")

    expect(tab.page.get_by_text("Safe to stop.")).to_have_count(3)
    warning = tab.page.get_by_text("A request to the console failed.")
    tab.page.route(tab.url, lambda route: route.abort())
    try:
        expect(warning).to_be_visible()
        expect(tab.page.get_by_role("article")).to_have_count(3)
        assert color_of("#live .verdict strong") == color_of("#live .verdict")
        expect(tab.page.locator("#freshness")).to_have_text(re.compile(r"[1-9]\d* s (ago|old)"))
    finally:
        tab.page.unroute(tab.url)
    expect(warning).to_be_hidden()
    tab.problems.clear()


def test_other_local_port_receives_no_cookie_and_the_root_leads_back_to_the_sign_in(
    tab: Tab, staged: Incidents
) -> None:
    home = tab.page.url
    with tab.page.expect_request("**/health/live") as other:
        tab.page.goto(f"http://127.0.0.1:{staged.ensemble.nodes[1].http_port}/health/live")
    assert "cookie" not in other.value.all_headers()
    tab.page.goto(f"{home}../")
    expect(tab.page).to_have_url(home)
    tab.problems.clear()  # the other port has no icon


def test_other_console_behind_the_same_proxy_does_not_open_this_ensemble(tab: Tab) -> None:
    other = urljoin(tab.page.url, "/other/")

    def forward(route: Route) -> None:
        route.fulfill(response=route.fetch(url=route.request.url.replace("/other/", "/", 1)))

    tab.page.route(f"{other}**", forward)
    try:
        tab.page.goto(other, wait_until="networkidle")
        expect(tab.page.locator("input[name=token]")).to_have_count(1)
        assert tab.page.url.startswith(other)
    finally:
        tab.page.unroute(f"{other}**")
    tab.problems.clear()  # every request outside this console is listed
