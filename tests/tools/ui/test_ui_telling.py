"""The page says nothing that is not so, and hides nothing that the user has asked for."""

from __future__ import annotations

import json
import re
import time
from pathlib import Path

import pytest
from playwright.sync_api import Browser, Route, expect

from pyetcd import Client, connect
from tests.clusters.cluster import Cluster, until
from tests.clusters.programs import OURS
from tests.explore.explore_data import contents, fill
from tests.server.archive.archive_tools import fetched
from tests.tools.ui.browser import Tab
from tests.tools.ui.ui_harness import SECONDS, Ui


@pytest.fixture(scope="module")
def kind() -> str:
    return OURS


def test_an_import_shows_what_differs_and_remembers_what_was_unticked(tab: Tab, root: Client) -> None:
    items = {f"k{number:03}": "old" for number in range(250)}
    fill(root, {key.encode(): b"old" for key in items})
    tab.visit("import")
    tab.compare("keys.json", json.dumps(items | {"k230": "new", "k240": "new"}).encode())
    expect(tab.rows).to_contain_text(["k230", "k240"])
    expect(tab.rows).to_have_count(2)
    tab.field("Write k230").uncheck()
    tab.press("Write 1 key")
    tab.page.route("**/api/write_compared*", lambda route: route.abort(), times=1)
    tab.confirm("Write")
    tab.press("Compare again")
    expect(tab.field("Write k230")).not_to_be_checked()
    tab.field("Show").select_option("Same")
    expect(tab.rows.first).to_contain_text("k000")


def test_a_search_finds_escaped_text_and_deleted_keys(tab: Tab, root: Client) -> None:
    root.put("city", json.dumps({"name": "Москва"}))
    fill(root, {b"gone/one": b"", b"gone/two": b""})
    root.delete("gone/", prefix=True)
    for parameters, key in ({"text": "москва"}, "city"), ({"text": "e/tw", "layout": "deleted"}, "gone/two"):
        tab.visit("keys", **parameters)
        expect(tab.nodes).to_contain_text([key])
        expect(tab.nodes).to_have_count(1)


def test_the_tree_shows_a_linked_key_beyond_its_loaded_entries(tab: Tab, root: Client) -> None:
    fill(
        root, {b"/many/%04d" % number: b"" for number in range(600)} | {b"/many/z/deep": b"", b"/other": b""}
    )
    for key in "/many/0555", "/many/z/deep":
        tab.visit("key", key=key)
        expect(tab.main.locator(".node[aria-current]")).to_have_attribute("data-key", key)
        expect(tab.main.locator(".node[aria-current]")).to_be_in_viewport()


def test_only_its_own_button_takes_a_key_off_its_lease(tab: Tab, root: Client) -> None:
    root.put("k", "", ttl=600)
    tab.visit("key", key="k")
    tab.press("Time to live")
    with tab.requests() as sent:
        tab.field("Time to live in seconds").press("Enter")
    assert "save" not in sent
    tab.confirm("Keep for ever")
    assert root.get("k").lease == 0


def test_a_conflict_tells_of_an_ended_lease_and_shows_a_binary_value_whole(tab: Tab, root: Client) -> None:
    lease = root.leases.grant(600)
    root.put("k", bytes(range(256)) * 8 + b"the end", lease=lease)
    tab.visit("key", key="k")
    tab.press("Edit")
    tab.field("Value").fill("00")
    root.leases.revoke(lease)
    tab.press("Save", tab.dialog)
    expect(tab.dialog).to_contain_text("This key is gone, and its lease has ended")
    expect(tab.dialog).to_contain_text("the end")


def test_changes_goes_on_after_another_view_or_says_that_it_has_missed_events(tab: Tab, root: Client) -> None:
    tab.visit("changes", prefix="/feed/")
    tab.sees("Live")
    root.put("/feed/a", "")
    expect(tab.rows).to_have_count(1)
    tab.visit("import")
    root.put("/feed/b", "")
    tab.follow("Changes")
    expect(tab.rows).to_contain_text(["/feed/b", "/feed/a"])
    tab.visit("import")
    root.put("/feed/c", "")
    root.compact(root.put("/other", "").revision)
    tab.follow("Changes")
    tab.sees("may have been missed")
    expect(tab.rows).to_have_count(2)


def test_an_export_refuses_an_empty_prefix_and_can_leave_out_binary_keys(tab: Tab, root: Client) -> None:
    tab.visit("keys", prefix="/e/")
    tab.press("Export")
    tab.press("Download", tab.dialog)
    expect(tab.dialog.get_by_role("alert")).to_contain_text("nothing to export")
    fill(root, {b"/e/text": b"1", b"/e/bytes": b"\xff"})
    tab.field("Format").select_option("JSON")
    tab.dialog.get_by_label("not text").check()
    with tab.page.expect_download() as download:
        tab.press("Download", tab.dialog)
    assert json.loads(download.value.path().read_text()) == {"/e/text": "1"}
    expect(tab.dialog).to_contain_text("left out /e/bytes")


def test_space_names_its_member_and_blames_free_pages(tab: Tab, root: Client) -> None:
    root.put("/small/a", "x" * 1000)
    root.put("/large", bytes(1_000_000))
    root.compact(root.put("/large", "").revision, physical=True)
    tab.visit("space")
    tab.sees("Database of default: ")
    tab.sees("Free pages take the most")


def test_space_follows_the_limits(tab: Tab) -> None:
    answers = iter(["first", "second"])

    def answer(route: Route) -> None:
        route.fulfill(body=json.dumps({"result": [next(answers)]}) + '\n{"end": true}\n')

    tab.page.route("**/api/limits*", answer, times=2)
    tab.visit("space")
    expect(tab.card("Limits")).to_contain_text("second")


def test_access_names_what_is_wrong_with_a_password_or_a_name_and_fits_a_phone(
    tab: Tab, root: Client
) -> None:
    tab.visit("access")
    tab.press("Set password", tab.row("ann").first)
    for label in "Password", "Password again":
        tab.field(label).fill("é" * 40)
    tab.press("Save", tab.dialog)
    expect(tab.dialog.get_by_role("alert")).to_contain_text("72 bytes, and this one has 80")
    root.auth.add_role("r" * 63)
    root.auth.grant_role("ann", "r" * 63)
    tab.page.set_viewport_size({"width": 360, "height": 760})
    tab.visit("access")
    tab.sees("r" * 63)
    assert tab.card("Users").evaluate("card => card.scrollWidth <= card.clientWidth")
    tab.page.set_viewport_size({"width": 1280, "height": 760})
    tab.press("New role")
    tab.field("Name").fill(" ")
    tab.press("Create", tab.dialog)
    expect(tab.dialog.get_by_role("alert")).to_contain_text("blank")


def test_a_session_explains_the_loss_of_its_password_and_keeps_its_notice_of_rights(
    browser: Browser, flags: list[str], root: Client
) -> None:
    with Ui(*flags, "--user=ann", "--password=ann-secret") as ui, Tab(browser, ui) as tab:
        tab.sees("Signed in as ann")
        tab.page.route("**/api/rights*", lambda route: route.abort(), times=1)
        tab.visit("leases")
        tab.sees("All other keys are hidden")
        root.auth.change_password("ann", "another")
        tab.visit("keys")
        expect(tab.main).to_contain_text("If its password has changed, restart etcdctl ui")
    assert contents(root) == {}


def test_a_page_that_opens_without_a_quorum_does_not_claim_that_the_cluster_has_just_worked(
    browser: Browser, tmp_path: Path
) -> None:
    quick = {"heartbeat_interval": 20, "election_timeout": 200, "unsafe_no_fsync": True, "bcrypt_cost": 4}
    with Cluster(tmp_path, [OURS] * 2, **quick) as cluster:
        survivor, lost = cluster.members
        with connect(survivor.client_url, timeout=SECONDS) as client:
            client.auth.add_user("root", "secret")
            client.auth.grant_role("root", "root")
            client.auth.enable()
        flags = f"--endpoints={survivor.client_url}", "--user=root:secret", "--command-timeout=1s"
        with Ui(*flags) as ui, Tab(browser, ui) as earlier:
            earlier.sees("2 of 2 members")
            earlier.page.goto("about:blank")
            lost.kill()
            killed = time.time()
            until(
                lambda: "\netcd_server_has_leader 0" in fetched(f"{survivor.client_url}/metrics"), "no leader"
            )
            until(lambda: time.time() > killed + 2, "the clock shows another time")
            banner = earlier.another().page.locator(".banner")
            expect(banner).to_contain_text("quorum")
            shown = set(re.findall(r"last worked at ([\d:]+)", banner.inner_text()))
            assert shown <= {time.strftime("%H:%M:%S", time.localtime(killed - ago)) for ago in range(-1, 60)}
