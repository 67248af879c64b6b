"""Each confirmation names what will change, only that changes, and no typed text is lost.

The members are pyetcd and Go etcd, with TLS and authentication.
"""

from __future__ import annotations

import json

from playwright.sync_api import expect

from pyetcd import Client
from tests.explore.explore_data import contents, fill
from tests.tools.ui.browser import Tab


def edit(tab: Tab, key: str, text: str) -> None:
    tab.visit("key", key=key)
    tab.press("Edit")
    tab.field("Value").fill(text)


def test_going_back_to_before_a_deletion_covers_only_its_keys(tab: Tab, root: Client) -> None:
    carts = {b"cart:%d" % number: b"full" for number in range(150)}
    root.compact(fill(root, carts))
    root.delete("cart:", prefix=True)
    root.put("invoice:2", "paid")
    tab.visit("undo")
    tab.card("Large deletions").get_by_role("link", name="Go back").click()
    tab.press("Undo")
    expect(tab.dialog).to_contain_text("every key that starts with cart:: 150 to bring back.")
    expect(tab.dialog).to_contain_text("and 142 more")
    tab.undo("cart:")
    assert contents(root) == carts | {b"invoice:2": b"paid"}


def test_going_back_to_before_the_change_of_one_key_covers_only_that_key(tab: Tab, root: Client) -> None:
    root.compact(root.put("/app/db", "old").revision)
    root.put("/app/db", "new")
    root.put("/app/db2", "other")
    tab.visit("undo")
    tab.row("changed").get_by_role("link", name="Go back").click()
    tab.press("Undo")
    expect(tab.dialog).to_contain_text("only the key /app/db: 1 to change back.")
    tab.undo("/app/db")
    assert contents(root) == {b"/app/db": b"old", b"/app/db2": b"other"}
    root.put("/app/db3", "later")
    tab.follow("Take this back")
    expect(tab.rows).to_contain_text(["changes back/app/db"])
    expect(tab.rows).to_have_count(1)


def test_an_undo_names_the_keys_that_it_deletes_and_those_that_it_leaves_out(tab: Tab, root: Client) -> None:
    lease = root.leases.grant(600)
    before = root.put("/u/session", "", lease=lease).revision
    root.leases.revoke(lease)
    root.put("/u/stray", "")
    tab.visit("undo", prefix="/u/", revision=str(before))
    tab.press("Undo")
    expect(tab.dialog).to_contain_text("To delete/u/stray")
    tab.undo("/u/")
    tab.sees("Left out 1 key whose lease has ended: /u/session")
    assert root.count() == 0


def test_deleting_a_prefix_names_its_keys(tab: Tab, root: Client) -> None:
    fill(root, {b"/app/db": b"", b"/app/db2": b"", b"/app/x": b""})
    tab.visit("keys", prefix="/app/db")
    tab.press("Delete keys")
    expect(tab.dialog.locator("pre")).to_have_text("/app/db\n/app/db2")


def test_a_held_key_does_not_confirm_the_conflict(tab: Tab, root: Client) -> None:
    root.put("k", "old")
    edit(tab, "k", "mine")
    root.put("k", "theirs")
    keyboard = tab.page.keyboard
    keyboard.down("Control")
    keyboard.down("Enter")
    tab.sees("Someone else changed this key")
    with tab.requests() as sent:
        keyboard.down("Enter")  # a repeat
        keyboard.up("Control")
        tab.button("Overwrite with yours", tab.dialog).focus()
        keyboard.down("Enter")
        keyboard.up("Enter")
    assert ("save" in sent, root.get("k").text) == (False, "theirs")
    keyboard.press("Control+Enter")
    expect(tab.dialog).to_have_count(0)
    assert root.get("k").text == "mine"


def test_the_editor_stays_however_often_the_user_refuses_to_discard(tab: Tab, root: Client) -> None:
    root.put("k", "old")
    edit(tab, "k", "work")
    for _ in range(3):  # no look at the page in between, which the browser would count as a user's action
        tab.page.once("dialog", lambda question: question.dismiss())
        with tab.page.expect_event("dialog"):
            tab.page.keyboard.press("Escape")
    expect(tab.field("Value")).to_have_value("work")
    tab.page.once("dialog", lambda question: question.accept())
    tab.page.keyboard.press("Escape")
    expect(tab.dialog).to_have_count(0)


def test_bytes_that_the_editor_cannot_hold_as_text_stay_bytes(tab: Tab, root: Client) -> None:
    root.put("k", b"a=1\r\nb=2\n")
    tab.visit("key", key="k")
    tab.press("Edit")
    tab.field("Format").select_option("text")
    expect(tab.dialog).to_contain_text("mixed line endings")
    expect(tab.field("Format")).to_have_value("bytes")
    tab.confirm("Save")
    assert (root.get("k").value, root.get("k").version) == (b"a=1\r\nb=2\n", 2)
    tab.sees("Version2")
    tab.press("Edit")
    tab.field("Value").fill("61 0d 0a")
    tab.field("Format").select_option("text")
    expect(tab.field("Value")).to_have_value("a\n")
    tab.confirm("Save")
    assert root.get("k").value == b"a\r\n"


def test_a_conflict_names_a_change_of_the_lease_and_what_becomes_of_it(tab: Tab, root: Client) -> None:
    lease = root.leases.grant(600)
    root.put("k", "same")
    edit(tab, "k", "mine")
    root.put("k", "same", lease=lease)
    tab.press("Save", tab.dialog)
    change = f"Only the lease changed, from none to {lease:016x}."
    expect(tab.card("Their change")).to_contain_text(change)
    tab.visit("history", key="k")
    tab.sees(change)
    tab.press("New key")
    tab.field("Key").fill("k")
    tab.press("Save", tab.dialog)
    expect(tab.dialog).to_contain_text(f"The key has the lease {lease:016x}. Your version keeps it")
    tab.confirm("Overwrite with yours")
    assert (root.get("k").value, root.get("k").lease) == (b"", lease)


def test_import_writes_only_what_was_compared_with_the_choices_in_sight(tab: Tab, root: Client) -> None:
    tab.visit("import")
    tab.compare("app.yaml", b"db:\n  host: x\n")
    for label, text in ("Prefix to add", "app:"), ("Separator", ":"):
        expect(tab.button("Write 1 key")).to_be_visible()
        tab.field(label).fill(text)
        expect(tab.button("Write 1 key")).to_have_count(0)
        tab.press("Compare")
    tab.press("Write 1 key")
    expect(tab.dialog).to_contain_text("Creates 1 keyapp:db:host")
    tab.confirm("Write")
    assert contents(root) == {b"app:db:host": b"x"}


def test_an_import_that_stops_says_how_far_it_came_and_is_compared_again(tab: Tab, root: Client) -> None:
    items = {f"a{number:03}": "" for number in range(300)} | {"b": "x" * 1_700_000, "c": ""}
    tab.visit("import")
    tab.compare("keys.json", json.dumps(items).encode())
    tab.press("Write 302 keys")
    tab.confirm("Write")
    tab.sees("b cannot be written")
    tab.sees("Stopped after 300 keys.")
    assert root.count() == 300
    tab.press("Compare again")
    tab.sees("2 new, 0 different, 300 same")


def test_an_empty_prefix_is_not_granted(tab: Tab, root: Client) -> None:
    root.auth.add_role("audit")
    tab.visit("access")
    tab.press("Grant permission", tab.row("audit"))
    key = tab.field("Key or prefix")
    with tab.requests() as sent:
        key.press("Enter")
    assert "grant_permission" not in sent
    assert "fill out" in key.evaluate("field => field.validationMessage")
    tab.field("Covers").select_option("all")
    tab.confirm("Grant")
    assert root.auth.permissions("audit") == [("read", b"\0", b"\0")]
    tab.press("Revoke all keys from role audit")
    expect(tab.dialog).to_contain_text("The role loses read on all keys. No user has this role.")
    tab.confirm("Revoke")
    assert root.auth.permissions("audit") == []
    root.auth.delete_role("audit")


def test_a_lease_that_gains_a_key_is_confirmed_again(tab: Tab, root: Client) -> None:
    lease = root.leases.grant(600)
    root.put("first", "", lease=lease)
    tab.visit("leases")
    tab.press("Revoke")
    tab.sees("This deletes 1 key.")
    root.put("second", "", lease=lease)
    tab.press("Revoke", tab.dialog)
    expect(tab.dialog.locator("pre")).to_have_text("first\nsecond")
    assert root.count() == 2
    tab.field(f"Type {lease:016x} to confirm").fill(f"{lease:016x}")
    tab.confirm("Revoke")
    assert root.count() == 0
