"""A helper for making typed calls to the admin API of one real node."""

from pathlib import Path
from typing import Any

import pytest

from harness.cluster.node import TOKEN, Node
from raftkeeper.client.admin import Access, AdminClient, AdminError
from raftkeeper.protocol.admin_models.route import Route

READER_TOKEN = "a token that can only read"


def write_reader_token(directory: Path) -> Path:
    """Write a file for `admin.reader_token_file` and return its path."""
    file = directory / "reader-token"
    file.write_text(READER_TOKEN)
    return file


class Caller:
    """Sends admin API requests to one node, always with the same credentials."""

    def __init__(
        self, node: Node, token: str = TOKEN, headers: dict[str, str] | None = None
    ) -> None:
        self.endpoint = f"{node.host}:{node.admin_port}"
        self.client = AdminClient(Access((self.endpoint,), token, None, 60.0))
        self._headers = headers

    def __call__[RequestT, ResponseT](
        self, route: Route[RequestT, ResponseT], **parameters: Any
    ) -> ResponseT:
        return self.client.call(self.endpoint, route, route.request(**parameters), self._headers)

    def error(self, route: Route[Any, Any], **parameters: Any) -> str:
        """Send a request that must fail, and return its error code."""
        with pytest.raises(AdminError) as caught:
            self(route, **parameters)
        return caught.value.code
