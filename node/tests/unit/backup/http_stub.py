"""An HTTP server with scripted responses."""

import ssl
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer


@dataclass(frozen=True)
class Request:
    line: str
    authorization: str
    body: bytes
    is_conditional: bool = False


@contextmanager
def http_stub(
    respond: Callable[[Request], tuple[int, bytes]], tls: ssl.SSLContext | None = None
) -> Iterator[tuple[str, list[Request]]]:
    """Run an HTTP server that answers each request with `respond(request)`.

    Yield the server's URL and a list that collects the requests.
    """
    requests: list[Request] = []

    class Handler(BaseHTTPRequestHandler):
        def handle_request(self) -> None:
            content = self.rfile.read(int(self.headers.get("Content-Length", "0")))
            request = Request(
                self.requestline,
                self.headers.get("Authorization", ""),
                content,
                "If-None-Match" in self.headers,
            )
            requests.append(request)
            status, body = respond(request)
            self.send_response(status)
            self.send_header("Content-Length", str(len(body)))
            self.send_header("ETag", '"etag"')
            self.end_headers()
            self.wfile.write(b"" if self.command == "HEAD" else body)

        do_GET = do_HEAD = do_PUT = do_POST = do_DELETE = handle_request  # noqa: N815

        def log_message(self, *_: object) -> None:
            pass

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        if tls is not None:
            server.socket = tls.wrap_socket(server.socket, server_side=True)
        thread = threading.Thread(target=server.serve_forever, args=(0.01,))
        thread.start()
        try:
            yield f"{'https' if tls else 'http'}://127.0.0.1:{server.server_port}", requests
        finally:
            server.shutdown()
            thread.join()
