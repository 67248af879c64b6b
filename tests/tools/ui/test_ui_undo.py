"""Undo on the page, for a Go member beside a replica that keeps an encrypted archive in a bucket."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import ExitStack, closing
from typing import NamedTuple

import pytest
from playwright.sync_api import Browser, expect

from pyetcd import Client, connect
from tests.clusters.cluster import until
from tests.clusters.programs import GO, executable
from tests.explore.explore_data import contents, fill
from tests.interop.servers import Etcd, RealEtcd, free_port
from tests.server.archive.archive_tools import archived
from tests.server.archive.bucket_servers import moto
from tests.tools.ui.browser import Tab
from tests.tools.ui.ui_harness import SECONDS, Ui


class Site(NamedTuple):
    tab: Tab
    root: Client
    ann: Client
    bob: Client

    def open(self, view: str, **parameters: str) -> None:
        """Visit a view once the archive has all changes."""
        revision = self.root.put("/mark", "").revision
        ask = """async (revision) => {
            const { call } = await import("./api.js");
            return (await call("authors", { keys: ["/mark"], revisions: [revision] })).texts[0];
        }"""
        until(lambda: "by root" in self.tab.page.evaluate(ask, revision), "all is archived", SECONDS)
        self.root.delete("/mark")
        self.tab.visit(view, **parameters)

    def undo_row(self, text: str) -> None:
        self.tab.card("Latest changes").locator("tr", has_text=text).get_by_text("Undo this").click()


@pytest.fixture(scope="module")
def shared_site(browser: Browser, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    path, shared = tmp_path_factory.mktemp("site"), {"bcrypt_cost": 4, "unsafe_no_fsync": True}
    (path / "key").write_text("ab" * 32)
    (path / "far").mkdir()
    with (
        moto(path) as bucket,
        closing(RealEtcd(executable(GO), path, **shared)) as voter,
        ExitStack() as stack,
    ):
        place, ports = bucket.new_place(), (free_port(), free_port())
        peer_url = f"http://127.0.0.1:{ports[1]}"
        with connect(voter.client_url, timeout=SECONDS) as client:
            client.cluster.add([peer_url], learner=True)
            members = f"default={voter.peer_url},far={peer_url}"
            joining = {"name": "far", "initial_cluster": members, "initial_cluster_state": "existing"}
            archive = {"archive": place, "archive_interval": "200ms", "archive_key_file": path / "key"}
            replica = Etcd(path / "far", ports, replica=True, **joining, **archive, **shared)
            archived(stack.enter_context(closing(replica)).client_url)
            for user in "root", "ann", "bob":
                client.auth.add_user(user, "secret")
                client.auth.grant_role(user, "root")
            client.auth.enable()
        users = [
            stack.enter_context(connect(voter.client_url, user=user, password="secret", timeout=SECONDS))
            for user in ("root", "ann", "bob")
        ]
        flags = f"--endpoints={voter.client_url}", f"--from={place}", f"--archive-key-file={path / 'key'}"
        with Ui(*flags, "--user=root:secret", "--write") as ui, Tab(browser, ui) as tab:
            yield Site(tab, *users)


@pytest.fixture
def site(shared_site: Site) -> Iterator[Site]:
    shared_site.root.delete("", prefix=True)
    yield shared_site
    assert shared_site.tab.errors == []


def test_undoing_a_row_keeps_later_work_and_the_unticked_keys(site: Site) -> None:
    tab, root, ann, bob = site
    fill(ann, dict.fromkeys([b"/db/host", b"/db/port", b"/db/pool", b"/db/old"], b"1"))
    ann.delete("/db/old")
    bob.delete("/db/", prefix=True)
    fill(ann, {b"/db/host": b"2", b"/db/replica": b"2"})
    site.open("undo", prefix="/db/")
    expect(tab.rows.filter(has_text="deleted")).to_contain_text(["by bob", "by ann"])
    site.undo_row("by bob")
    expect(tab.row("stays")).to_contain_text("by ann")
    tab.field("Undo /db/pool").uncheck()
    tab.press("Undo")
    expect(tab.dialog).to_contain_text("1 to bring back")
    tab.confirm("Undo")
    tab.sees("Left out 1 key that has changed since: /db/host")
    assert contents(root) == {b"/db/host": b"2", b"/db/port": b"1", b"/db/replica": b"2"}


def test_a_loop_is_one_row_without_the_deletion_of_another_user(site: Site) -> None:
    tab, root, ann, bob = site
    keys = [b"/job/%02d" % number for number in range(12)]
    fill(ann, dict.fromkeys(keys, b""))
    for key in keys:
        (ann if key == keys[5] else bob).delete(key)
    site.open("undo", prefix="/job/")
    site.undo_row("deleted 11 keys")
    tab.press("Undo")
    tab.confirm("Undo")
    assert sorted(contents(root)) == keys[:5] + keys[6:]


def test_a_key_that_differs_only_by_an_ended_lease_is_named_and_not_restored(site: Site) -> None:
    tab, root, ann, bob = site
    lease = root.leases.grant(600)
    for key in "/ttl/same", "/ttl/value":
        ann.put(key, "1", lease=lease)
    mistake = fill(bob, {b"/ttl/same": b"1", b"/ttl/value": b"2"})
    root.leases.revoke(lease)
    site.open("undo", revisions=str(mistake))
    tab.press("Undo")
    tab.dialog.get_by_label("Also restore 1 key").check()
    tab.confirm("Undo")
    tab.sees("Left out 1 key whose lease has ended: /ttl/same")
    assert (root.get("/ttl/same").mod_revision, root.get("/ttl/value").value) == (mistake, b"1")


def test_compacted_changes_have_their_authors_and_are_undone_from_the_archive(site: Site) -> None:
    tab, root, ann, bob = site
    lease = root.leases.grant(600)
    service = f"/svc/web/{lease:x}"
    ann.put(service, "up", lease=lease)
    before = ann.put("/svc/config", "1").revision
    mistake = bob.delete("/svc/", prefix=True).revision
    ann.put("/svc/new", "1")
    root.compact(root.put("/other", "").revision)
    site.open("history", key="/svc/new")
    expect(tab.main.locator(".pane section")).to_contain_text("by ann")
    tab.sees("The archive may have older ones")
    tab.visit("undo", prefix="/svc/", revision=str(before))
    expect(tab.row("is deleted")).to_contain_text("by ann")
    tab.visit("undo", revisions=str(mistake))
    expect(tab.row("named like a lock")).to_contain_text(service)
    tab.press("Undo")
    tab.dialog.get_by_label("Also restore these").check()
    tab.confirm("Undo")
    assert contents(root) == {
        service.encode(): b"up",
        b"/svc/config": b"1",
        b"/svc/new": b"1",
        b"/other": b"",
    }
