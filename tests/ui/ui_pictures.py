"""Takes the pictures of docs/ui.md from a running cluster: `python tests/ui/ui_pictures.py`."""

from __future__ import annotations

import json
import sys
from io import BytesIO
from pathlib import Path
from random import Random
from tempfile import TemporaryDirectory

sys.path.extend(str(Path(__file__).parents[1] / room) for room in (".", "clusters"))

from cluster import Cluster
from PIL import Image
from playwright.sync_api import expect
from programs import OURS
from ui_harness import CONFIG_MAP, Tab, Ui, chromium

from pyetcd import Client, connect

PICTURES = Path(__file__).parents[2] / "docs" / "assets" / "ui"
KEY = "/shop/config/checkout"
FILE = (
    b"currency: EUR\nlog-level: debug\nmotd: Free shipping this week\nsearch:\n  url: search.internal:9200\n"
)


def settings(replicas: int, timeout: str) -> str:
    database = {"host": "db.internal", "port": 5432, "tls": True}
    return json.dumps({"replicas": replicas, "timeout": timeout, "database": database}, indent=2)


def fill(client: Client) -> None:
    for folder, count, size in (
        ("catalog", 640, 900),
        ("carts", 310, 700),
        ("orders", 120, 1100),
        ("flags", 24, 9),
    ):
        for index in range(count):
            client.put(f"/shop/{folder}/{index:04}", "x" * (size + index))
    for key, value in ("currency", "EUR"), ("log-level", "info"), ("motd", "Welcome"):
        client.put(f"/shop/{key}", value)
    for replicas, timeout in (2, "10s"), (4, "10s"), (6, "3s"):
        client.put(KEY, settings(replicas, timeout))
    client.put("/registry/configmaps/default/demo", CONFIG_MAP)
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


def take(tab: Tab, name: str, text: str) -> None:
    """Save a picture once the page shows `text` and has finished loading."""
    tab.sees(text)
    expect(tab.page.locator("progress, [role=alert]")).to_have_count(0)
    picture = Image.open(BytesIO(tab.page.screenshot()))
    picture.save(PICTURES / f"{name}.webp", lossless=True)


def tour(tab: Tab, client: Client) -> None:
    random = Random(1)
    for _ in range(60):
        for _ in range(random.randrange(40)):
            client.put(f"/shop/carts/{random.randrange(9):04}", "{}")
        for _ in range(random.randrange(90)):
            client.get(KEY)
        tab.page.wait_for_timeout(200)
    take(tab, "cluster", "Healthy")
    for view, text in (
        ("keys", "motd"),
        ("history", "created"),
        ("leases", "api-3"),
        ("space", "catalog"),
        ("access", "grafana"),
        ("key", "grafana"),
    ):
        tab.visit(view, prefix="/shop/", key=KEY)
        take(tab, view, text)
    tab.press("Edit")
    tab.field("Value").fill(settings(8, "3s"))
    client.put(KEY, settings(6, "5s"))
    tab.press("Save", tab.dialog)
    take(tab, "conflict", "Someone else")
    tab.visit("import")
    tab.field("Prefix to add").fill("/shop/")
    tab.compare("shop.yaml", FILE)
    take(tab, "import", "1 new")
    tab.page.emulate_media(color_scheme="dark")
    tab.visit("changes", prefix="/shop/")
    tab.sees("Live")
    for index in range(200, 204):
        client.put(f"/shop/carts/{index:04}", json.dumps({"items": random.randrange(1, 9)}))
        client.put(f"/shop/orders/{index:04}", json.dumps({"cart": index, "state": "paid"}))
        client.delete(f"/shop/carts/{index:04}")
    take(tab, "changes", "12 events")
    tab.page.set_viewport_size({"width": 390, "height": 760})
    tab.visit("keys", prefix="/shop/")
    take(tab, "phone", "motd")


def main() -> None:
    with TemporaryDirectory() as directory, Cluster(Path(directory), [OURS] * 3) as cluster:
        endpoint = cluster.leader().client_url
        with connect(endpoint) as client:
            fill(client)
        with (
            connect(endpoint, user="root", password="example") as client,
            Ui(f"--endpoints={endpoint}", "--user=root:example", "--write") as ui,
            chromium() as browser,
        ):
            tour(Tab(browser, ui), client)


if __name__ == "__main__":
    main()
