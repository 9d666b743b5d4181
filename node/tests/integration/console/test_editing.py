"""Tests in a real browser that editing changes only what the user saw and typed, and loses no text."""

import gzip
import json
from collections.abc import Iterator

import pytest
from kazoo.client import KazooClient
from kazoo.security import make_acl, make_digest_acl, make_digest_acl_credential
from playwright.sync_api import Browser, Locator, Page, expect
from tests.integration.console.browser import DESKTOP, launch_chromium, sign_in

from harness.cluster import Node
from harness.console import run_console
from harness.kazoo_client import kazoo_client

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def node() -> Iterator[Node]:
    with Node(admin=True) as started:
        yield started


@pytest.fixture(scope="module")
def client(node: Node) -> Iterator[KazooClient]:
    with kazoo_client(node.address) as connected:
        yield connected


@pytest.fixture(scope="module")
def browser() -> Iterator[Browser]:
    with launch_chromium() as launched:
        yield launched


@pytest.fixture(scope="module")
def page(browser: Browser, node: Node) -> Iterator[Page]:
    with run_console(node) as next_link:
        yield sign_in(browser, next_link())


def open_dialog(page: Page, path: str, button: str) -> Locator:
    page.goto(f"{page.url.partition('?')[0].rpartition('/')[0]}/tree?path={path}")
    page.get_by_role("button", name=button).click()
    expect(page.get_by_role("dialog")).to_be_visible()
    return page.get_by_role("dialog")


def save(page: Page) -> None:
    page.get_by_role("button", name="Save", exact=True).click()
    expect(page.get_by_text("Saved the value.")).to_be_visible()


VALUES = {
    "null": None,
    "empty": b"",
    "crlf": b"\r\na\r\n\r\nb",
    "mixed": b"a\r\nb\nc\r",
    "binary": bytes(range(256)),
    "gzip": gzip.compress(b"a\r\nb", 1, mtime=7),
    "marked": "\ufeff\n\u202e&amp;</textarea>".encode(),
}


@pytest.mark.parametrize("name", VALUES)
def test_opening_and_saving_changes_no_byte(page: Page, client: KazooClient, name: str) -> None:
    client.create(f"/{name}", VALUES[name])
    dialog = open_dialog(page, f"/{name}", "Edit value")
    if name in {"crlf", "mixed"}:
        dialog.get_by_label("Encoding").select_option("text")
    save(page)
    data, stat = client.get(f"/{name}")
    assert (data, stat.version) == (VALUES[name], 1)


def test_null_is_shown_chosen_and_left(page: Page, client: KazooClient) -> None:
    client.create("/nullable", b"old")
    open_dialog(page, "/nullable", "Edit value").get_by_label("Encoding").select_option("null")
    save(page)
    assert client.get("/nullable")[0] is None
    expect(page.get_by_text("Null", exact=True)).to_be_visible()
    dialog = open_dialog(page, "/nullable", "Edit value")
    dialog.get_by_role("textbox", name="Value").fill("a\nb")
    dialog.get_by_label("Line endings").select_option("crlf")
    save(page)
    assert client.get("/nullable")[0] == b"a\r\nb"


def test_recreated_znode_is_a_conflict_for_its_value_and_its_acl(
    page: Page, client: KazooClient
) -> None:
    def recreate() -> None:
        client.delete("/recreated")
        client.create("/recreated", b"theirs")

    client.create("/recreated", b"first")
    dialog = open_dialog(page, "/recreated", "Edit value")
    dialog.get_by_role("textbox", name="Value").fill("mine")
    recreate()
    dialog.get_by_role("button", name="Save").click()
    expect(dialog).to_contain_text("created it again")
    expect(dialog.get_by_role("textbox", name="Value")).to_have_value("mine")

    dialog = open_dialog(page, "/recreated", "Edit ACL")
    dialog.get_by_role("textbox").fill("world:anyone:r")
    dialog.get_by_role("button", name="Review change").click()
    expect(dialog.get_by_role("button", name="Save ACL")).to_be_visible()
    recreate()
    dialog.get_by_role("button", name="Save ACL").click()
    expect(dialog).to_contain_text("created it again")
    data, stat = client.get("/recreated")
    assert (data, stat.version, stat.aversion) == (b"theirs", 0, 0)


LONG_VALUES = {
    "json": json.dumps({f"key{number}": "old" for number in range(220)}),
    "lines": "\n".join(f'"key{number}": "old"' for number in range(900)),
}


@pytest.mark.parametrize(("name", "key"), [("json", "key110"), ("lines", "key800")])
def test_conflict_in_a_long_value_shows_the_clients_change(
    page: Page, client: KazooClient, name: str, key: str
) -> None:
    value, theirs = LONG_VALUES[name], f'"{key}": "theirs"'
    client.create(f"/{name}", value.encode())
    page.set_viewport_size({"width": 1280, "height": 600})
    dialog = open_dialog(page, f"/{name}", "Edit value")
    dialog.get_by_role("textbox", name="Value").press("Control+Home")
    page.keyboard.insert_text("mine ")
    client.set(f"/{name}", value.replace(f'"{key}": "old"', theirs).encode())
    dialog.get_by_role("button", name="Save").click()
    expect(dialog.locator(".diff .danger").last).to_contain_text(theirs)
    assert len(dialog.locator(".diff").inner_text()) < 500
    expect(dialog.get_by_role("button", name="Overwrite")).to_be_in_viewport(ratio=1)
    page.set_viewport_size(DESKTOP)


def test_double_click_on_save_does_not_overwrite_a_conflict(
    page: Page, client: KazooClient
) -> None:
    client.create("/twice", b"old")
    dialog = open_dialog(page, "/twice", "Edit value")
    dialog.get_by_role("textbox", name="Value").fill("mine")
    client.set("/twice", b"theirs")
    # The page makes the second click, so that it is just as prompt on a busy machine.
    page.evaluate("""document.addEventListener("htmx:afterSettle", () => {
        const button = document.querySelector("#dialog footer .solid");
        button.form.addEventListener("submit", () => (window.wasSubmitted = true));
        button.click();
    }, {once: true})""")
    dialog.get_by_role("button", name="Save").click()
    overwrite = dialog.get_by_role("button", name="Overwrite version 1")
    expect(overwrite).to_be_enabled()
    assert not page.evaluate("window.wasSubmitted")
    assert client.get("/twice")[0] == b"theirs"
    asked = []
    page.once("dialog", lambda question: (asked.append(question), question.accept()))
    overwrite.click()
    expect(page.get_by_text("Saved the value.")).to_be_visible()
    assert (client.get("/twice")[0], asked) == (b"mine", [])


def test_auth_entry_is_reviewed_as_the_identities_that_it_grants(
    page: Page, client: KazooClient
) -> None:
    def review() -> Locator:
        dialog = open_dialog(page, "/mine", "Edit ACL")
        dialog.get_by_role("textbox").fill("auth::cdrwa\nworld:anyone:ra")
        dialog.get_by_role("button", name="Review change").click()
        return dialog

    client.create("/mine")
    expect(review()).to_contain_text("Add an identity")
    for password, notice in (
        ("mistyped", "Added the identity"),
        ("sécret", "Replaced the password"),
    ):
        dialog = open_dialog(page, "/mine", "Identities")
        dialog.get_by_label("Digest user").fill("ann")
        dialog.get_by_label("Password").fill(password)
        dialog.get_by_role("button", name="Add identity").click()
        expect(page.get_by_text(notice)).to_be_visible()
    ann = make_digest_acl_credential("ann", "sécret")
    expect(review().locator(".diff .good")).to_have_text(
        [f"+digest:{ann}:cdrwa", "+world:anyone:ra"]
    )
    page.get_by_role("button", name="Save ACL").click()
    expect(page.get_by_text("Saved the ACL.")).to_be_visible()
    assert [entry.id.id for entry in client.get_acls("/mine")[0]] == [ann, "anyone"]


def test_typed_text_survives_escape_a_lost_permission_and_a_restart(
    browser: Browser, node: Node, client: KazooClient
) -> None:
    client.create("/typed", b"old")
    with run_console(node) as next_link:
        page = sign_in(browser, next_link())
        dialog = open_dialog(page, "/typed", "Edit value")
        editor = dialog.get_by_role("textbox", name="Value")
        editor.fill("precious")
        for _ in range(3):
            page.keyboard.press("Escape")
        with page.expect_event("dialog") as asked:
            page.evaluate("setTimeout(() => location.reload())")
        assert asked.value.type == "beforeunload"
        asked.value.dismiss()
        expect(editor).to_be_visible()
        client.set_acls("/typed", [make_digest_acl("other", "one", all=True)])
        dialog.get_by_role("button", name="Save").click()
        expect(dialog).to_contain_text("ermission denied")
    with run_console(node, f"--port={page.url.split(':')[2].partition('/')[0]}") as next_link:
        next_link()
        dialog.get_by_role("button", name="Save").click()
        expect(dialog).to_contain_text("You are signed out")
        expect(editor).to_have_value("precious")


def test_acl_can_be_edited_without_the_read_permission(page: Page, client: KazooClient) -> None:
    client.create("/unreadable", b"v", [make_acl("world", "anyone", admin=True)])
    dialog = open_dialog(page, "/unreadable", "Edit ACL")
    dialog.get_by_role("textbox").fill("digest:bob:hunter2:cdrwa")
    dialog.get_by_role("button", name="Review change").click()
    expect(dialog).to_contain_text("would match nobody")
    dialog.get_by_role("textbox").fill(f"digest:bob:{'A' * 43}=:cdrwa")
    dialog.get_by_role("button", name="Review change").click()
    expect(dialog).to_contain_text("has 32 bytes, but the server uses SHA1")
    dialog.get_by_role("textbox").fill("world:anyone:ra")
    for button in ("Review change", "Save ACL"):
        dialog.get_by_role("button", name=button).click()
    expect(page.get_by_text("Saved the ACL.")).to_be_visible()
    assert client.get("/unreadable")[0] == b"v"


def test_large_delete_names_its_lock_and_its_transactions_first(
    page: Page, client: KazooClient
) -> None:
    transaction = client.transaction()
    for path in ("/large", *(f"/large/{number}" for number in range(4_998))):
        transaction.create(path)
    transaction.commit()
    lock = client.create("/large/999/lock-", ephemeral=True, sequence=True)
    dialog = open_dialog(page, "/large", "Delete…")
    expect(dialog).to_contain_text(lock)
    expect(dialog).to_contain_text("transactions")
    dialog.get_by_role("textbox").fill("5,000")
    dialog.get_by_role("button", name="Delete 5,000 znodes").click()
    expect(page.get_by_text("Deleted /large and 4,999 descendants.")).to_be_visible()
    assert not client.exists("/large")


def test_untouched_base64_is_neither_compressed_nor_stored_as_text(
    page: Page, client: KazooClient
) -> None:
    client.create("/blob", b"\0\xff")
    dialog = open_dialog(page, "/blob", "Edit value")
    dialog.get_by_label("Encoding").select_option("gzip")
    dialog.get_by_role("button", name="Save", exact=True).click()
    expect(dialog).to_contain_text("only text can be compressed")
    client.set("/blob", b"theirs")
    dialog.get_by_label("Encoding").select_option("base64")
    dialog.get_by_role("button", name="Save", exact=True).click()
    expect(dialog).to_contain_text("Another client saved version 1")
    dialog.get_by_label("Encoding").select_option("text")
    dialog.get_by_role("button", name="Overwrite version 1").click()
    expect(page.get_by_text("Saved the value.")).to_be_visible()
    assert client.get("/blob")[0] == b"\0\xff"


@pytest.fixture
def low_page(page: Page) -> Iterator[Page]:
    page.set_viewport_size({"width": 1366, "height": 640})
    yield page
    page.set_viewport_size(DESKTOP)


def test_refused_deletion_is_in_view_in_a_low_window(low_page: Page, client: KazooClient) -> None:
    for number in range(20):
        client.create(f"/low/{number}", makepath=True)
    dialog = open_dialog(low_page, "/low", "Delete…")
    client.create("/low/late")
    dialog.get_by_label("Type the number").fill("21")
    dialog.get_by_role("button", name="Delete 21 znodes").click()
    expect(dialog.get_by_role("button", name="Delete 22 znodes")).to_be_enabled()
    expect(dialog.get_by_text("Nothing was deleted")).to_be_in_viewport(ratio=1)

    # An error keeps the form, and replaces only the refusal.
    client.delete("/low", recursive=True)
    dialog.get_by_label("Type the number").fill("22")
    dialog.get_by_role("button", name="Delete 22 znodes").click()
    expect(dialog.get_by_text("The znode does not exist")).to_be_in_viewport(ratio=1)


def test_conflict_is_in_view_in_a_low_window(low_page: Page, client: KazooClient) -> None:
    client.create("/low-value", b"first")
    dialog = open_dialog(low_page, "/low-value", "Edit value")
    client.set("/low-value", b"theirs\n" * 30)
    dialog.get_by_label("Line endings").select_option("crlf")
    dialog.get_by_role("button", name="Save", exact=True).click()
    expect(dialog.get_by_role("button", name="Overwrite version 1")).to_be_enabled()
    expect(dialog.get_by_text("Another client saved")).to_be_in_viewport(ratio=1)
