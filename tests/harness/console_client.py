"""An HTTP client for the web console. It imports only the standard library."""

import html
import re
import urllib.error
import urllib.request
from urllib.parse import urlencode

TIMEOUT_S = 60


class ConsoleClient:
    """An HTTP client that has signed in with a one-time link."""

    def __init__(self, link: str) -> None:
        self._origin, _, token = link.partition("/login#")
        self._opener = urllib.request.build_opener(
            urllib.request.ProxyHandler({}), urllib.request.HTTPCookieProcessor()
        )
        self._opener.addheaders = [("Origin", self._origin)]
        form = urlencode({"token": token}).encode()
        with self._opener.open(f"{self._origin}/login", form, TIMEOUT_S) as response:
            self._home = response.url.rstrip("/")
            self.first_page = str(response.read().decode())

    def fetch(self, path: str, form: bytes | None = None) -> str:
        """Return a page, after posting `form` if it is given. Raise HTTPError for an error status."""
        with self._opener.open(self._home + path, form, TIMEOUT_S) as response:
            return str(response.read().decode())


class Visitor:
    """An HTTP client that is signed in to the console. Its methods return the page even for an error status."""

    def __init__(self, link: str) -> None:
        self._client = ConsoleClient(link)
        self._csrf = field(self._client.first_page, "csrf")

    def get(self, page: str, **query: str) -> str:
        return self._open(f"{page}?{urlencode(query)}" if query else page, None)

    def post(self, page: str, path: str, **form: str) -> str:
        data = urlencode({"csrf": self._csrf, **form}).encode()
        return self._open(f"{page}?{urlencode({'path': path})}", data)

    def _open(self, target: str, data: bytes | None) -> str:
        try:
            return self._client.fetch(f"/{target}", data)
        except urllib.error.HTTPError as error:
            response = error
        with response:
            assert response.status != 500
            return response.read().decode()


def field(page: str, name: str) -> str:
    return html.unescape(re.findall(f'name="{name}" value="(.*?)"', page, re.DOTALL)[0])


def text_of(page: str) -> str:
    """Return what a user reads on a page."""
    return " ".join(html.unescape(re.sub(r"<[^>]*>", " ", page)).split())
