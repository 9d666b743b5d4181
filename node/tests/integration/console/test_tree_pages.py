"""Tests for the console's tree pages and edit forms, using HTTP requests to a console backed by a real node."""

import gzip
import html
import re
from collections.abc import Iterator
from pathlib import Path

import pytest
from kazoo.client import KazooClient
from kazoo.security import make_acl, make_digest_acl, make_digest_acl_credential

from harness.cluster.node import Node
from harness.console import run_console
from harness.console_client import Visitor, field, text_of
from harness.kazoo_client import kazoo_client
from harness.polling import wait_until
from harness.raw_client import RawClient
from raftkeeper.client.errors import ZnodeError
from raftkeeper.client.session import Server
from raftkeeper.console.pages.tree import PAGE_SIZE
from raftkeeper.console.search import MATCHES_MAX
from raftkeeper.console.znodes import SessionPool, Znodes
from raftkeeper.protocol import wire


def seen(page: str) -> dict[str, str]:
    """Return the fields by which a dialog names the znode that it shows."""
    return {name: field(page, name) for name in ("czxid", "version")}


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Node]:
    directory = tmp_path_factory.mktemp("console")
    reader_token_file = directory / "reader-token"
    reader_token_file.write_text("a token that may only read")
    with Node(
        directory,
        admin=True,
        admin_reader_token_file=reader_token_file,
        log_audit_file=directory / "audit.log",
    ) as node:
        yield node


@pytest.fixture(scope="module")
def client(node: Node) -> Iterator[KazooClient]:
    with kazoo_client(node.address) as client:
        yield client


@pytest.fixture(scope="module")
def visitor(node: Node) -> Iterator[Visitor]:
    with run_console(node) as next_link:
        yield Visitor(next_link())


def test_binary_znode_is_created_and_shown_in_hex(visitor: Visitor, client: KazooClient) -> None:
    page = visitor.post(
        "create", "/", name="bin", encoding="base64", value="AP8=", acl="world:anyone:r"
    )
    assert "00000000  00 ff" in page
    assert client.get("/bin")[0] == b"\x00\xff"
    assert client.get_acls("/bin")[0][0].acl_list == ["READ"]
    assert "already exists" in visitor.post("create", "/", name="bin", acl="world:anyone:r")


def test_conflicting_edit_shows_the_difference_and_changes_nothing(
    visitor: Visitor, client: KazooClient
) -> None:
    client.create("/edited", b"first")
    opened = seen(visitor.get("edit", path="/edited"))
    client.set("/edited", b"theirs")
    page = visitor.post("edit", "/edited", value="mine", **opened)
    assert "-theirs" in page
    assert "+mine" in page
    assert client.get("/edited")[0] == b"theirs"
    visitor.post("edit", "/edited", value="mine", **seen(page))
    assert client.get("/edited")[0] == b"mine"


def test_acl_change_is_saved_only_after_its_diff_is_confirmed(
    visitor: Visitor, client: KazooClient
) -> None:
    client.create("/reviewed")
    opened = seen(visitor.get("acl", path="/reviewed"))
    page = visitor.post("acl", "/reviewed", acl="world:anyone:ar", **opened)
    assert "-world:anyone:cdrwa" in page
    assert client.exists("/reviewed").aversion == 0
    reviewed = field(page, "reviewed")
    visitor.post("acl", "/reviewed", acl=reviewed, reviewed=reviewed, **opened)
    assert client.get_acls("/reviewed")[0][0].acl_list == ["READ", "ADMIN"]
    repeated = visitor.post("acl", "/reviewed", acl=reviewed, reviewed=reviewed, **opened)
    assert "already has this ACL" in repeated
    other = "world:anyone:rwa"
    assert "Another client changed" in visitor.post(
        "acl", "/reviewed", acl=other, reviewed=other, **opened
    )


def test_review_of_an_acl_names_an_unknown_scheme(visitor: Visitor, client: KazooClient) -> None:
    client.create("/typo")
    opened = seen(visitor.get("acl", path="/typo"))
    page = visitor.post("acl", "/typo", acl="world:anyone:a\nwrold:anyone:r", **opened)
    assert "wrold:anyone:r has an unknown scheme" in page


def test_repeated_save_blames_no_other_client(visitor: Visitor, client: KazooClient) -> None:
    client.create("/repeated")
    opened = seen(visitor.get("edit", path="/repeated"))
    visitor.post("edit", "/repeated", value="mine", **opened)
    page = visitor.post("edit", "/repeated", value="mine", **opened)
    assert "already has this value, as version 1" in page


def test_new_child_is_prefilled_with_an_acl_that_can_be_written(
    node: Node, client: KazooClient
) -> None:
    own = make_digest_acl("ann", "secret", read=True, create=True)
    client.create("/masked", acl=[own, make_digest_acl("bob", "hidden", all=True)])
    with run_console(node, "--auth=digest:ann:secret") as next_link:
        visitor = Visitor(next_link())
        page = text_of(visitor.get("create", path="/masked"))
        assert "omits those entries of the parent" in page
        (prefilled,) = re.findall(r"digest:\S+", page)
        assert prefilled == f"digest:{own.id.id}:cr"
        assert "Created /masked/child" in visitor.post(
            "create", "/masked", name="child", acl=prefilled
        )


def test_search_finds_a_path_but_not_its_descendants(visitor: Visitor, client: KazooClient) -> None:
    client.create("/sought/Path/below", makepath=True)
    page = text_of(visitor.get("search-content", path="/", text="/sought/path"))
    assert page.startswith("1 match ")
    assert "/sought/Path" in page


def test_search_does_not_count_confined_values_as_searched(tmp_path: Path) -> None:
    (tmp_path / "reader").write_text("a token that may only read")
    (tmp_path / "applications").write_text("/app ip:192.0.2.1\n")
    files = {
        "admin_reader_token_file": tmp_path / "reader",
        "auth_applications_file": tmp_path / "applications",
    }
    digest = make_digest_acl_credential("super", "secret")
    with Node(admin=True, auth_super_digest=digest, **files) as node:
        with kazoo_client(node.address, auth_data=[("digest", "super:secret")]) as client:
            client.create("/app/password", b"needle", makepath=True)
        with run_console(node, f"--token-file={tmp_path / 'reader'}") as next_link:
            visitor = Visitor(next_link())
            page = text_of(visitor.get("search-content", path="/app", text="needle", values="on"))
    assert "Searched the names of 1 znode, and the values of 0" in page
    assert "Skipped the values of 1 unreadable" in page


def test_semaphore_has_a_lock_card(visitor: Visitor, client: KazooClient) -> None:
    with client.Semaphore("/semaphore", max_leases=2):
        assert "1 holder, 0 waiters" in visitor.get("tree", path="/semaphore")


def test_registry_with_leases_has_no_holder(visitor: Visitor, client: KazooClient) -> None:
    client.create("/services/lease-api/instance-", ephemeral=True, sequence=True, makepath=True)
    assert "Holder" not in visitor.get("tree", path="/services/lease-api")


def test_closing_an_ended_session_names_the_page_with_its_cause(visitor: Visitor) -> None:
    page = visitor.get("close", id="0x1234567890abcdef")
    assert "the Ended tab" in page
    assert "/v1/" not in page


def test_value_that_the_member_would_not_accept_is_refused_with_the_room(
    visitor: Visitor, client: KazooClient
) -> None:
    form = {"name": "largest", "acl": "world:anyone:cdrwa"}
    page = visitor.post("create", "/", value="x" * 1_048_566, **form)
    room = int(re.search(r"leaves room for ([\d,]+)", page)[1].replace(",", ""))
    assert "leaves room" in visitor.post("create", "/", value="x" * (room + 1), **form)
    visitor.post("create", "/", value="x" * room, **form)
    assert client.exists("/largest").dataLength == room


def test_refusals_name_their_cause(visitor: Visitor, client: KazooClient) -> None:
    assert "U+1F600" in visitor.post("create", "/", name="\U0001f600", acl="world:anyone:r")
    assert "name that is empty" in visitor.post("create", "/", name="..", acl="world:anyone:r")
    assert "cannot be deleted" in visitor.get("delete", path="/zookeeper")
    client.create("/partly/closed", makepath=True)
    client.set_acls("/partly/closed", [make_digest_acl("other", "one", all=True)])
    assert "ACL of /partly/closed denies" in visitor.get("delete", path="/partly")


def test_value_is_saved_without_the_read_permission_only_to_the_same_znode(
    visitor: Visitor, client: KazooClient
) -> None:
    blind = [make_acl("world", "anyone", write=True, admin=True)]
    czxid = client.create("/blind", acl=blind, include_data=True)[1].czxid
    assert "Saved" not in visitor.post(
        "edit", "/blind", value="x", version="0", czxid=str(czxid - 1)
    )
    assert client.get_acls("/blind")[1].version == 0
    visitor.post("edit", "/blind", value="x", version="0", czxid=str(czxid))
    assert client.get_acls("/blind")[1].version == 1


def test_delete_fails_if_the_subtree_differs_from_the_preview(
    visitor: Visitor, client: KazooClient
) -> None:
    client.create("/doomed/a/b", makepath=True)
    page = visitor.get("delete", path="/doomed")
    assert "Delete 3 znodes" in page
    assert "Type 3" in visitor.post("delete", "/doomed", plan=field(page, "plan"))
    for change in (
        lambda: client.set("/doomed/a/b", b"changed"),
        lambda: (client.delete("/doomed/a/b"), client.create("/doomed/a/other")),
        lambda: (client.delete("/doomed/a/other"), client.create("/doomed/a/other")),
    ):
        change()
        page = visitor.post("delete", "/doomed", plan=field(page, "plan"), confirm="3")
        assert "has changed" in page
        assert client.get_children("/doomed/a")
    visitor.post("delete", "/doomed", plan=field(page, "plan"), confirm="3")
    assert not client.exists("/doomed")


def test_restore_deletes_only_what_its_preview_showed(
    visitor: Visitor, client: KazooClient
) -> None:
    _, stat = client.create("/rolled-back", include_data=True)
    client.create("/rolled-back/previewed")
    form = {"point": hex(stat.czxid), "mode": "replace"}
    page = visitor.get("restore", path="/rolled-back", **form)
    client.delete("/rolled-back/previewed")
    client.create("/rolled-back/late")
    for remaining in ({"late"}, set()):
        page = visitor.post("restore", "/rolled-back", **form, plan=field(page, "plan"))
        assert set(client.get_children("/rolled-back")) == remaining


def test_acl_protected_znode_is_hidden_until_credentials_are_added(
    visitor: Visitor, client: KazooClient
) -> None:
    client.create("/vault/hidden-name", makepath=True)
    client.set("/vault", b"hidden-value")
    client.set_acls("/vault", [make_digest_acl("alice", "s3cret", all=True)])
    for page in ("tree", "download", "edit", "lock", "usage-content", "search-content"):
        for path in ("/", "/vault"):
            text = visitor.get(page, path=path, text="hidden", values="on")
            assert "hidden-name" not in text
            assert "hidden-value" not in text
    assert "ermission denied" in visitor.post("edit", "/vault", value="x", version="1", czxid="1")
    visitor.post("identity", "/", user="alice", password="s3cret")
    assert "s3cret" not in visitor.get("identity")
    page = visitor.get("tree", path="/vault")
    assert "hidden-name" in page
    assert "hidden-value" in page
    visitor.post("identity", "/", forget="1")
    assert "Permission denied" in visitor.get("tree", path="/vault")


def test_new_znode_is_granted_to_several_identities_only_after_they_were_shown(
    visitor: Visitor, client: KazooClient
) -> None:
    for user in ("alcie", "alice"):
        visitor.post("identity", "/", user=user, password="s3cret")
    page = visitor.post("create", "/", name="granted", acl="auth::cdrwa")
    visitor.post("identity", "/", forget="1")
    assert re.findall(r"digest:(\w+):", page) == ["alcie", "alice"]
    assert not client.exists("/granted")


def test_reads_and_edits_are_audited(visitor: Visitor, client: KazooClient, node: Node) -> None:
    client.create("/audited")
    visitor.post("edit", "/audited", value="new", **seen(visitor.get("edit", path="/audited")))

    def has_both_entries() -> bool:
        lines = (node.directory / "audit.log").read_text().splitlines()
        entries = " ".join(line for line in lines if "/audited" in line)
        return "setData" in entries and "children" in entries

    wait_until(has_both_entries, "the edit and the page view are in the audit log")


def test_reader_token_makes_the_console_read_only(node: Node, client: KazooClient) -> None:
    client.create("/shared", b"visible")
    with run_console(node, f"--token-file={node.directory / 'reader-token'}") as next_link:
        reader = Visitor(next_link())
        page = reader.get("tree", path="/shared")
        assert "visible" in page
        for text in ("Edit value", "History", "and edit"):
            assert text not in page + reader.get("tree")
        assert "is read-only" in reader.post("edit", "/shared", value="changed", version="0")
    assert client.get("/shared")[0] == b"visible"


def test_log_level_can_be_changed(visitor: Visitor) -> None:
    visitor.post("log-level", "/", level="warning", member="0", minutes="1")
    assert "(now warning)" in visitor.get("log-level")


async def test_session_pool_stops_using_a_member_that_is_no_longer_serving(node: Node) -> None:
    serving = [node.address]
    pool = SessionPool(Server(""), lambda: serving, lambda _member: None)
    await Znodes(pool, ()).read("/")
    serving.clear()
    with pytest.raises(ZnodeError, match="no member is serving"):
        await Znodes(pool, ()).read("/")


def test_child_list_supports_pagination_filtering_and_search(
    visitor: Visitor, client: KazooClient
) -> None:
    names = [f"item-{number}" for number in range(3 * PAGE_SIZE)]
    transaction = client.transaction()
    transaction.create("/wide")
    for name in names:
        transaction.create(f"/wide/{name}", f"Value of {name}.".encode())
    transaction.commit()
    listed, urls = [], ["tree?path=/wide"]
    while urls:
        page = visitor.get(html.unescape(urls[0]))
        listed += re.findall(r">(item-\d+)<", page)
        urls = re.findall(r'href="([^"]+)">Next page', page)
    assert listed == names
    assert re.findall(r">(item-\d+)<", visitor.get("tree", path="/wide", filter="299")) == [
        "item-299"
    ]
    assert "/wide/item-7<" in visitor.get("search-content", text="value OF item-7.", values="on")
    assert len(names) > MATCHES_MAX
    page = visitor.get("search-content", text="ITEM")
    assert "stopped at its limit" in page
    assert page.count('href="tree?path=/wide/') == MATCHES_MAX
    listed, urls = [], ["tree?path=/wide&filter=ITEM"]
    while urls:
        page = visitor.get(html.unescape(urls[0]))
        listed.append(re.findall(r">(item-\d+)<", page))
        urls = re.findall(r'href="([^"]+)">Next page', page)
    assert listed == [names[:100], names[100:200], names[200:]]
    assert "Page 3" in page
    for number in (1, 0):
        page = visitor.get(html.unescape(re.findall(r'href="([^"]+)">Previous page', page)[0]))
        assert re.findall(r">(item-\d+)<", page) == listed[number]


def test_search_ignores_case_in_any_script_and_reads_gzip(
    visitor: Visitor, client: KazooClient
) -> None:
    values = {
        "plain": "Город Москва".encode(),
        "packed": gzip.compress(b"x" * 100_000 + "москва".upper().encode()),
        "corrupt": gzip.compress("Москва".encode())[:-9],
        "huge": gzip.compress(bytes(3 << 20)),
    }
    for name, value in values.items():
        client.create(f"/cities/{name}", value, makepath=True)
    page = visitor.get("search-content", path="/cities", text="москва", values="on")
    assert re.findall(r">/cities/(\w+)<", page) == ["plain", "packed"]
    assert "Город Москва" in page
    assert "of 2 unreadable or oversized znodes" in page


def test_spaces_that_a_page_would_drop_are_shown(visitor: Visitor, client: KazooClient) -> None:
    client.create("/spaces/ a  b c ", makepath=True)
    assert 'title=" a  b c ">␣a␣␣b c␣<' in visitor.get("tree", path="/spaces")
    assert "<h1>spaces</h1>" in visitor.get("go", to="/spaces ")
    assert "<h1>␣a␣␣b c␣</h1>" in visitor.get("go", to="/spaces/ a  b c ")


def test_usage_reports_a_long_child_list_below_a_protected_znode(
    visitor: Visitor, client: KazooClient
) -> None:
    client.create("/archive/secret-queue", makepath=True)
    for number in range(12):
        client.create(f"/archive/secret-queue/{number:0>100000}")
    client.set_acls("/archive", [make_digest_acl("someone", "else", all=True)])
    page = visitor.get("usage-content", rescan="1")
    assert "1 child list is near or above" in html.unescape(page)
    assert "/archive/&lt;hidden&gt;" in page
    assert "may not read are hidden" in page
    assert "secret-queue" not in page


def test_overview_of_a_read_only_console_names_no_protected_path() -> None:
    with (
        Node(admin=True, client_unsent_bytes_max=2 << 20) as node,
        kazoo_client(node.address) as client,
        run_console(node, "--read-only") as next_link,
    ):
        client.create("/archive/secret-queue", makepath=True)
        for number in range(18):
            client.create(f"/archive/secret-queue/{number:0>100000}")
        client.set_acls("/archive", [make_digest_acl("someone", "else", all=True)])
        shared = Visitor(next_link())
        wait_until(lambda: "/archive/&lt;hidden&gt;" in shared.get(""), "the list is reported")


@pytest.mark.parametrize("kinds", ["children", "data"])
def test_closing_a_session_notifies_those_that_watch_the_parents_children(
    visitor: Visitor, client: KazooClient, node: Node, kinds: str
) -> None:
    with kazoo_client(node.address) as owner:
        owner.create(f"/members-{kinds}/one", ephemeral=True, makepath=True)
        read = client.get_children if kinds == "children" else client.get
        read(f"/members-{kinds}", watch=lambda _: None)
        page = visitor.get("close", id=str(owner.client_id[0]))
    assert (hex(client.client_id[0]) in page) == (kinds == "children")


def test_lock_view_of_one_znode_shows_its_place_in_the_queue(
    visitor: Visitor, client: KazooClient
) -> None:
    private = [make_digest_acl("someone", "else", all=True)]
    client.create("/turns")
    _, waiter = (
        client.create("/turns/lock-", acl=acl, ephemeral=True, sequence=True)
        for acl in (private, None)
    )
    page = visitor.get("lock", path=waiter)
    assert "Waiter 1</span> <strong>This znode" in page
    assert "Hidden by its ACL" in page
    client.set_acls("/turns", private)
    assert "Holder" not in visitor.get("lock", path=waiter)
    for name in ("order-2026120100", "order-2026120101"):
        path = client.create(f"/order-locks/{name}", ephemeral=True, makepath=True)
    assert "1 holder, 0 waiters" in visitor.get("lock", path=path)


def test_long_lock_queue_can_be_shown_in_full(visitor: Visitor, client: KazooClient) -> None:
    transaction = client.transaction()
    transaction.create("/long-queue")
    for _ in range(60):
        transaction.create("/long-queue/lock-", ephemeral=True, sequence=True)
    transaction.commit()
    page = visitor.get("lock", path="/long-queue")
    assert "Waiter 59" not in page
    (more,) = re.findall(r'href="([^"]+)">Show more', page)
    assert "Waiter 59" in visitor.get(html.unescape(more))


def test_consoles_own_session_is_labeled(visitor: Visitor, client: KazooClient) -> None:
    visitor.get("tree")
    rows = visitor.get("sessions").split("<tr>")
    own = [re.findall(r"id=(0x\w+)", row)[0] for row in rows if "This console" in row]
    assert hex(client.client_id[0]) not in own
    assert "This console" in visitor.get("session", id=own[0])


def test_name_like_a_hash_is_a_lease_only_in_a_semaphore(
    visitor: Visitor, client: KazooClient
) -> None:
    for digit in "01":
        path = client.create(f"/by-hash/{digit * 32}", ephemeral=True, makepath=True)
    assert "1 holder, 0 waiters" in visitor.get("lock", path=path)
    first, second = (client.Semaphore("/pool", max_leases=2) for _ in range(2))
    with first, second:
        assert "2 holders, 0 waiters" in visitor.get("lock", path=first.create_path)


@pytest.mark.parametrize(
    "prefix", ["api/member_", "leaderboard/a", "electronics/a", "read-api/a", "storage/block-"]
)
def test_service_registry_is_not_shown_as_a_lock(
    visitor: Visitor, client: KazooClient, prefix: str
) -> None:
    for _ in range(2):
        path = client.create(f"/services/{prefix}", ephemeral=True, sequence=True, makepath=True)
    registry = path.rpartition("/")[0]
    assert "Holder" not in visitor.get("tree", path=registry)
    page = visitor.get("lock", path=registry)
    assert "may be a service registry" in page
    assert re.findall(r">(Holder|Client \d)<", page) == ["Client 1", "Client 2"]


def test_killed_client_is_listed_and_its_cut_lists_say_so(visitor: Visitor, node: Node) -> None:
    with RawClient(node.port) as killed:
        killed.handshake(timeout_ms=40_000)
        for number in range(250):
            killed.create(f"/left-{number}", flags=wire.EPHEMERAL)
    session = hex(killed.session)
    wait_until(lambda: "Disconnected" in visitor.get("session", id=session))
    for query in ({}, {"address": "127.0"}, {"address": "127.0", "order": "id"}):
        assert session in visitor.get("sessions", **query)
    assert session not in visitor.get("sessions", address="10.")
    assert re.findall(r"id=(0x\w+)", visitor.get("sessions", order="ephemerals"))[0] == session
    for page in ("session", "close"):
        assert "Only 100 of 250 are shown" in visitor.get(page, id=session)
    visitor.post(f"close?id={session}&", "/")


def test_hot_path_that_was_cut_has_no_link(visitor: Visitor, client: KazooClient) -> None:
    def activity() -> str | None:
        for read in [client.exists_async("/" + "long" * 100) for _ in range(500)]:
            read.get()
        page = visitor.get("activity")
        return page if "/longlong" in page else None

    page = wait_until(activity, "the path is hot")
    assert ">Cut<" in page
    assert "path=/longlong" not in page


@pytest.mark.slow
def test_znode_8000_levels_deep_can_be_viewed_and_deleted(
    visitor: Visitor, client: KazooClient
) -> None:
    for start in range(1, 8001, 50):
        transaction = client.transaction()
        for depth in range(start, start + 50):
            transaction.create("/d" * depth, b"deep value")
        transaction.commit()
    page = visitor.get("tree", path="/d" * 8000)
    assert "deep value" in page
    assert len(page) < 1 << 20
    assert "8,000" in visitor.get("usage-content", path="/d")
    page = visitor.get("delete", path="/d")
    assert "Delete 8,000 znodes" in page
    visitor.post("delete", "/d", plan=field(page, "plan"), confirm="8000")
    assert not client.exists("/d")


@pytest.mark.parametrize("page", ["lock", "tree"])
def test_lock_queue_shows_the_data_that_the_user_may_read(
    visitor: Visitor, client: KazooClient, page: str
) -> None:
    path, private = f"/queue-{page}", [make_digest_acl("someone", "else", all=True)]
    for data, acl in (
        (b"<b>worker-1", None),
        (b"classified", private),
        (b"\xff\x1b", None),
        (b"x" * 5000, None),
    ):
        client.create(f"{path}/n-", data, acl, ephemeral=True, sequence=True, makepath=True)
    text = visitor.get(page, path=path)
    for shown in ("&lt;b&gt;worker-1", r"\xff\u001b", "5,000 bytes", "Waiter 3"):
        assert shown in text
    assert "classified" not in text
