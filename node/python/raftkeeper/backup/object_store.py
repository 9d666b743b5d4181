"""Access to S3, Google Cloud Storage and Azure Blob Storage, through obstore.

obstore finds credentials with each provider's standard chain: environment variables, web identity,
and container or instance metadata. This module adds timeouts, bounded retries and transfers that
use a bounded amount of memory.
"""

import os
import re
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from datetime import timedelta
from pathlib import Path
from typing import TYPE_CHECKING
from urllib.parse import urlsplit

from obstore.exceptions import AlreadyExistsError, BaseError
from obstore.store import AzureStore, GCSStore, S3Store

if TYPE_CHECKING:
    from obstore.store import ClientConfig, RetryConfig

SCHEMES = ("s3", "gs", "az")

PART_BYTES = 8 * 1024 * 1024
"""Size of one uploaded part or downloaded chunk."""

PARTS_MAX = 10_000
"""S3's limit on the number of parts in one upload. Larger files use larger parts."""

UPLOAD_CONCURRENCY = 2
"""Number of parts uploaded concurrently. Each of them is held in memory."""

CONNECT_TIMEOUT = timedelta(seconds=10)
REQUEST_TIMEOUT = timedelta(seconds=120)
"""Deadline for a request that transfers at most one part, and the idle timeout of a download."""

DOWNLOAD_TIMEOUT = timedelta(days=365)
"""Effectively none: obstore requires a deadline, but a download should fail only when it is idle."""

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

_NETWORK_CAUSE = re.compile(
    r'Connection re\w+|TimedOut|failed to lookup address[^"]*|UnknownIssuer|NotValidForName|Expired'
)
"""Extracts the root cause of a network error from obstore's debug output.

The first line of an obstore error omits the cause.
"""

_MISSING_BUCKET_CODES = ("NoSuchBucket", "ContainerNotFound")


class ObjectStoreError(Exception):
    """The object store is misconfigured or unreachable, or it rejected a request."""


class Bucket:
    """A client for one object store bucket, or Azure container. Every method raises ObjectStoreError on failure."""

    def __init__(self, scheme: str, name: str) -> None:
        self.url = f"{scheme}://{name}"
        with self._translate_errors("open", ""):
            self._store = _open_store(scheme, name, {"timeout": REQUEST_TIMEOUT})
            self._download_store = _open_store(
                scheme, name, {"timeout": DOWNLOAD_TIMEOUT, "read_timeout": REQUEST_TIMEOUT}
            )

    def keys(self, prefix: str) -> list[str]:
        """Return the keys directly under `prefix`, which is empty or ends with a slash."""
        with self._translate_errors("list", prefix):
            listing = self._store.list_with_delimiter(prefix or None)
        return [item["path"] for item in listing["objects"]]

    def size(self, key: str) -> int:
        """Return the number of bytes in an object."""
        with self._translate_errors("read", key):
            return self._store.head(key)["size"]

    def exists(self, key: str) -> bool:
        with self._translate_errors("read", key), _ignoring_missing_key():
            return bool(self._store.head(key))
        return False

    def get(self, key: str) -> bytes | None:
        """Return the content of a small object, or None if it does not exist."""
        with self._translate_errors("read", key), _ignoring_missing_key():
            return bytes(self._store.get(key).bytes())
        return None

    def put(self, key: str, data: bytes) -> None:
        """Write a small object atomically."""
        with self._translate_errors("write", key):
            self._store.put(key, data, use_multipart=False)

    def create(self, key: str, data: bytes) -> bool:
        """Write a small object, or return False if it exists. This is atomic if the store has conditional writes."""
        if self.exists(key):
            return False
        with self._translate_errors("write", key):
            try:
                self._store.put(key, data, mode="create", use_multipart=False)
            except AlreadyExistsError:
                return False
            except BaseError as error:
                if "501 Not Implemented" not in str(error):
                    raise
                self.put(key, data)
        return True

    def download(self, key: str, target: Path, progress: Callable[[int, int], None]) -> None:
        """Stream an object to a file, calling `progress(done, total)` after each chunk."""
        with self._translate_errors("download", key), target.open("wb") as file:
            response = self._download_store.get(key)
            size = response.meta["size"]
            for chunk in response.stream(min_chunk_size=PART_BYTES):
                file.write(chunk)
                progress(file.tell(), size)

    def upload(self, key: str, source: Path, progress: Callable[[int, int], None]) -> bool:
        """Copy a file to an object, which becomes visible only when it is complete.

        A file of one part is written with `create`, and returns its result. obstore has no conditional form of a
        multipart upload.
        """
        with self._translate_errors("upload", key), source.open("rb") as file:
            size = source.stat().st_size
            part_bytes = max(PART_BYTES, -(-size // PARTS_MAX))

            def parts() -> Iterator[bytes]:
                while part := file.read(part_bytes):
                    yield part
                    progress(file.tell(), size)

            if size <= part_bytes:
                return self.create(key, b"".join(parts()))
            self._store.put(
                key,
                parts(),
                use_multipart=True,
                chunk_size=part_bytes,
                max_concurrency=UPLOAD_CONCURRENCY,
            )
        return True

    def delete(self, key: str) -> None:
        """Delete an object if it exists."""
        with self._translate_errors("delete", key), _ignoring_missing_key():
            self._store.delete(key)

    @contextmanager
    def _translate_errors(self, action: str, key: str) -> Iterator[None]:
        try:
            yield
        except (BaseError, OSError, ValueError) as error:
            raise ObjectStoreError(
                f"cannot {action} {self.url}/{key}: {_describe(error)}"
            ) from error


@contextmanager
def _ignoring_missing_key() -> Iterator[None]:
    try:
        yield
    except FileNotFoundError as error:
        if any(code in str(error) for code in _MISSING_BUCKET_CODES):
            raise


def _open_store(
    scheme: str, name: str, timeouts: "ClientConfig"
) -> S3Store | GCSStore | AzureStore:
    _check_endpoints(scheme)
    # Allowing plain HTTP is safe, because it is used only if the user configures an http:// endpoint.
    options: ClientConfig = {**timeouts, "connect_timeout": CONNECT_TIMEOUT, "allow_http": True}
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
    # Disable bulk deletion, because some S3-compatible servers do not implement it.
    return S3Store(name, disable_bulk_delete=True, client_options=options, retry_config=RETRY)


def _check_endpoints(scheme: str) -> None:
    for variable in _ENDPOINT_VARIABLES[scheme]:
        if endpoint := os.environ.get(variable):
            # Reading `url.port` raises ValueError if the port is not a number. Suppress it, so that the clearer
            # error below is raised instead.
            with suppress(ValueError):
                url = urlsplit(endpoint)
                if url.scheme in {"http", "https"} and url.hostname and url.port != 0:
                    continue
            raise ObjectStoreError(
                f"{variable} must be http://host:port or https://host:port, got {endpoint!r}"
            )


def _describe(error: Exception) -> str:
    """Reduce an obstore error, which ends in a multi-line dump of the Rust error, to one line."""
    summary, _, dump = str(error).partition("\n\nDebug source:")
    cause = _NETWORK_CAUSE.search(dump)
    return " ".join(summary.split()) + (f" ({cause[0]})" if cause else "")
