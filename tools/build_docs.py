"""Build the documentation site into build/docs/site with Zensical (`make docs`).

The documents are written to be read in the repository, so they link to files outside docs/. This script copies them
to a staging directory with the same layout, and adds a page for each linked source file or directory. All links
then point within the site, so Zensical's strict mode can detect broken ones.

The navigation is read from docs/README.md, so that the index and the site cannot differ.
"""

import json
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parents[1]

LINK = re.compile(r"(?<=\]\()(?!\w+:)[^)#\s]+")
"""Matches the path of a relative Markdown link or image."""
CODE = re.compile(r"(^ *```.*?^ *```|`[^`\n]+`)", re.DOTALL | re.MULTILINE)
LIST_MARKER = re.compile(r" *(?:[-*]|\d+\.) +")
REMOTE_RESOURCE = re.compile(
    r'<(?:script|img|link)\b[^>]*(?:src|href)="(?:https?:)?//[^"]*"|class="mermaid"'
)
"""Matches HTML that loads a resource from another host.

This includes Mermaid diagrams, for which the theme would load a remote resource.
"""

IMAGES = {".svg", ".png"}
COLLECTIONS = ("docs/runbook",)
"""Directories whose pages are added to the navigation without being listed in docs/README.md."""
UNSEARCHED = "---\nsearch:\n  exclude: true\n---\n"


class DocumentationError(Exception):
    """The documents cannot be built into a complete site."""


class Staging:
    """A staging directory with a copy of the documents and of every file that they link to."""

    def __init__(self, root: Path, target: Path) -> None:
        self._root = root
        self._target = target
        self._pages: set[Path] = set()

    def add(self, source: Path) -> Path:
        """Stage a file or directory with everything that it links to, and return its staged path."""
        if source.is_dir() and (source / "README.md").exists():
            source /= "README.md"
        page = _page_of(source)
        # Strip leading dots from the path, because Zensical ignores hidden directories such as .github.
        staged = self._target.joinpath(
            *(part.lstrip(".") for part in page.relative_to(self._root).parts)
        )
        if page in self._pages:
            return staged
        self._pages.add(page)
        staged.parent.mkdir(parents=True, exist_ok=True)
        if source.suffix in IMAGES:
            shutil.copyfile(source, staged)
        else:
            staged.write_text(self._render(source, page), "utf-8")
        return staged

    def _render(self, source: Path, page: Path) -> str:
        title = f"{UNSEARCHED}# {source.relative_to(self._root)}\n\n"
        if source.is_dir():
            files = sorted(path for path in source.iterdir() if path.is_file())
            return title + self._relink(
                "".join(f"- [{_title(f)}]({f.name})\n" for f in files), page
            )
        text = source.read_text("utf-8")
        if source.suffix == ".md":
            return indent_lists(self._relink(text, page))
        return f"{title}``````{source.suffix.lstrip('.') or 'text'}\n{text}``````\n"

    def _relink(self, text: str, page: Path) -> str:
        def replace(link: re.Match[str]) -> str:
            linked = Path(os.path.normpath(page.parent / link[0]))
            if not (linked.is_relative_to(self._root) and linked.exists()):
                raise DocumentationError(
                    f"{page.relative_to(self._root)}: broken link to {link[0]}"
                )
            return os.path.relpath(
                self.add(linked), self._target / page.parent.relative_to(self._root)
            )

        parts = CODE.split(text)
        parts[::2] = [LINK.sub(replace, prose) for prose in parts[::2]]
        return "".join(parts)


def indent_lists(text: str) -> str:
    """Indent the content of list items by four spaces per nesting level.

    GitHub only requires the content to line up with the text after the list marker. Zensical requires four spaces.
    With less, it ends the list and restarts the numbering at the next item.
    """
    lines: list[str] = []
    columns = [0]  # for each open list item, the column at which its content starts
    fenced = False
    for line in text.splitlines():
        while line.strip() and len(line) - len(line.lstrip()) < columns[-1]:
            columns.pop()
        lines.append(("    " * (len(columns) - 1) + line[columns[-1] :]).rstrip())
        if line.lstrip().startswith("```"):
            fenced = not fenced
        elif not fenced and (marker := LIST_MARKER.match(line)):
            columns.append(marker.end())
    return "\n".join(lines) + "\n"


def _page_of(source: Path) -> Path:
    if source.is_dir():
        return source / "README.md"
    return source if source.suffix in {".md", *IMAGES} else source.with_name(f"{source.name}.md")


def _title(source: Path) -> str:
    if source.suffix != ".md":
        return source.name
    return source.read_text("utf-8").partition("\n")[0].removeprefix("# ")


def read_navigation(root: Path) -> list[dict[str, Any]]:
    """Return one section for each heading of docs/README.md, with the pages that it links to.

    Raises:
        DocumentationError: A page in docs/ is missing from the navigation.
    """
    index = root / "docs" / "README.md"
    listed = {index}
    navigation: list[dict[str, Any]] = [
        {"Home": [{"Overview": "README.md"}, {"Contents": "docs/README.md"}]}
    ]
    for section in index.read_text("utf-8").split("\n## ")[1:]:
        entries: list[Any] = []
        for title, link in re.findall(r"^- \[([^]]+)\]\(([^)#]+)\)", section, re.MULTILINE):
            page = _page_of(Path(os.path.normpath(index.parent / link)))
            is_collection = page.parent.relative_to(root).as_posix() in COLLECTIONS
            pages = (
                [page, *sorted(set(page.parent.glob("*.md")) - {page})] if is_collection else [page]
            )
            listed.update(pages)
            names = [each.relative_to(root).as_posix() for each in pages]
            entries.append({title: names if is_collection else names[0]})
        navigation.append({section.partition("\n")[0]: entries})
    if unlisted := sorted(set(index.parent.rglob("*.md")) - listed):
        missing = ", ".join(str(page.relative_to(root)) for page in unlisted)
        raise DocumentationError(
            f"pages are missing from the navigation ({missing}); add a list item for each to docs/README.md"
        )
    return navigation


def build(root: Path, output: Path) -> Path:
    """Build the site of the repository at `root`, and return its directory.

    Raises:
        DocumentationError: A link is broken, a page is unlisted, or a page loads a remote resource.
    """
    shutil.rmtree(output, ignore_errors=True)
    staging = Staging(root, output / "source")
    for page in (root / "README.md", *sorted((root / "docs").rglob("*.md"))):
        staging.add(page)
    shutil.copyfile(root / "docs" / "site.css", output / "source" / "site.css")
    navigation = read_navigation(root)
    config = output / "mkdocs.yml"
    settings = (root / "docs" / "site.yml").read_text("utf-8")
    config.write_text(f"{settings}nav: {json.dumps(navigation)}\n", "utf-8")
    command = [sys.executable, "-m", "zensical", "build", "--strict", "--config-file", str(config)]
    if subprocess.run(command, cwd=output, check=False).returncode:
        raise DocumentationError("Zensical failed; see its messages above")
    for html in sorted((output / "site").rglob("*.html")):
        if remote := REMOTE_RESOURCE.search(html.read_text("utf-8")):
            raise DocumentationError(f"{html} loads a remote resource: {remote[0]}")
    return output / "site"


def main() -> int:
    try:
        site = build(ROOT, ROOT / "build" / "docs")
    except DocumentationError as error:
        print(f"build_docs: {error}", file=sys.stderr)
        return 1
    print(f"The site is in {site}. To read it, run `make docs-serve`.")
    return 0


if __name__ == "__main__":
    sys.exit(main())
