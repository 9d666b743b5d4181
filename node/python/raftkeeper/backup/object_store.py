"""Access to S3, Google Cloud Storage and Azure Blob Storage, through obstore.

obstore finds credentials with each provider's standard chain: environment variables, web identity, and container or
instance metadata. This module adds timeouts, bounded retries and transfers that use a bounded amount of memory.
"""

import os
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from datetime import timedelta
from pathlib import Path
from typing import TYPE_CHECKING
from urllib.parse import urlsplit

from obstore.exceptions import BaseError
from obstore.store import AzureStore, GCSStore, S3Store

if TYPE_CHECKING:
    from obstore.store import ClientConfig, RetryConfig

SCHEMES = ("s3", "gs", "az")

PART_BYTES = 8 * 1024 * 1024
"""Size of one uploaded part or downloaded range."""

PARTS_MAX = 10_000
"""S3's limit on the parts of one upload. Larger files use larger parts."""

UPLOAD_CONCURRENCY = 2
"""Number of parts in flight. Each one is held in memory."""

CONNECT_TIMEOUT = timedelta(seconds=10)
REQUEST_TIMEOUT = timedelta(seconds=120)
"""Deadline for one request, which transfers at most one part."""

RETRY: "RetryConfig" = {
    "max_retries": 3,
    "retry_timeout": timedelta(minutes=5),
    "backoff": {
        "init_backoff": timedelta(milliseconds=500),
        "max_backoff": timedelta(seconds=4),
        "base": 2,
    },
}

_ENDPOINT_VARIABLES = {
    "s3": ("AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL", "AWS_ENDPOINT"),
    "gs": (),
    "az": ("AZURE_STORAGE_ENDPOINT", "AZURE_ENDPOINT"),
}

_MISSING_BUCKET_CODES = ("NoSuchBucket", "ContainerNotFound")


class ObjectStoreError(Exception):
    """The object store is misconfigured or unreachable, or it rejected a request."""


class Bucket:
    """A bucket (a container, in Azure). Every method raises ObjectStoreError on failure."""

    def __init__(self, scheme: str, name: str) -> None:
        self.url = f"{scheme}://{name}"
        with self._translate_errors("open", ""):
            self._store = _open_store(scheme, name)

    def keys(self, prefix: str) -> list[str]:
        """Return the keys directly under `prefix`, which is empty or ends with a slash."""
        with self._translate_errors("list", prefix):
            listing = self._store.list_with_delimiter(prefix or None)
        return [item["path"] for item in listing["objects"]]

    def get(self, key: str) -> bytes | None:
        """Return the content of a small object, or None if it does not exist."""
        with self._translate_errors("read", key):
            try:
                return bytes(self._store.get(key).bytes())
            except FileNotFoundError as error:
                if any(code in str(error) for code in _MISSING_BUCKET_CODES):
                    raise
                return None

    def put(self, key: str, data: bytes) -> None:
        """Write a small object atomically."""
        with self._translate_errors("write", key):
            self._store.put(key, data, use_multipart=False)

    def download(self, key: str, target: Path, progress: Callable[[int, int], None]) -> None:
        """Copy an object to a file in ranges, calling `progress(done, total)` after each range."""
        with self._translate_errors("download", key), target.open("wb") as file:
            size = self._store.head(key)["size"]
            for start in range(0, size, PART_BYTES):
                end = min(start + PART_BYTES, size)
                file.write(self._store.get_range(key, start=start, end=end))
                progress(end, size)

    def upload(self, key: str, source: Path, progress: Callable[[int, int], None]) -> None:
        """Copy a file to an object, which becomes visible only when it is complete."""
        with self._translate_errors("upload", key), source.open("rb") as file:
            size = source.stat().st_size
            part_bytes = max(PART_BYTES, -(-size // PARTS_MAX))

            def parts() -> Iterator[bytes]:
                while part := file.read(part_bytes):
                    yield part
                    progress(file.tell(), size)

            self._store.put(
                key,
                parts() if size > part_bytes else b"".join(parts()),
                use_multipart=size > part_bytes,
                chunk_size=part_bytes,
                max_concurrency=UPLOAD_CONCURRENCY,
            )

    def delete(self, key: str) -> None:
        """Delete an object if it exists."""
        with self._translate_errors("delete", key):
            try:
                self._store.delete(key)
            except FileNotFoundError as error:
                if any(code in str(error) for code in _MISSING_BUCKET_CODES):
                    raise

    @contextmanager
    def _translate_errors(self, action: str, key: str) -> Iterator[None]:
        try:
            yield
        except (BaseError, OSError, ValueError) as error:
            # obstore appends a multi-line dump of the Rust error.
            reason = " ".join(str(error).partition("\n\nDebug source:")[0].split())
            raise ObjectStoreError(f"cannot {action} {self.url}/{key}: {reason}") from error


def _open_store(scheme: str, name: str) -> S3Store | GCSStore | AzureStore:
    options: ClientConfig = {"connect_timeout": CONNECT_TIMEOUT, "timeout": REQUEST_TIMEOUT}
    if _endpoint_scheme(scheme) == "http":
        options["allow_http"] = True
    if scheme == "gs":
        return GCSStore(name, client_options=options, retry_config=RETRY)
    if scheme == "az":
        return AzureStore(name, client_options=options, retry_config=RETRY)
    if ca_file := os.environ.get("AWS_CA_BUNDLE"):
        try:
            options["root_certificate"] = Path(ca_file).read_bytes()
        except OSError as error:
            raise ObjectStoreError(
                f"cannot read AWS_CA_BUNDLE {ca_file!r}: {error.strerror}"
            ) from error
    # Some S3-compatible servers do not implement bulk deletion.
    return S3Store(name, disable_bulk_delete=True, client_options=options, retry_config=RETRY)


def _endpoint_scheme(scheme: str) -> str:
    """Validate the custom endpoint and return its URL scheme, or '' if none is configured."""
    for variable in _ENDPOINT_VARIABLES[scheme]:
        if endpoint := os.environ.get(variable):
            with suppress(ValueError):  # the port is not a number
                url = urlsplit(endpoint)
                if url.scheme in {"http", "https"} and url.hostname and url.port != 0:
                    return url.scheme
            raise ObjectStoreError(
                f"{variable} must be http://host:port or https://host:port, got {endpoint!r}"
            )
    return ""
