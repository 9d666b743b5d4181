"""Checks that the links, paths and make targets in Markdown files exist, and so do the pages that other files name."""

import re
from collections.abc import Iterator
from pathlib import Path

import yaml
from tree import ROOT, files, lines_of, name_of, tracked

# Paths that the documentation may mention although they are not in the repository. Each value explains why the path
# is absent.
UNTRACKED_PATHS = {
    "operator/__init__.py": "must not exist",
    "build/e2e/": "written by the end-to-end tests",
    "clickhouse.xml": "a key of the discovery ConfigMap",
    "hbase-site.xml": "a key of the discovery ConfigMap",
}
CODE_SUFFIXES = {
    ".py",
    ".pyi",
    ".rs",
    ".toml",
    ".yaml",
    ".yml",
    ".md",
    ".sh",
    ".json",
    ".xml",
}


def test_each_document_has_exactly_one_title() -> None:
    found = []
    for path in files(".md"):
        titles = [number for number, line in prose_lines(path) if line.startswith("# ")]
        if titles != [1]:
            found.append((name_of(path), titles))
    assert found == []


def test_no_wrapped_number_looks_like_a_list_item() -> None:
    """The site starts a list where the end of a sentence, such as "8081.", starts a line. Reword that sentence."""
    found = []
    for path in files(".md"):
        last_by_indent: dict[str, int] = {}
        for number, line in prose_lines(path):
            if marker := re.match(r"( *)(\d+)\. ", line):
                indent, item = marker[1], int(marker[2])
                if item not in {1, last_by_indent.get(indent, 0) + 1}:
                    found.append(f"{name_of(path)}:{number}")
                last_by_indent[indent] = item
    assert found == []


def test_relative_links_and_anchors_resolve() -> None:
    link = re.compile(r"\]\((?!\w+:)([^)#\s]*)(?:#([^)\s]+))?[^)]*\)")
    found = [
        f"{name_of(path)}:{number}: {file}#{heading}"
        for path in files(".md")
        for number, line in prose_lines(path)
        for file, heading in link.findall(line)
        if not link_resolves(path.parent / file if file else path, heading)
    ]
    assert found == []


def link_resolves(path: Path, heading: str) -> bool:
    if not path.exists() or not heading:
        return path.exists()
    titles = [line.lstrip("# ").lower() for _, line in prose_lines(path) if line.startswith("#")]
    return heading in {re.sub(r"[^\w -]", "", title).replace(" ", "-") for title in titles}


def test_pages_named_in_comments_and_messages_exist() -> None:
    """A page is named by its path from the root, also at the end of a URL, and may be followed by a section."""
    page = re.compile(r"\b(docs/[\w/-]+\.md)(?:#([\w-]+))?")
    named = [
        (f"{name_of(path)}:{number}", file, heading)
        for path in tracked()
        if path.suffix not in {".md", ".png"}
        for number, line in enumerate(path.read_text("utf-8", "replace").splitlines(), 1)
        for file, heading in page.findall(line)
    ]
    assert named
    assert [one for one in named if not link_resolves(ROOT / one[1], one[2])] == []


def test_tests_cited_in_the_security_policy_exist() -> None:
    cited = re.findall(r'\]\((\S+) "(\w+)"\)', (ROOT / "SECURITY.md").read_text("utf-8"))
    assert cited
    assert [
        name for path, name in cited if f" {name}(" not in (ROOT / path).read_text("utf-8")
    ] == []


def test_paths_in_backticks_exist() -> None:
    known = path_suffixes()
    absent = {
        path: f"{name_of(document)}:{number}"
        for document in files(".md")
        for number, line in prose_lines(document)
        for path in re.findall(r"`([\w./…-]+)`", line)
        if looks_like_a_path(path) and not is_path_suffix(path.rstrip("/"), known)
    }
    assert {path: at for path, at in absent.items() if path not in UNTRACKED_PATHS} == {}
    assert [path for path in UNTRACKED_PATHS if path not in absent] == [], "exemption not needed"


def path_suffixes() -> set[str]:
    """Return all trailing parts of the repository's paths, such as `b/c.py` and `c.py` for `a/b/c.py`.

    Each is included with and without `.py`.
    """
    ends = set()
    for path in tracked():
        parts = path.relative_to(ROOT).parts
        for last in range(1, len(parts) + 1):
            ends |= {"/".join(parts[first:last]) for first in range(last)}
    return ends | {end.removesuffix(".py") for end in ends}


def looks_like_a_path(text: str) -> bool:
    """Return whether text looks like a repository path, rather than an absolute path, placeholder or label name."""
    if text.startswith(("/", ".")) or re.search(r"[A-Z]{4}|^\d+/\d+$|^[\w-]+\.[\w.-]+/", text):
        return False
    return "/" in text or Path(text).suffix in CODE_SUFFIXES


def is_path_suffix(text: str, known: set[str]) -> bool:
    if "…" not in text:
        return text in known
    pattern = re.compile(re.escape(text).replace("…", ".*"))
    return any(pattern.fullmatch(path) for path in known)


def test_documented_make_targets_exist() -> None:
    target = "[a-z][a-z0-9-]*"
    targets = set(
        re.findall(rf"^({target}):", (ROOT / "Makefile").read_text("utf-8"), re.MULTILINE)
    )
    documented = {
        word: f"{name_of(document)}:{number}"
        for document in files(".md")
        for number, line, fenced in document_lines(document)
        for words in re.findall(
            f"{'^' if fenced else '`'}make ((?:{target}(?: +|(?=[`#]|$)))+)", line
        )
        for word in words.split()
    }
    assert documented, "no make target found in the documentation"
    assert {word: at for word, at in documented.items() if word not in targets} == {}


def document_lines(path: Path) -> Iterator[tuple[int, str, bool]]:
    """Yield each line's number, its text, and whether it is in a code block."""
    fenced = False
    for number, line in enumerate(lines_of(path), 1):
        if line.lstrip().startswith("```"):
            fenced = not fenced
        else:
            yield number, line, fenced


def prose_lines(path: Path) -> Iterator[tuple[int, str]]:
    """Yield the numbered lines outside code blocks."""
    return ((number, line) for number, line, fenced in document_lines(path) if not fenced)


def test_yaml_examples_parse() -> None:
    invalid = []
    for path in files(".md"):
        for block in re.findall(r"(?ms)^```yaml\n(.*?)^```", path.read_text(encoding="utf-8")):
            try:
                list(yaml.safe_load_all(block))
            except yaml.YAMLError as error:
                invalid.append((name_of(path), str(error)))
    assert invalid == []


def test_warning_about_older_znodes_names_kafka_on_one_page() -> None:
    """A reader who runs neither ClickHouse nor HBase would take a warning about only those for an all-clear.

    The other pages link to the warning. The command line's reference has it because it is generated from the help.
    """
    pages = {
        name_of(path)
        for path in files(".md")
        if "no tested procedure for Kafka" in " ".join(path.read_text("utf-8").split())
    }
    assert pages - {"docs/reference/cli.md"} == {"docs/operating/restoring-volumes.md"}
