"""Tests of the runbook as the console renders it."""

import re

from raftkeeper.console.pages.runbook import PAGES, _to_html


def test_every_link_leads_to_a_page_and_a_section_that_exist() -> None:
    pages = {name: _to_html(file.read_text("utf-8")) for name, file in PAGES.items()}
    sections = 0
    for name, html in pages.items():
        assert "<a>" not in html, name
        for page, section in re.findall(r'href="(?:runbook\?page=([\w-]+))?#(.*?)"', html):
            assert f'id="{section}"' in pages[page or name], (name, page, section)
            sections += 1
    assert sections > 10


def test_link_to_a_page_that_is_not_included_names_its_file() -> None:
    html = _to_html("See [the sizes](../operating/sizing.md#space).")
    assert "the sizes (<code>docs/operating/sizing.md#space</code>)." in html
