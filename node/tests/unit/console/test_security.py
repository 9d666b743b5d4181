"""Tests of the console's security middleware. They run without an ensemble, so every member is unreachable."""

import asyncio
import re
import signal
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass
from typing import Any

import aiohttp
import pytest
from yarl import URL

from harness.cluster.ports import free_port
from harness.polling import async_wait_until
from raftkeeper.client.admin import Access
from raftkeeper.client.session import Server
from raftkeeper.console.app import SECTIONS, serving
from raftkeeper.console.options import ConsoleError, ConsoleOptions, parse_public_url
from raftkeeper.console.rendering import link
from raftkeeper.console.security import LOGIN_BYTES_MAX, READ_ONLY_FORMS
from raftkeeper.console.sign_in import LIFETIME_S, LINK_LIFETIME_S, SIGN_INS_MAX, SignIns
from raftkeeper.server.basics import limits

ROUTES = [(route.method, route.path[1:]) for section in SECTIONS for route in section.routes]  # type: ignore[attr-defined]
PROTECTED = [(method, page) for method, page in ROUTES if page != "login"]
FORMS = [page for method, page in PROTECTED if method == "POST"]


@dataclass
class Visitor:
    """An HTTP client that sends exactly the headers that a test chooses."""

    http: aiohttp.ClientSession
    url: URL
    links: list[str]
    headers: dict[str, str]
    csrf: str = ""

    async def send(
        self, method: str, page: str, data: Any = None, **headers: str
    ) -> aiohttp.ClientResponse:
        sent = {name: value for name, value in (self.headers | headers).items() if value}
        url = URL(f"{self.url}{page}", encoded=True)
        response = await self.http.request(
            method, url, data=data, headers=sent, allow_redirects=False
        )
        await response.read()
        return response

    async def sign_in(self) -> aiohttp.ClientResponse:
        response = await self.send("POST", "login", {"token": self.links[-1]})
        self.url = self.url.join(URL(response.headers["Location"]))
        self.headers["Cookie"] = response.headers["Set-Cookie"].partition(";")[0]
        page = await (await self.send("GET", "")).text()
        self.csrf = re.findall(r'name="csrf" value="(.+?)"', page)[0]
        return response


@asynccontextmanager
async def visit(**options: Any) -> AsyncIterator[Visitor]:
    links: list[str] = []
    access = Access((f"127.0.0.1:{free_port()}",), "token")
    async with (
        serving(ConsoleOptions(access, Server(""), **options), links.append) as url,
        aiohttp.ClientSession(cookie_jar=aiohttp.DummyCookieJar()) as http,
    ):
        yield Visitor(http, url, links, {"Origin": str(url.origin())})


async def test_every_route_requires_a_sign_in() -> None:
    async with visit() as visitor:
        for method, page in PROTECTED:
            response = await visitor.send(method, page)
            assert (response.status, URL(response.headers["Location"]).path) == (303, "login"), page


async def test_sign_in_link_works_only_once_and_a_new_one_is_issued() -> None:
    async with visit() as visitor:
        assert (await visitor.send("POST", "login", {"token": ""})).status == 403
        cookie = (await visitor.sign_in()).headers["Set-Cookie"]
        assert {"HttpOnly", "SameSite=Strict"} <= set(cookie.split("; "))
        used, fresh = visitor.links
        assert (await visitor.send("POST", "login", {"token": used})).status == 403
        assert (await visitor.send("POST", "login", {"token": fresh})).status == 303


async def test_cookie_is_invalid_after_signing_out() -> None:
    async with visit() as visitor:
        await visitor.sign_in()
        await visitor.send("POST", "logout", {"csrf": visitor.csrf})
        assert (await visitor.send("GET", "")).status == 303


def test_signing_out_keeps_the_sign_ins_of_other_browsers() -> None:
    tokens: list[str] = []
    sign_ins = SignIns(tokens.append)
    sign_ins.issue_token()
    made = [sign_ins.redeem(tokens[-1], browser) for browser in "aab"]
    sign_ins.sign_out(sign_ins.find(*made[1]))
    assert [bool(sign_ins.find(*one)) for one in made] == [False, False, True]


@pytest.mark.parametrize("wanted", ["//example.com", "../x", "download?path=/a", "tree?a=\r\nb"])
async def test_sign_in_leads_only_to_a_page_of_the_console(wanted: str) -> None:
    async with visit() as visitor:
        form = {"token": visitor.links[-1]}
        response = await visitor.send("POST", link("login", next=wanted), form)
        assert re.fullmatch("[0-9a-f]{24}/", response.headers["Location"])


def test_sign_ins_expire_and_the_oldest_is_evicted_at_the_limit() -> None:
    tokens: list[str] = []
    now_s = 0.0
    sign_ins = SignIns(tokens.append, lambda: now_s)
    sign_ins.issue_token()
    made = [sign_ins.redeem(tokens[-1], "a") or ("", "") for _ in range(SIGN_INS_MAX + 1)]
    assert [bool(sign_ins.find(*one)) for one in made] == [False] + [True] * SIGN_INS_MAX
    now_s = LIFETIME_S
    assert sign_ins.find(*made[-1]) is None


def test_link_expires_and_is_not_replaced_automatically() -> None:
    tokens: list[str] = []
    now_s = 0.0
    sign_ins = SignIns(tokens.append, lambda: now_s)
    sign_ins.issue_token()
    now_s = LINK_LIFETIME_S
    assert (sign_ins.redeem(tokens[0], "a"), len(tokens)) == (None, 1)


async def test_sigusr1_prints_a_new_link() -> None:
    async with visit() as visitor:
        signal.raise_signal(signal.SIGUSR1)
        await async_wait_until(lambda: len(visitor.links) == 2, "a new link is printed")
        assert (await visitor.sign_in()).status == 303


async def test_cookie_works_only_under_the_secret_path_of_its_sign_in() -> None:
    async with visit() as visitor:
        root = visitor.url
        response = await visitor.sign_in()
        assert f"Path={visitor.url.path}" in response.headers["Set-Cookie"].split("; ")
        first = visitor.headers["Cookie"]
        await visitor.sign_in()
        assert (await visitor.send("GET", "", Cookie=first)).status == 303
        visitor.url = root
        assert (await visitor.send("GET", "")).status == 303


async def test_cookies_that_other_local_servers_set_do_not_sign_the_user_out() -> None:
    async with visit() as visitor:
        await visitor.sign_in()
        cookies = f'a={{"b": 1}}; raftkeeper=x; {visitor.headers["Cookie"]}; raftkeeper=y'
        assert (await visitor.send("GET", "", Cookie=cookies)).status == 200


async def test_unfinished_logins_are_bounded_and_cannot_lock_out_a_user() -> None:
    async with visit() as visitor:
        head = (
            f"POST /login HTTP/1.1\r\nHost: {visitor.url.raw_authority}\r\nOrigin: {visitor.url.origin()}\r\n"
            "Content-Type: application/x-www-form-urlencoded\r\nContent-Length: 100\r\n\r\na"
        )
        held = []
        for _ in range(2 * limits.HTTP_CONNECTIONS_MAX):
            held.append(await asyncio.open_connection(visitor.url.host, visitor.url.port))
            held[-1][1].write(head.encode())
        assert (await visitor.sign_in()).status == 303
        with suppress(ConnectionError):
            assert await held[0][0].read() == b""
        for _, writer in held:
            writer.close()


async def test_malformed_or_large_login_is_rejected_without_an_internal_error() -> None:
    form = "application/x-www-form-urlencoded"
    async with visit() as visitor:
        for body, kind, status in (
            (b"a" * (LOGIN_BYTES_MAX + 1), form, 413),
            (b"--x", "multipart/form-data; boundary=x", 415),
            (b"token=\xff", form, 400),
            (b"token=a", f"{form}; charset=none", 400),
        ):
            response = await visitor.send("POST", "login", body, **{"Content-Type": kind})
            assert response.status == status, kind


async def test_non_loopback_host_header_is_rejected() -> None:
    async with visit() as visitor:
        await visitor.sign_in()
        for host in ("evil.example", "127.0.0.1.evil.example:80", "localhost:x"):
            assert (await visitor.send("GET", "", Host=host)).status == 421, host
        for host in ("localhost:1234", "[::1]:1234"):
            assert (await visitor.send("GET", "", Host=host)).status == 200, host


async def test_every_form_requires_the_origin_and_the_csrf_token() -> None:
    async with visit() as visitor:
        await visitor.sign_in()
        for page in FORMS:
            for origin in ("", "null", "http://evil.example", "http://127.0.0.1:1"):
                response = await visitor.send("POST", page, {"csrf": visitor.csrf}, Origin=origin)
                assert response.status == 403, (page, origin)
            for data in ({}, {"csrf": "é"}):
                assert (await visitor.send("POST", page, data)).status == 403, page


async def test_read_only_console_rejects_every_change() -> None:
    async with visit(read_only=True) as visitor:
        await visitor.sign_in()
        for page in set(FORMS) - READ_ONLY_FORMS:
            response = await visitor.send("POST", page, {"csrf": visitor.csrf})
            assert response.status == 403, page
            assert "is read-only" in await response.text(), page
        assert (await visitor.send("GET", "history-content")).status == 403


async def test_console_rejects_edits_until_the_admin_token_role_is_known() -> None:
    async with visit() as visitor:
        await visitor.sign_in()
        for page in set(FORMS) - READ_ONLY_FORMS:
            response = await visitor.send("POST", page, {"csrf": visitor.csrf})
            assert response.status == 503, page
            assert "role is unknown" in await response.text(), page


async def test_all_responses_have_a_strict_content_security_policy() -> None:
    async with visit() as visitor:
        for page in ("login", "static/htmx.min.js", "static/..%2Fapp.py", "missing"):
            policy = (await visitor.send("GET", page)).headers["Content-Security-Policy"]
            assert "default-src 'none'" in policy
            assert "unsafe" not in policy
        assert (await visitor.send("GET", "static/..%2Fapp.py")).status == 404
        assert (await visitor.send("GET", "login")).headers["Cache-Control"] == "no-store"


@pytest.mark.parametrize("prefix", ["", "ops/zk/"], ids=["prefix removed", "prefix kept"])
@pytest.mark.parametrize("host", ["example.com", ""], ids=["host kept", "host replaced"])
async def test_console_works_behind_a_proxy(prefix: str, host: str) -> None:
    async with visit(public_url=parse_public_url("https://example.com/ops/zk")) as visitor:
        assert visitor.links[0].startswith("https://example.com/ops/zk/login#")
        visitor.url = URL(f"{visitor.url}{prefix}")
        visitor.headers = {
            "Host": host,
            "Origin": "https://example.com",
            "Authorization": "Basic eDp5",
        }
        response = await visitor.sign_in()
        path = f"Path=/ops/zk/{response.headers['Location']}"
        assert {"Secure", path} <= set(response.headers["Set-Cookie"].split("; "))
        page = await (await visitor.send("GET", "")).text()
        assert re.findall(r'(?:href|src|action|hx-get)="(?:/|http)[^"]*', page) == []
        assert (await visitor.send("GET", "static/console.css")).status == 200


async def test_bad_input_does_not_cause_a_500_when_all_members_are_down() -> None:
    async with visit() as visitor:
        await visitor.sign_in()
        assert "Waiting for a member" in await (await visitor.send("GET", "")).text()
        for method, page in PROTECTED:
            for query in ("", "?path=%3Cb%3E&id=%00&page=1&point=x", "?path=/%ff&id=0x1&text=%ff"):
                if page != "logout":
                    data = {"csrf": visitor.csrf} if method == "POST" else None
                    response = await visitor.send(method, page + query, data)
                    assert response.status != 500, (method, page, query)


async def test_port_in_use_produces_a_clear_error() -> None:
    async with visit() as visitor:
        with pytest.raises(ConsoleError, match="cannot listen on"):
            async with visit(port=visitor.url.port):
                pass
