"""The settings of a console process."""

from dataclasses import dataclass

from yarl import URL

from raftkeeper.client.admin import Access
from raftkeeper.client.session import Server


class ConsoleError(Exception):
    """The console cannot start."""

    def __init__(self, message: str, *, hint: str = "") -> None:
        super().__init__(message)
        self.hint = hint


@dataclass(frozen=True, slots=True)
class ConsoleOptions:
    """The console's listen address and its connection settings for the ensemble. They are fixed at startup."""

    admin: Access
    client: Server
    """Settings for connecting to the client port. Without addresses, the members' advertised addresses are used."""
    listen: str = "127.0.0.1"
    port: int = 0
    public_url: URL | None = None
    """The address that browsers use if the console is behind a proxy. Its path ends with a slash."""
    read_only: bool = False


def parse_public_url(text: str) -> URL:
    """Parse the value of --public-url and make its path end with a slash. Raise ConsoleError if it is invalid."""
    try:
        url = URL(text)
    except ValueError:
        url = URL()
    if url.scheme not in {"http", "https"} or not url.host or url.query or url.fragment or url.user:
        raise ConsoleError(
            f"invalid --public-url {text!r}: expected a URL such as https://example.com/raftkeeper/"
        )
    return url.with_path(url.path.rstrip("/") + "/")
