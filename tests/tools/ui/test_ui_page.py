"""What holds in every view: sessions, text that stays text, the keyboard, contrast and small screens."""

from __future__ import annotations

import signal
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from urllib.request import urlopen

import pytest
from playwright.sync_api import Browser, Error, expect

from pyetcd import Client
from pyetcd.explore import IMPORT_BYTES_MAX
from tests.clusters.cluster import until
from tests.clusters.programs import OURS
from tests.interop.tls_servers import context
from tests.support.processes import freeze
from tests.tools.ui.browser import Tab
from tests.tools.ui.ui_harness import SECONDS, Ui

MARKUP = "<img src=x onerror=alert(1)>"
BROWSER_CONNECTIONS = 6  # to one server, for all tabs together
AUDIT = Path(__file__).with_name("audit.js").read_text()


@pytest.fixture(scope="module")
def kind() -> str:
    return OURS


def each_view(tab: Tab, root: Client, text: str) -> Iterator[str]:
    """Show all views, with `text` as a key and as its value. Yield when a view shows its data."""
    for view in "changes", "keys", "key", "history", "undo", "leases", "space", "import", "access", "cluster":
        tab.visit(view, key=text if view in ("key", "history") else "")
        if view == "changes":
            tab.sees("Live")
            root.put(text, text, ttl=600)
        elif view == "import":
            tab.compare("file.json", f'{{"{text}": "new {text}"}}'.encode())
        expected = {"access": "ann", "cluster": "leader"}.get(view, text)
        expect(
            tab.main.locator("td, pre, .node").filter(has_text=expected, visible=True).first
        ).to_be_visible()
        expect(tab.main.locator("progress, [role=alert]")).to_have_count(0)
        yield view


def test_the_session_survives_a_reload_but_does_not_pass_to_another_browser(
    tab: Tab, browser: Browser
) -> None:
    assert tab.ui.code not in tab.page.url
    tab.page.reload()
    tab.sees("Signed in as root")
    assert tab.page.context.cookies() == []
    with Tab(browser, tab.ui) as other:
        other.sees("already used")


def test_more_tabs_than_the_browser_has_connections_all_follow_changes(
    browser: Browser, flags: list[str], root: Client
) -> None:
    with Ui(*flags) as ui, Tab(browser, ui) as first:
        tabs = [first]
        for _ in range(BROWSER_CONNECTIONS):
            tabs[-1].visit("changes")
            tabs[-1].sees("Live")
            tabs.append(first.another())
        root.put("news", "for all")
        tabs[-1].visit("key", key="news")
        for tab in tabs:
            tab.sees("for all")


@pytest.mark.parametrize("width", [360, 1280])
def test_long_values_keep_a_row_low_and_show_where_they_differ(tab: Tab, root: Client, width: int) -> None:
    tab.page.set_viewport_size({"width": width, "height": 760})
    before = root.put("long", "é" * 500 + "earlier" + "x" * 500).revision
    root.put("long", "é" * 500 + "later" + "x" * 500)
    tab.visit("undo", prefix="long", revision=str(before))
    expect(tab.rows.locator("del, ins")).to_contain_text([f"…{'é' * 8}later", f"…{'é' * 8}earlier"])
    assert tab.rows.locator(".fields").bounding_box()["height"] < 50  # two lines
    assert tab.page.evaluate(AUDIT) == []


def test_markup_in_keys_and_values_stays_text(tab: Tab, root: Client) -> None:
    for view in each_view(tab, root, MARKUP):
        assert tab.main.locator("img").count() == 0, view
    with pytest.raises(Error, match="TrustedHTML"):
        tab.main.evaluate("main => main.innerHTML = '<b>bold</b>'")


@pytest.mark.parametrize(("scheme", "width"), [("dark", 360), ("light", 1280)])
def test_every_view_has_labels_and_contrast_and_fits(tab: Tab, root: Client, scheme: str, width: int) -> None:
    tab.page.emulate_media(color_scheme=scheme)
    tab.page.set_viewport_size({"width": width, "height": 760})
    for view in each_view(tab, root, "long" * 40):
        assert tab.page.evaluate(AUDIT) == [], view


def test_the_theme_can_be_switched(tab: Tab) -> None:
    tab.page.emulate_media(color_scheme="light")
    for scheme in "dark", "light":
        tab.field("Switch between light and dark").click()
        expect(tab.main).to_have_css("color-scheme", scheme)


def test_a_key_is_found_and_edited_by_keyboard(tab: Tab, root: Client) -> None:
    def hit(*keys: str) -> None:
        for key in keys:
            tab.page.keyboard.press(key)

    for key in "a", "b1", "b2":
        root.put(key, "")
    tab.visit("cluster")
    hit("2")
    tab.sees("3 keys")
    hit("/", "b", "Enter")
    tab.sees("2 keys found")
    hit("ArrowDown", "ArrowDown", "Enter")
    tab.sees("The value is empty")
    hit(*["Tab"] * 4, "Enter", "Escape")
    expect(tab.button("Edit")).to_be_focused()
    hit("Enter", "x", "Control+Enter")
    tab.sees("Version2")
    assert root.get("b2").value == b"x"


@pytest.mark.parametrize(
    "value", [b"a\r\nb\r\n", b"a\r\nb\nc\r", b"\xef\xbb\xbfa", b"\n a ", b"\0\xff", b'{"n":1.0e400}']
)
def test_the_editor_keeps_the_bytes_that_were_not_edited(tab: Tab, root: Client, value: bytes) -> None:
    root.put("k", value)
    tab.visit("key", key="k")
    tab.press("Edit")
    tab.confirm("Save")
    assert (root.get("k").value, root.get("k").version) == (value, 2)


def test_a_long_value_is_shown_whole_on_request(tab: Tab, root: Client) -> None:
    root.put("k", "line\n" * 2500 + "the end")
    tab.visit("key", key="k")
    tab.press("Show all 2,501 lines")
    tab.sees("the end")


def test_the_editor_asks_before_it_discards_text(tab: Tab) -> None:
    tab.visit("keys")
    tab.press("New key")
    tab.field("Value").fill("work")
    tab.page.once("dialog", lambda question: question.dismiss())
    tab.press("Cancel", tab.dialog)
    expect(tab.field("Value")).to_be_visible()
    tab.page.once("dialog", lambda question: question.accept())
    tab.confirm("Cancel")


def test_long_work_can_be_stopped_and_repeated(tab: Tab, root: Client) -> None:
    root.put("found", "")
    freeze(tab.ui.process)
    try:
        tab.visit("space")
        expect(tab.main.get_by_role("progressbar")).to_be_visible()
        tab.press("Stop")
        tab.sees("Stopped")
    finally:
        tab.ui.process.send_signal(signal.SIGCONT)
    tab.press("Try again")
    tab.sees("found")


def test_leaving_a_view_stops_its_work_in_the_cluster(tab: Tab, options: dict[str, str]) -> None:
    tls = context(None)
    tls.load_cert_chain(options["cert"], options["key"])

    def has_watchers(count: int) -> bool:
        with urlopen(f"{options['endpoints']}/metrics", context=tls, timeout=SECONDS) as metrics:
            return f"\netcd_debugging_mvcc_watcher_total {count}\n" in metrics.read().decode()

    for view, count in ("changes", 1), ("import", 0):
        tab.visit(view)
        until(partial(has_watchers, count), f"{count} watchers", SECONDS)


def test_a_file_past_the_limit_is_refused(tab: Tab, tmp_path: Path) -> None:
    with (tmp_path / "huge.json").open("wb") as file:
        file.truncate(IMPORT_BYTES_MAX + 1)
    tab.visit("import")
    tab.field("File").set_input_files(file.name)
    tab.press("Compare")
    tab.sees("The limit is")
