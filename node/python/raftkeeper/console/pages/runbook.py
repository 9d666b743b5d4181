"""Shows the runbook, which the package includes so that it is available during an outage and matches the release."""

from pathlib import Path
from typing import Final

from aiohttp import web
from markdown_it import MarkdownIt
from markupsafe import Markup

from raftkeeper.console.context import PageError
from raftkeeper.console.rendering import link, render

PAGES: Final = {file.stem: file for file in (Path(__file__).parents[1] / "runbook").glob("*.md")}

routes = web.RouteTableDef()


@routes.get("/runbook")
async def show_runbook(request: web.Request) -> web.Response:
    name = request.query.get("page", "README")
    if name not in PAGES:
        raise PageError(404, "No such page", "The runbook has no page with this name.")
    return render(request, "runbook.html", name=name, html=_to_html(PAGES[name].read_text("utf-8")))


def _to_html(text: str) -> Markup:
    """Render a page. A link to other documentation, which is not included, becomes plain text."""
    markdown = MarkdownIt("js-default")
    blocks = markdown.parse(text)
    for token in (token for block in blocks for token in block.children or ()):
        if token.type == "link_open":
            name = str(token.attrs["href"]).partition("#")[0].removesuffix(".md")
            token.attrs = {"href": link("runbook", page=name)} if name in PAGES else {}
    return Markup(markdown.renderer.render(blocks, markdown.options, {}))  # noqa: S704  raw HTML is disabled
