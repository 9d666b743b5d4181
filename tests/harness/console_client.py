"""An HTTP client for the web console. It imports only the standard library."""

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
