"""Connects a kazoo client for the duration of a `with` block."""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from kazoo.client import KazooClient

from harness.polling import TIMEOUT_S


@contextmanager
def kazoo_client(hosts: str, *, timeout: float = 30.0, **options: Any) -> Iterator[KazooClient]:
    """Yield a connected client whose session timeout is `timeout` seconds. `options` are passed to KazooClient."""
    client = KazooClient(hosts, timeout=timeout, **options)
    client.start(TIMEOUT_S)
    try:
        yield client
    finally:
        client.stop()
        client.close()
