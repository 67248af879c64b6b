"""Drives the page in Chromium."""

from __future__ import annotations

import os
import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from urllib.parse import urlencode, urlsplit

from playwright.sync_api import Browser, BrowserContext, Locator, Page, Request, expect, sync_playwright

from tests.tools.ui.ui_harness import SECONDS, Ui

CHROMIUM = shutil.which(os.environ.get("CHROMIUM", "chromium"))
NO_CHROMIUM = "Chromium is missing: install Debian's package chromium, or set CHROMIUM to the program"

expect.set_options(timeout=SECONDS * 1000)


@contextmanager
def chromium() -> Iterator[Browser]:
    """While this is open, Playwright occupies the thread's event loop."""
    assert CHROMIUM, NO_CHROMIUM
    flags = ["--disable-gpu", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"]
    with (
        sync_playwright() as playwright,
        playwright.chromium.launch(executable_path=CHROMIUM, args=flags) as browser,
    ):
        yield browser


class Tab:
    """The page in `profile` or in a new one. Controls are found by the names that a user sees."""

    def __init__(self, browser: Browser, ui: Ui, profile: BrowserContext | None = None) -> None:
        self.ui = ui
        self.page: Page = (profile or browser.new_context(viewport={"width": 1280, "height": 760})).new_page()
        self.page.set_default_timeout(SECONDS * 1000)
        self.errors: list[object] = []
        self.page.on("pageerror", lambda error: self.errors.append(error))
        self.main = self.page.locator("main")
        self.rows = self.main.locator("tbody tr")
        self.nodes = self.main.locator(".tree .node:visible")
        self.dialog = self.page.locator("dialog[open]").last
        self.page.goto(ui.origin if profile else ui.address)
        self.main.locator("h1").wait_for()

    def __enter__(self) -> Tab:
        return self

    def __exit__(self, *_: object) -> None:
        self.page.context.close()

    def another(self) -> Tab:
        """Open the page in another tab of this profile."""
        return Tab(self.page.context.browser, self.ui, self.page.context)

    def visit(self, view: str, **parameters: str) -> None:
        """Go to a view's address, and return once the previous view has gone."""
        self.page.evaluate(
            """hash => {
                document.querySelectorAll("dialog, #toasts p").forEach((each) => each.remove());
                history.pushState(null, "", hash);
                dispatchEvent(new Event("hashchange"));
            }""",
            f"#/{view}?{urlencode(parameters)}",
        )

    def button(self, name: str, within: Locator | None = None) -> Locator:
        return (within or self.main).get_by_role("button", name=name, exact=True)

    def press(self, name: str, within: Locator | None = None) -> None:
        self.button(name, within).click()

    def confirm(self, name: str) -> None:
        """Press a dialog's button, and wait until the dialog has closed."""
        self.press(name, self.dialog)
        expect(self.dialog).to_have_count(0)

    def follow(self, name: str) -> None:
        self.page.get_by_role("link", name=name, exact=True).first.click()

    def field(self, label: str) -> Locator:
        return self.page.get_by_label(label, exact=True)

    def row(self, text: str) -> Locator:
        return self.rows.filter(has_text=text)

    def node(self, name: str) -> Locator:
        return self.nodes.filter(has=self.page.get_by_text(name, exact=True))

    def card(self, title: str) -> Locator:
        return self.page.locator("section", has=self.page.get_by_role("heading", name=title))

    def sees(self, text: str) -> None:
        expect(self.page.locator("body")).to_contain_text(text)

    def undo(self, phrase: str) -> None:
        """Confirm the open dialog of an undo."""
        self.field(f"Type {phrase} to confirm").fill(phrase)
        self.confirm("Undo")

    @contextmanager
    def requests(self) -> Iterator[list[str]]:
        """Collect the names of the actions that the page starts because of the block."""
        sent: list[str] = []

        def note(request: Request) -> None:
            sent.append(urlsplit(request.url).path.removeprefix("/api/"))

        self.page.on("request", note)
        yield sent
        with self.page.expect_response("**/logo.svg"):  # the earlier requests are reported before it
            self.page.evaluate("fetch('logo.svg')")
        self.page.remove_listener("request", note)

    def download(self) -> Path:
        with self.page.expect_download() as download:
            self.confirm("Download")
        return download.value.path()

    def compare(self, name: str, content: bytes) -> None:
        self.field("File").set_input_files({"name": name, "mimeType": "text/plain", "buffer": content})
        self.press("Compare")
