"""An S3 server in memory, whose responses a test can change."""

import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qs, urlsplit

import pytest
from tests.unit.backup.s3_server import set_environment


class Exchange(BaseHTTPRequestHandler):
    """One request. A fault either answers it, or lets `serve` do so."""

    protocol_version = "HTTP/1.1"
    objects: dict[str, bytes]
    uploads: dict[str, dict[int, bytes]]
    sent_bytes_max: int | None = None
    is_reply_lost = False

    def parse(self) -> None:
        url = urlsplit(self.path)
        self.key = url.path[1:].partition("/")[2]
        self.query = {name: one for name, (one,) in parse_qs(url.query, True).items()}
        self.body = self.rfile.read(int(self.headers.get("Content-Length", "0")))
        self.checksums = {n: v for n, v in self.headers.items() if n.startswith("x-amz-checksum-")}

    def answer(self, status: int, body: bytes = b"", headers: dict[str, str] | None = None) -> None:
        self.close_connection = True
        if self.is_reply_lost:
            return
        self.send_response(status)
        fixed = {"Content-Length": str(len(body)), "ETag": '"1"', "Connection": "close"}
        for name, value in (fixed | (headers or {})).items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(b"" if self.command == "HEAD" else body[: self.sent_bytes_max])

    def fail(self, status: int, code: str) -> None:
        self.answer(status, f"<Error><Code>{code}</Code></Error>".encode())

    def serve(self) -> None:
        if "list-type" in self.query:
            # Objects are one second apart, in the order of their creation.
            rows = (
                f"<Contents><Key>{key}</Key><Size>{len(data)}</Size>"
                f"<LastModified>2026-11-23T19:00:{second:02d}Z</LastModified></Contents>"
                for second, (key, data) in enumerate(self.objects.items())
            )
            self.answer(200, f"<ListBucketResult>{''.join(rows)}</ListBucketResult>".encode())
        elif "uploads" in self.query or "uploadId" in self.query:
            self._serve_upload()
        elif self.command == "PUT":
            if "If-None-Match" in self.headers and self.key in self.objects:
                self.fail(412, "PreconditionFailed")
            else:
                self.objects[self.key] = self.body
                self.answer(200)
        elif self.command == "DELETE":
            self.objects.pop(self.key, None)
            self.answer(204)
        elif (data := self.objects.get(self.key)) is None:
            self.fail(404, "NoSuchKey")
        elif wanted := self.headers.get("Range"):
            first = int(wanted.removeprefix("bytes=").partition("-")[0])
            content_range = f"bytes {first}-{len(data) - 1}/{len(data)}"
            self.answer(206, data[first:], {"Content-Range": content_range})
        else:
            self.answer(200, data)

    def _serve_upload(self) -> None:
        if "uploads" in self.query:
            self.uploads[self.key] = {}
            self.answer(200, b"<Result><UploadId>1</UploadId></Result>")
        elif self.key not in self.uploads:
            self.fail(404, "NoSuchUpload")
        elif self.command == "PUT":
            self.uploads[self.key][int(self.query["partNumber"])] = self.body
            self.answer(200, headers=self.checksums)
        else:
            parts = self.uploads.pop(self.key)
            if self.command == "POST":
                self.objects[self.key] = b"".join(parts[number] for number in sorted(parts))
            self.answer(200, b'<Result><ETag>"1"</ETag></Result>')

    def log_message(self, *_: object) -> None:
        pass


@contextmanager
def faulty_store(
    monkeypatch: pytest.MonkeyPatch, respond: Callable[[Exchange], None]
) -> Iterator[dict[str, bytes]]:
    """Point the environment at a server that passes each request to `respond`. Yield its objects."""

    class Handler(Exchange):
        def handle_request(self) -> None:
            self.parse()
            respond(self)

        do_GET = do_HEAD = do_PUT = do_POST = do_DELETE = handle_request  # noqa: N815

    Handler.objects, Handler.uploads = {}, {}
    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        thread = threading.Thread(target=server.serve_forever, args=(0.01,))
        thread.start()
        keys = {"AWS_ACCESS_KEY_ID": "key", "AWS_SECRET_ACCESS_KEY": "secret"}
        endpoint = f"http://127.0.0.1:{server.server_port}"
        set_environment(monkeypatch, {**keys, "AWS_ENDPOINT_URL": endpoint})
        try:
            yield Handler.objects
        finally:
            server.shutdown()
            thread.join()
