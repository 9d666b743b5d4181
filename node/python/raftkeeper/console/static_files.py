"""The stylesheets, scripts and images, which are read once and served from memory."""

import hashlib
from pathlib import Path
from typing import Final

from aiohttp import web

from raftkeeper.console.options import ConsoleError

DIRECTORY: Final = Path(__file__).with_name("static")
LIBRARIES: Final = ("htmx.min.js", "uplot.js", "uplot.css")
CONTENT_TYPES: Final = {".css": "text/css", ".js": "text/javascript", ".svg": "image/svg+xml"}


class StaticFiles:
    """Serves the console's static files from memory.

    Construction raises ConsoleError if a browser library is missing.
    """

    def __init__(self) -> None:
        files = [file for file in DIRECTORY.rglob("*") if file.suffix in CONTENT_TYPES]
        self._contents = {file.name: file.read_bytes() for file in sorted(files)}
        if missing := [name for name in LIBRARIES if name not in self._contents]:
            raise ConsoleError(
                f"this build of RaftKeeper does not include {', '.join(missing)}",
                hint="in a source checkout, run `make engine`",
            )
        self.version = hashlib.sha256(b"".join(self._contents.values())).hexdigest()[:12]
        """A hash of the files' contents. It is added to their URLs, so that browsers can cache them indefinitely."""

    async def serve(self, request: web.Request) -> web.Response:
        name = request.match_info["name"]
        if name not in self._contents:
            raise web.HTTPNotFound
        return web.Response(
            body=self._contents[name],
            content_type=CONTENT_TYPES[Path(name).suffix],
            charset="utf-8",
            headers={"Cache-Control": "max-age=31536000, immutable"},
        )
