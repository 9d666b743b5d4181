"""Drives the console in headless Chromium."""

import os
import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from axe_playwright_python.sync_playwright import Axe
from playwright.sync_api import Browser, Locator, Page, expect, sync_playwright

TIMEOUT_MS = 60_000
DESKTOP = {"width": 1360, "height": 900}
PHONE = {"width": 390, "height": 844}
CLICKS_MAX = 3

expect.set_options(timeout=TIMEOUT_MS)


@contextmanager
def launch_chromium() -> Iterator[Browser]:
    program = next(filter(None, map(shutil.which, ("chromium", "google-chrome"))), None)
    if program is None:
        pytest.skip("chromium not found. Install it with: apt-get install chromium")
    with sync_playwright() as playwright:
        flags = ["--disable-gpu", "--disable-quic", "--disable-background-networking"]
        yield playwright.chromium.launch(executable_path=program, args=flags)


def sign_in(browser: Browser, link: str) -> Page:
    page = browser.new_page(viewport=DESKTOP)
    page.set_default_timeout(TIMEOUT_MS)
    page.goto(link)
    expect(page.get_by_role("heading", name="Overview")).to_be_visible()
    return page


class Tab:
    """A browser tab that records errors and requests to other hosts, and counts the user's clicks."""

    def __init__(self, page: Page, url: str) -> None:
        self.page = page
        self.url = url
        self.problems: list[str] = []
        self._clicks = 0
        page.set_default_timeout(TIMEOUT_MS)
        page.on("console", lambda line: line.type == "error" and self.problems.append(line.text))
        page.on("pageerror", lambda error: self.problems.append(str(error)))
        page.on("request", lambda sent: sent.url.startswith(url) or self.problems.append(sent.url))

    def open(self, target: str = "") -> None:
        """Open a page, and start counting clicks from there."""
        self.page.goto(self.url + target)
        self._clicks = 0

    def click(self, name: str, role: str = "link", within: Locator | None = None) -> None:
        """Click the first element with this name. At most CLICKS_MAX clicks are allowed after `open`."""
        self._clicks += 1
        assert self._clicks <= CLICKS_MAX
        (within or self.page).get_by_role(role, name=name, exact=True).first.click()  # type: ignore[arg-type]
        self.page.wait_for_load_state()

    def rows(self, table: str) -> Locator:
        return self.page.get_by_role("table", name=table, exact=True).locator("tbody tr")

    def review(self, name: str) -> None:
        """Check the page for serious accessibility violations and horizontal overflow.

        The check runs at desktop size with the light theme, and at phone size with the dark theme.
        If RAFTKEEPER_SCREENSHOTS names a directory, it runs for all four combinations and saves a
        screenshot of each there.
        """
        directory = os.environ.get("RAFTKEEPER_SCREENSHOTS")
        variants = [("dark", PHONE), ("light", DESKTOP)]
        if directory:
            variants[:0] = [("light", PHONE), ("dark", DESKTOP)]
        for theme, size in variants:
            self.page.emulate_media(color_scheme=theme)  # type: ignore[arg-type]
            self.page.set_viewport_size(size)  # type: ignore[arg-type]
            # Pause the page's live updates, because the axe accessibility checker cannot check elements that are
            # replaced while it runs.
            with self._paused():
                result = Axe().run(self.page).response
            if directory:
                file = Path(directory, f"{name}-{size['width']}-{theme}.png")
                self.page.screenshot(path=file, full_page=size is DESKTOP)
            serious = [
                (violation["id"], [node["html"] for node in violation["nodes"]])
                for violation in result["violations"]
                if violation["impact"] in {"serious", "critical"}
            ]
            assert serious == [], f"{name}, {theme}"
            assert self.page.evaluate("document.documentElement.scrollWidth") <= size["width"], name

    @contextmanager
    def _paused(self) -> Iterator[None]:
        toggle = "document.querySelector('[data-action=pause]')?.click()"
        self.page.evaluate(toggle)
        expect(self.page.locator("#live.htmx-request")).to_have_count(0)
        yield
        self.page.evaluate(toggle)
