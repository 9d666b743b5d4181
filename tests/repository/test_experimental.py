"""Checks that the list of experimental features agrees with the labels in the help, the CRDs and the pages."""

import re

from tree import ROOT

REFERENCE = ROOT / "docs/reference"


def test_exactly_the_listed_features_are_labeled() -> None:
    policy = (REFERENCE / "versioning.md").read_text()
    rows = re.findall(
        r"^\| \[.*?\]\(([^)#]+).*\|(.*)\|(.*)\|$",
        policy.partition("## Experimental features")[2].partition("\n## ")[0],
        re.MULTILINE,
    )
    pages, commands, fields = zip(*rows, strict=True)

    # These two pages are generated from the help and from the CRDs' descriptions.
    sections = re.split(r"\n#+ ", (REFERENCE / "cli.md").read_text())
    labeled = {one.partition("\n")[0] for one in sections if "experimental" in one}
    assert labeled == set(re.findall("`(.+?)`", "".join(commands)))
    resources = (REFERENCE / "resources.md").read_text()
    labeled = set(re.findall(r"^\| `[\w.]*?(\w+)` .*experimental", resources, re.MULTILINE))
    assert labeled == set(re.findall("`(.+?)`", "".join(fields)))

    link = "versioning.md#experimental-features"
    assert [page for page in pages if link not in (REFERENCE / page).read_text()] == []
