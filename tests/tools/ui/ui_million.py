"""Measures `etcdctl ui` on a million keys. Fails if a view takes over 1 s or the process over 150 MB."""

from __future__ import annotations

import argparse
import re
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory

from pyetcd import connect
from pyetcd.client.txn import put, when
from tests.clusters.cluster import Cluster
from tests.clusters.programs import GO, OURS
from tests.tools.ui.browser import Tab, chromium
from tests.tools.ui.ui_harness import SECONDS, Ui

FOLDERS = KEYS_PER_FOLDER = 1000
VIEW_SECONDS_MAX = 1.0
MEGABYTES_MAX = 150
SCAN_MS = 900_000
# Playwright's own waits poll too seldom for a measurement.
SHOWN = """async ([selector, count]) => {
    const deadline = Date.now() + 60_000;
    while (document.querySelectorAll(selector).length < count) {
        if (Date.now() > deadline) throw new Error(document.body.innerText);
        await new Promise(requestAnimationFrame);
    }
}"""


def fill(endpoint: str) -> None:
    with connect(endpoint, timeout=SECONDS) as client:
        for folder in range(FOLDERS):
            puts = (put(f"/data/{folder:03}/{index:03}", "v" * 100) for index in range(KEYS_PER_FOLDER))
            client.txn(when().then(*puts))


@contextmanager
def timed(what: str, times: list[float]) -> Iterator[None]:
    began = time.monotonic()
    yield
    times.append(time.monotonic() - began)
    print(f"{what:32}{times[-1]:7.2f} s", flush=True)


def first_views(tab: Tab) -> list[float]:
    times: list[float] = []
    with timed("the page, with Cluster", times):
        tab.page.reload(wait_until="commit")  # the browser caches nothing
        tab.page.evaluate(SHOWN, ["tbody tr", 1])
    for what, view, parameters, selector in (
        ("Key", "key", {"key": "/data/500/500"}, "pre"),
        ("Keys: the top of the tree", "keys", {}, ".node"),
        ("Keys: 1,000 folders", "keys", {"prefix": "/data/"}, ".node"),
        ("Keys: the flat list", "keys", {"layout": "flat"}, ".node"),
    ):
        with timed(what, times):
            tab.visit(view, **parameters)
            tab.page.evaluate(SHOWN, [selector, 1])
    with timed("Keys: scrolling on", times):
        tab.page.evaluate("document.querySelector('.tree').scrollTo(0, 1e6)")
        tab.page.evaluate(SHOWN, [".node", 101])
    return times


def read_everything(tab: Tab) -> None:
    tab.page.set_default_timeout(SCAN_MS)
    for view, result in ("space", "takes the most"), ("keys", "1 key found"):
        with timed(f"{view}: reading all keys", []):
            tab.visit(view, prefix="/data/", text="999/999")
            tab.main.get_by_text(result).first.wait_for()
    tab.visit("keys")
    tab.press("Export")
    with timed("exporting all keys", []), tab.page.expect_download() as download:
        tab.press("Download", tab.dialog)
    assert download.value.path().read_bytes().count(b'"key"') == FOLDERS * KEYS_PER_FOLDER
    tab.confirm("Close")  # the warning about the file's size


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("server", nargs="?", choices=[OURS, GO], default=OURS)
    kind = parser.parse_args().server
    with (
        TemporaryDirectory() as directory,
        Cluster(Path(directory), [kind], max_txn_ops=KEYS_PER_FOLDER) as cluster,
    ):
        endpoint = cluster.leader().client_url
        fill(endpoint)
        with timed("starting etcdctl ui", []):
            ui = Ui(f"--endpoints={endpoint}")
        with ui, chromium() as browser, Tab(browser, ui) as tab:
            times = first_views(tab)
            read_everything(tab)
            status = Path(f"/proc/{ui.process.pid}/status").read_text()
    megabytes = int(re.search(r"VmHWM:\s*(\d+)", status)[1]) * 1024 / 1e6
    print(f"{'peak memory of etcdctl ui':32}{megabytes:7.0f} MB")
    return int(max(times) > VIEW_SECONDS_MAX or megabytes > MEGABYTES_MAX)


if __name__ == "__main__":
    sys.exit(main())
