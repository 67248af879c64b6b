"""Takes the pictures of docs/ui.md from a running cluster: `python -m tests.tools.ui.ui_pictures`.

With a directory as its argument, it also saves every view there in light, in dark and at a phone's width.
"""

from __future__ import annotations

import json
import sys
from io import BytesIO
from pathlib import Path
from random import Random
from tempfile import TemporaryDirectory

from PIL import Image
from playwright.sync_api import expect

from pyetcd import Client, connect
from tests.clusters.cluster import Cluster
from tests.clusters.programs import OURS
from tests.tools.ui.browser import Tab, chromium
from tests.tools.ui.ui_harness import Ui, pod

PICTURES = Path(__file__).parents[3] / "docs" / "assets" / "ui"
REVIEW = Path(sys.argv[1]) if sys.argv[1:] else None
UNUSED = ("moments", "editor", "deleted", "outage")  # by the docs
WIDTH, PHONE, HEIGHT = 1280, 390, 760
KEY = "/shop/config/checkout"
POD = "/registry/pods/default/web"
FILE = (
    b"currency: EUR\nlog-level: debug\nmotd: Free shipping this week\nsearch:\n  url: search.internal:9200\n"
)


def settings(replicas: int, timeout: str) -> str:
    database = {"host": "db.internal", "port": 5432, "tls": True}
    return json.dumps({"replicas": replicas, "timeout": timeout, "database": database})


def fill(client: Client) -> None:
    for _ in range(12):  # gives the autopilot something to do
        client.put("/jobs/state", bytes(1_000_000))
    client.compact(client.put("/jobs/state", "{}").revision)
    for folder, count, size in (
        ("catalog", 640, 900),
        ("carts", 310, 700),
        ("orders", 120, 1100),
        ("flags", 24, 9),
    ):
        for index in range(count):
            record = {"id": index, "kind": folder, "notes": "Lorem ipsum. " * ((size + index) // 13)}
            client.put(f"/shop/{folder}/{index:04}", json.dumps(record))
    for key, value in ("currency", "EUR"), ("log-level", "info"), ("motd", "Welcome"):
        client.put(f"/shop/{key}", value)
    for replicas, timeout in (2, "10s"), (4, "10s"), (6, "3s"):
        client.put(KEY, settings(replicas, timeout))
    client.put(POD, pod(b"shop/web:1.4"))
    for turn in range(60):
        client.put("/jobs/state", json.dumps({"turn": turn, "done": ["x" * 80] * 1000}))
    client.delete("/shop/orders/00", prefix=True)
    for index, queue in enumerate(["primary", "primary", "reindex"], 1):
        lease = client.leases.grant(120 * index)
        client.put(f"/shop/services/api-{index}", f"10.0.0.{index}:8080", lease=lease)
        client.put(f"/locks/{queue}/{lease:x}", f"api-{index}" if queue == "primary" else "", lease=lease)
    for user, role in ("root", "root"), ("checkout", "shop"), ("grafana", "viewer"):
        client.auth.add_user(user, "example")
        client.auth.add_role(role)
        client.auth.grant_role(user, role)
    for role, access, prefix in (
        ("shop", "readwrite", "/shop/"),
        ("shop", "readwrite", "/locks/"),
        ("viewer", "read", "/shop/config/"),
    ):
        client.auth.grant_permission(role, access, prefix, prefix=True)
    client.auth.enable()


def take(
    tab: Tab, name: str, text: str, scheme: str = "light", width: int = WIDTH, height: int = HEIGHT
) -> None:
    """Save a picture once the page shows `text` and has finished loading."""
    tab.sees(text)
    expect(tab.page.locator("progress")).to_have_count(0)

    def picture(scheme: str, width: int, *, whole: bool = False) -> bytes:
        tab.page.emulate_media(color_scheme=scheme)
        tab.page.set_viewport_size({"width": width, "height": height})
        return tab.page.screenshot(full_page=whole)

    if name not in UNUSED:
        Image.open(BytesIO(picture(scheme, width))).save(PICTURES / f"{name}.webp", lossless=True)
    for scheme, width in (("light", WIDTH), ("dark", WIDTH), ("light", PHONE)) if REVIEW else ():
        shown = picture(scheme, width, whole=not tab.dialog.count())
        (REVIEW / f"{name}-{scheme}-{width}.png").write_bytes(shown)
    tab.page.set_viewport_size({"width": WIDTH, "height": HEIGHT})


def tour(tab: Tab, client: Client, cluster: Cluster) -> None:
    tab.press("Check thoroughly")
    random = Random(1)
    for _ in range(50):
        client.range("/shop/catalog/00", prefix=True)  # to count as heavy, also on a slow machine
        for _ in range(random.randrange(10)):
            client.put(f"/shop/carts/{random.randrange(9):04}", "{}")
        for _ in range(random.randrange(30)):
            client.get(KEY)
        tab.page.wait_for_timeout(200)
    tab.sees("in all")
    take(tab, "cluster", "check at", height=1275)
    for view, text in ("leases", "api-3"), ("space", "takes the most"), ("access", "grafana"):
        tab.visit(view)
        take(tab, view, text)
    tab.visit("undo")
    take(tab, "moments", "Large deletions")
    tab.follow("Undo this")
    take(tab, "undo", "comes back")
    tab.visit("keys", prefix="/shop/")
    take(tab, "phone", "motd", width=PHONE)
    tab.visit("history", key=KEY)
    take(tab, "history", "created")
    tab.follow("Value")
    take(tab, "keys", "grafana")
    tab.press("Edit")
    tab.field("Value").fill(tab.field("Value").input_value().replace("6,", "8,"))
    take(tab, "editor", "Valid JSON")
    client.put(KEY, settings(6, "5s"))
    tab.press("Save", tab.dialog)
    take(tab, "conflict", "Someone else")
    tab.visit("import")
    tab.field("Prefix to add").fill("/shop/")
    tab.compare("shop.yaml", FILE)
    take(tab, "import", "1 new")
    tab.visit("changes")
    tab.sees("Live")
    for index in range(200, 202):
        client.put(f"/shop/orders/{index:04}", json.dumps({"cart": index, "state": "open"}))
        client.put(f"/shop/orders/{index:04}", json.dumps({"cart": index, "state": "paid", "total": 1990}))
    client.delete("/shop/motd")
    client.put("/shop/log-level", "debug")
    client.put(KEY, settings(8, "2s"))
    client.put(POD, pod(b"shop/web:1.5"))
    take(tab, "changes", "8 events", "dark")
    tab.follow("/shop/motd")
    tab.press("Deleted")
    tab.node("/shop/motd").click()
    take(tab, "deleted", "It had this value")
    if not REVIEW:
        return
    tab.visit("cluster")
    for member in (each for each in cluster.members if each.client_url not in client.endpoints):
        member.kill()
    tab.sees("No quorum")
    take(tab, "outage", "critical")


def main() -> None:
    if REVIEW:
        REVIEW.mkdir(parents=True, exist_ok=True)
    flags = {"quota_backend_bytes": 16_000_000, "unsafe_no_fsync": True, "bcrypt_cost": 4, "autopilot": True}
    with (
        TemporaryDirectory() as directory,
        Cluster(Path(directory), [OURS] * 3, archive=Path(directory, "archive"), **flags) as cluster,
    ):
        endpoint = cluster.leader().client_url
        with connect(endpoint) as client:
            fill(client)
        with (
            connect(endpoint, user="root", password="example") as client,
            Ui(f"--endpoints={endpoint}", "--user=root:example", "--write") as ui,
            chromium() as browser,
        ):
            tour(Tab(browser, ui), client, cluster)


if __name__ == "__main__":
    main()
