"""Each view in Chromium, against pyetcd and real etcd, with TLS and authentication."""

from __future__ import annotations

import hashlib
import json
import re
import subprocess
from pathlib import Path

import pytest
from playwright.sync_api import Browser, expect

from pyetcd import Client, Compacted, EtcdError, connect
from pyetcd.proto.rpc_pb2 import NOSPACE, AlarmRequest, AlarmResponse
from tests.clusters.cluster import Cluster, until
from tests.clusters.conditions import hang_disk, preload
from tests.clusters.programs import GO, OURS
from tests.support.clusters.replicas import add_replica
from tests.tools.ui.browser import Tab
from tests.tools.ui.ui_harness import CONFIG_MAP, ETCDCTL, SECONDS, Ui, pod


def test_cluster_compacts_defragments_and_saves_a_snapshot(tab: Tab, root: Client) -> None:
    old = root.put("k", "old").revision
    root.put("k", "new")
    for index in range(3):
        root.put(f"large{index}", bytes(1_000_000))
    tab.visit("cluster")
    expect(tab.row("leader")).to_contain_text(root.maintenance.status().version)
    tab.sees(f"Revision{old + 4}")
    tab.press("Compact")
    tab.confirm("Compact")
    with pytest.raises(Compacted):
        root.get("k", revision=old)
    tab.press("Defragment")
    tab.confirm("Defragment")
    tab.press("Save snapshot")
    snapshot = tab.download().read_bytes()
    assert len(snapshot) > 3_000_000
    assert hashlib.sha256(snapshot[:-32]).digest() == snapshot[-32:]
    tab.sees("Puts per secondpeak")


def test_cluster_says_why_it_has_no_report(tab: Tab, kind: str) -> None:
    tab.visit("cluster")
    for title, of_go, of_ours in (
        ("Findings", " found.", " found."),
        ("Heaviest clients", "Go etcd does not report", "No connection is heavy"),
        ("Archive", "Go etcd keeps no archive", "Start members with --archive"),
        ("Autopilot", "Go etcd has no autopilot", "Start members with --autopilot"),
    ):
        expect(tab.card(title)).to_contain_text(of_go if kind == GO else of_ours)


def test_an_edit_and_an_undo_outlast_the_loss_of_the_cluster(
    browser: Browser, kind: str, tmp_path: Path
) -> None:
    with Cluster(
        tmp_path, [kind], heartbeat_interval=20, election_timeout=200, unsafe_no_fsync=True
    ) as cluster:
        [member] = cluster.members
        with (
            connect(member.client_url, timeout=SECONDS) as client,
            Ui(f"--endpoints={member.client_url}", "--write", "--command-timeout=5s") as ui,
            Tab(browser, ui) as undoing,
        ):
            before = client.put("/work/a", "draft").revision
            client.delete("/work/a")
            client.put("note", "old")
            undoing.visit("undo", prefix="/work/", revision=str(before))
            undoing.press("Undo")
            undoing.field("Type /work/ to confirm").fill("/work/")
            editing = undoing.another()
            editing.visit("key", key="note")
            editing.sees("Live")
            editing.press("Edit")
            editing.field("Value").fill("new")
            member.kill()
            editing.sees("Not live")
            work = (undoing, "Undo"), (editing, "Save")
            for tab, button in work:
                tab.sees("what you see may be out of date")
                tab.press(button, tab.dialog)
            for tab, _ in work:
                expect(tab.dialog.get_by_role("alert")).to_contain_text(f"{member.client_url} refuses")
            cluster.restart(member)
            for tab, button in work:
                expect(tab.page.locator(".status")).to_contain_text("Healthy")
                tab.confirm(button)
            assert [kv.text for kv in client.list()] == ["draft", "new"]
            client.put("note", "newer")
            expect(editing.main.locator("pre")).to_have_text("newer")
            assert undoing.errors == editing.errors == []


def test_cluster_moves_the_leader_disarms_and_shows_a_dead_member(
    browser: Browser, kind: str, tmp_path: Path
) -> None:
    with Cluster(tmp_path, [kind] * 3, unsafe_no_fsync=True, election_timeout=3000) as cluster:
        chosen = cluster.follower()
        with Ui(f"--endpoints={chosen.client_url}", "--write") as ui, Tab(browser, ui) as tab:
            tab.sees("3 of 3 members up")
            tab.press("Make leader", tab.row(chosen.client_url))
            tab.confirm("Make leader")
            assert cluster.leader() is chosen
            alarm = AlarmRequest(action=AlarmRequest.ACTIVATE, memberID=cluster.id_of(chosen), alarm=NOSPACE)
            chosen.client.ask("Maintenance/Alarm", alarm, AlarmResponse)
            tab.sees("NOSPACE")
            tab.press("Disarm")
            tab.confirm("Disarm")
            tab.sees("0 alarms")
            dead = cluster.follower()
            dead.kill()
            expect(tab.row(dead.client_url)).to_contain_text("down")
            cluster.others(chosen, dead)[0].kill()
            tab.sees("The cluster has no quorum")
            expect(tab.button("Disarm")).to_have_count(0)
            tab.visit("changes")
            chosen.kill()
            tab.sees("Not live")
            tab.visit("cluster")
            ui.process.kill()
            tab.sees("etcdctl ui does not respond")
            tab.sees("StatusUnknown")


def test_a_stranded_member_is_shown_with_the_cause(browser: Browser, tmp_path: Path) -> None:
    with Cluster(tmp_path, [OURS] * 2, unsafe_no_fsync=True) as cluster:
        survivor, other = cluster.members
        other.kill()
        assert survivor.output.wait("this member is stranded")
        with Ui(f"--endpoints={survivor.client_url}") as ui, Tab(browser, ui) as tab:
            tab.sees("m1 sends its clients elsewhere, because it knows no leader.")
            tab.sees("0 of 2 members up, 1 running but not serving")


def test_a_member_whose_disk_hangs_is_marked_and_not_offered_as_the_leader(
    browser: Browser, tmp_path: Path
) -> None:
    cluster = Cluster(tmp_path, [OURS] * 3, unsafe_no_fsync=True)
    hung, leader, _ = cluster.members
    preload(hung, "hanging_syncs")
    with cluster, Ui(f"--endpoints={leader.client_url}", "--write") as ui, Tab(browser, ui) as tab:
        cluster.move_leader(leader)
        expect(tab.row(hung.client_url)).to_contain_text("Make leader")
        hang_disk(hung)
        leader.client.put(b"key", b"value")
        expect(tab.row(hung.client_url)).to_contain_text("disk hangs")
        expect(tab.row(hung.client_url)).not_to_contain_text("Make leader")
        tab.sees("2 of 3 members up, 1 with a hanging disk, 0 alarms")


def test_a_replica_is_shown_as_such_and_not_offered_as_the_leader(browser: Browser, tmp_path: Path) -> None:
    with Cluster(tmp_path, [OURS], unsafe_no_fsync=True, max_learners=2) as cluster:
        replica = add_replica(cluster)
        with Ui(f"--endpoints={replica.client_url}", "--write") as ui, Tab(browser, ui) as tab:
            tab.sees("Healthy, 2 of 2 members")
            cells = tab.row(replica.client_url).get_by_role("cell")
            expect(cells.nth(1)).to_have_text("replica")
            expect(cells.nth(4)).to_have_text("0")  # its lag
            expect(tab.row(replica.client_url)).not_to_contain_text("Make leader")


def test_the_page_the_doctor_and_top_name_the_hanging_disk_of_a_sole_member(
    browser: Browser, tmp_path: Path
) -> None:
    cluster = Cluster(tmp_path, [OURS], disk_stall_limit="4s")
    [member] = cluster.members
    preload(member, "hanging_syncs")
    cause = "Requests fail, because the disk of m1 hangs."
    with cluster, Ui(f"--endpoints={member.client_url}") as ui, Tab(browser, ui) as tab:
        hang_disk(member)
        with connect(member.client_url, timeout=1) as client, pytest.raises(EtcdError):
            client.put("key", "value")
        tab.sees(cause)
        tab.sees("Disk hangs, 0 of 1 member")
        for command in ["doctor"], ["top", "--once"]:
            words = [ETCDCTL, f"--endpoints={member.client_url}", "--command-timeout=2s", *command]
            assert cause in subprocess.run(words, capture_output=True, text=True, timeout=SECONDS).stdout


def test_keys_shows_a_tree_and_a_list_and_searches(tab: Tab, root: Client) -> None:
    for key, value in ("app/db/host", "a Needle"), ("app/db/port", "5432"), ("app/x:y", "12345"):
        root.put(key, value)
    tab.visit("keys")
    tab.node("db/").click()
    expect(tab.nodes).to_contain_text(["app/3 keys", "db/2 keys", "hosta Needle", "port5432", "x:y12345"])
    tab.press("List")
    expect(tab.nodes).to_contain_text(["app/db/host", "app/db/port", "app/x:y"])
    tab.field("Text in keys or values").fill("needle")
    tab.press("Search")
    tab.sees("1 key found")
    expect(tab.nodes).to_contain_text("app/db/host")
    tab.visit("keys")
    for separator, folder in (":", "app/x:1 key"), ("/", "app/3 keys"):
        tab.field("Separator").fill(separator)
        tab.press("Search")
        tab.sees(folder)


@pytest.mark.parametrize("text", ["", "key"])
def test_keys_and_matches_load_on_scrolling(tab: Tab, root: Client, text: str) -> None:
    keys = [f"key{index:03}" for index in range(150)]
    for key in keys:
        root.put(key, "")
    tab.visit("keys", text=text)
    expect(tab.button("Load more")).to_be_visible()
    assert tab.nodes.count() < len(keys)

    def reaches_the_end() -> bool:
        tab.main.locator(".tree").evaluate("tree => tree.scrollTo(0, tree.scrollHeight)")
        return tab.nodes.count() >= len(keys)

    until(reaches_the_end, "all keys are listed", SECONDS)
    expect(tab.nodes.locator("code")).to_have_text(keys)


def test_deleting_keys_shows_the_count_and_an_export_brings_them_back(tab: Tab, root: Client) -> None:
    stored = {b"/a/1": b"one", b"/a/\xff": b"\0\xfe", b"/ab": b"stays"}
    for key, value in stored.items():
        root.put(key, value)
    tab.visit("keys", prefix="/a/")
    tab.press("Export")
    exported = tab.download().read_bytes()
    tab.press("Delete keys")
    tab.sees("Delete 2 keys?")
    tab.page.keyboard.type("/a")
    expect(tab.button("Delete", tab.dialog)).to_be_disabled()
    tab.page.keyboard.type("/")
    tab.confirm("Delete")
    assert [kv.key for kv in root.list()] == [b"/ab"]
    tab.follow("Import")
    tab.compare("keys.json", exported)
    tab.press("Write 2 keys")
    tab.confirm("Write")
    assert {kv.key: kv.value for kv in root.list()} == stored


def test_a_key_is_created_edited_with_its_lease_copied_and_deleted(tab: Tab, root: Client) -> None:
    key = "é #&%+".encode() + b"\xff\\"
    tab.visit("keys")
    tab.press("New key")
    tab.field("Key").fill(r"é #&%+\xff\\")
    tab.field("Value").fill('{"a":')
    tab.field("Format").select_option("json")
    tab.press("Save", tab.dialog)
    expect(tab.dialog.get_by_role("alert")).to_contain_text("line 1")
    tab.field("Value").fill('{"a":1}')
    tab.confirm("Save")
    tab.sees('"a": 1')
    tab.press("Bytes")
    tab.sees("7b 22 61")
    tab.press("Time to live")
    tab.field("Time to live in seconds").fill("600")
    tab.confirm("Save")
    lease = root.get(key).lease
    assert root.leases.info(lease).granted_ttl == 600
    tab.sees(f"{lease:016x}")
    tab.press("Edit")
    tab.field("Value").fill("[2]")
    tab.confirm("Save")
    assert (root.get(key).value, root.get(key).lease) == (b"[2]", lease)
    tab.sees("Version3")
    tab.press("Copy")
    tab.field("Key").fill("twin")
    tab.confirm("Save")
    assert root.get("twin").value == b"[2]"
    expect(tab.main.locator("h2.key")).to_have_text("twin")
    tab.press("Delete")
    tab.confirm("Delete")
    assert [kv.key for kv in root.list()] == [key]


def test_a_conflict_in_one_line_json_keeps_both_changes(tab: Tab, root: Client) -> None:
    root.put("k", '{"a":1,"b":1}')
    tab.visit("key", key="k")
    tab.press("Edit")
    expect(tab.field("Value")).to_have_value('{\n  "a": 1,\n  "b": 1\n}')
    tab.field("Value").fill('{\n  "a": 2,\n  "b": 1\n}')
    for theirs, button in (3, "Save"), (4, "Overwrite with yours"):
        root.put("k", f'{{"a":1,"b":{theirs}}}')
        tab.press(button, tab.dialog)
        expect(tab.card("Their change").last.locator("ins")).to_have_text(f'+  "b": {theirs}')
        assert root.get("k").json() == {"a": 1, "b": theirs}
    tab.confirm("Save both changes")
    assert root.get("k").text == '{"a":2,"b":4}'


def test_a_deleted_key_comes_back_with_its_lease_and_a_deletion_is_undone(tab: Tab, root: Client) -> None:
    lease = root.leases.grant(600)
    root.put("/leader", "me", lease=lease)
    for index in range(12):
        root.put(f"/work/{index}", "draft")
    root.delete("/", prefix=True)
    tab.visit("keys", prefix="/leader", layout="deleted")
    tab.nodes.first.click()
    tab.press("Put back")
    tab.confirm("Put back")
    assert root.get("/leader").lease == lease
    tab.visit("undo", prefix="/work/")
    tab.card("Large deletions").get_by_role("link", name="Go back").click()
    tab.press("Undo")
    tab.field("Type /work/ to confirm").fill("/work/")
    tab.confirm("Undo")
    assert [kv.text for kv in root.list("/work/")] == ["draft"] * 12


def test_a_key_whose_lease_has_ended_comes_back_only_after_a_warning(tab: Tab, root: Client) -> None:
    lease = root.leases.grant(600)
    root.put("/ended/a", "me", lease=lease)
    before = root.put("/ended/b", "me", lease=lease).revision
    root.leases.revoke(lease)
    tab.visit("keys", prefix="/ended/a", layout="deleted")
    tab.nodes.first.click()
    tab.press("Put back")
    expect(tab.dialog).to_contain_text("Without a time to live, it will never expire")
    tab.field("Time to live in seconds").fill("500")
    tab.confirm("Put back")
    assert root.leases.info(root.get("/ended/a").lease).granted_ttl == 500
    tab.visit("undo", prefix="/ended/", revision=str(before))
    expect(tab.rows).to_contain_text(["lease has ended/ended/b"])
    tab.press("Undo")
    tab.dialog.get_by_label("Such a key will never expire").check()
    tab.field("Type /ended/ to confirm").fill("/ended/")
    tab.confirm("Undo")
    assert (root.get("/ended/b").text, root.get("/ended/b").lease) == ("me", 0)


def test_a_kubernetes_object_is_decoded_and_has_no_editor(tab: Tab, root: Client) -> None:
    root.put("/registry/configmaps/default/demo", CONFIG_MAP)
    tab.visit("key", key="/registry/configmaps/default/demo")
    tab.sees("kind: ConfigMap")
    tab.sees("read-only")
    expect(tab.button("Edit")).to_have_count(0)


def test_history_shows_differences_and_puts_back_a_deleted_value(tab: Tab, root: Client) -> None:
    revisions = [root.put("story", f"same\nline {index}\n").revision for index in range(26)]
    root.delete("story")
    root.compact(revisions[2])
    tab.visit("key", key="story")
    tab.sees("does not exist")
    tab.follow("History")
    version = tab.main.locator(".pane section", has_text=f"Revision {revisions[7]}")
    expect(version.locator("del, ins")).to_contain_text(["line 6", "line 7"])
    version.scroll_into_view_if_needed()
    tab.sees("Older versions have been compacted")
    expect(tab.main.locator(".pane section")).to_have_count(25)
    tab.press(f"Put back revision {revisions[7]}")
    tab.confirm("Put back")
    assert root.get("story").text == "same\nline 7\n"


def test_a_large_go_member_scans_its_history_only_on_request(tab: Tab, root: Client, kind: str) -> None:
    earlier = root.put("phoenix", "first life").revision
    root.delete("phoenix")
    for _ in range(5):
        root.put("ballast", bytes(1_000_000))
    later = root.put("phoenix", "second life").revision

    def offers_scan() -> bool:  # the UI learns the size with its next sample
        tab.visit("keys")
        tab.visit("history", key="phoenix")
        tab.sees(f"Revision {later}")
        offer = tab.button("Read all history")
        expect(offer.or_(tab.main.get_by_text(f"Revision {earlier}", exact=False)).first).to_be_visible()
        return offer.is_visible()

    if kind == GO:
        until(offers_scan, "the offer")
        expect(tab.main.locator(".pane section")).to_have_count(1)
        tab.press("Read all history")
    else:
        assert not offers_scan()
    expect(tab.main.locator(".pane section")).to_have_count(3)
    root.compact(root.delete("ballast").revision, physical=True)


def test_changes_are_live_and_can_be_paused_and_filtered(tab: Tab, root: Client) -> None:
    tab.visit("changes", prefix="/live/")
    tab.sees("Live")
    root.put("/other", "")
    root.put("/live/a", "first")
    expect(tab.rows).to_contain_text("created/live/afirst")
    tab.press("Pause")
    root.put("/live/b", "second")
    root.delete("/live/a")
    tab.sees("3 events")
    expect(tab.rows).to_have_count(1)
    tab.press("Resume")
    expect(tab.rows).to_contain_text(["deleted/live/a", "/live/b", "/live/a"])
    tab.field("Filter").fill("SECOND")
    expect(tab.rows).to_have_count(1)
    tab.follow("/live/b")
    expect(tab.main.locator("pre")).to_have_text("second")
    root.put("/live/b", pod(b"web:1"))
    root.put("/live/b", pod(b"web:2"))
    expect(tab.main.locator("pre")).to_contain_text("image: web:2")
    tab.page.go_back()
    tab.field("Filter").fill("")
    tab.sees("5 events")
    expect(tab.rows.first).to_contain_text('spec.containers[app].image "web:1" → "web:2"')


def test_leases_names_the_holders_of_locks_and_semaphores(tab: Tab, root: Client) -> None:
    with (
        root.lock("report", holder="host-a", ttl=600),
        root.semaphore("pool", 3, holder="host-b", ttl=600),
        root.semaphore("pool", 3, holder="host-c", ttl=600),
    ):
        tab.visit("leases")
        expect(tab.row("lock or election")).to_contain_text("host-a")
        expect(tab.row("semaphore of 3").get_by_role("link")).to_have_text(["host-b", "host-c"])


def test_leases_names_a_waiter_and_revokes_the_chosen_holder(tab: Tab, root: Client) -> None:
    leases = {name: root.leases.grant(600) for name in ("host-a", "host-b", "host-c")}
    for name, lease in leases.items():
        root.put(f"pool/semaphore-2/{lease:x}", name, lease=lease)
    tab.visit("leases")
    expect(tab.row("semaphore of 2").get_by_role("link")).to_have_text(list(leases))
    tab.press("Revoke host-b")
    tab.confirm("Revoke")
    assert {item.text for item in root.list("pool/")} == {"host-a", "host-c"}


def test_leases_shows_holders_and_revokes(tab: Tab, root: Client) -> None:
    first, second = root.leases.grant(600), root.leases.grant(900)
    root.put(f"jobs/{first:x}", "", lease=first)
    root.put(f"jobs/{second:x}", "", lease=second)
    root.put(f"primary/{first:x}", "node-1", lease=first)
    tab.visit("leases")
    expect(tab.row("jobs").first).to_contain_text(f"lease {first:016x}")
    expect(tab.row("election")).to_contain_text("node-1")
    tab.press("Revoke", tab.row("of 10 min"))
    tab.sees("This deletes 2 keys")
    tab.page.keyboard.type(f"{first:016x}")
    tab.confirm("Revoke")
    expect(tab.row("jobs").first).to_contain_text(f"lease {second:016x}")
    assert root.leases.ids() == [second]
    tab.sees("of 15 min")
    root.leases.revoke(second)
    tab.sees("There are no leases.")
    root.leases.grant(1200)
    tab.sees("of 20 min")


def test_space_ranks_prefixes_and_leads_to_them(tab: Tab, root: Client) -> None:
    root.compact(root.put("large/files/a", "x" * 50_000).revision, physical=True)
    root.maintenance.defragment()  # or the free pages of earlier tests would take the most
    for _ in range(11):
        root.put("busy/counter", "x" * 20_000)
    tab.visit("space")
    tab.sees("busy/ takes the most, 221 kB of 271 kB, and that is mostly history")
    tab.sees("of the quota")
    tab.follow("large/")
    tab.follow("Browse large/files/")
    expect(tab.field("Prefix")).to_have_value("large/files/")


def test_access_changes_users_roles_and_permissions(tab: Tab, root: Client, options: dict[str, str]) -> None:
    def set_password(password: str, button: str) -> None:
        tab.field("Password").fill(password)
        tab.field("Password again").fill(password)
        tab.confirm(button)

    tab.visit("access")
    tab.press("New role")
    tab.field("Name").fill("audit")
    tab.confirm("Create")
    tab.press("Grant permission", tab.row("audit"))
    tab.field("Key or prefix").fill("/logs/")
    tab.confirm("Grant")
    tab.press("New user")
    tab.field("Name").fill("bob")
    set_password("first", "Create")
    tab.press("Set password", tab.row("bob"))
    set_password("second", "Save")
    tab.press("Grant role", tab.row("bob"))
    tab.field("Role").select_option("audit")
    tab.confirm("Grant")
    with connect(**options | {"user": "bob", "password": "second"}, timeout=SECONDS) as bob:
        assert bob.count("/logs/") == 0
    tab.field("Key to check").fill("/logs/today")
    tab.press("Check")
    expect(tab.main.get_by_role("status").locator("tbody tr")).to_have_text(
        [re.compile("^bob.*read$"), re.compile("^root")]
    )
    for name in "Revoke /logs/ from role audit", "Revoke role audit from bob":
        tab.press(name)
        tab.confirm("Revoke")
    assert root.auth.permissions("audit") == root.auth.roles_of("bob") == []
    for name in "Delete user bob", "Delete role audit":
        tab.press(name)
        tab.confirm("Delete")
    assert (root.auth.users(), root.auth.roles()) == (["ann", "root"], ["root", "team"])


def test_a_prefix_is_copied_without_its_locks_and_leased_keys(tab: Tab, root: Client) -> None:
    root.put("/a/color", "blue")
    root.put("/a/session", "", ttl=600)
    with root.lock("/a/lock", ttl=600):
        tab.visit("keys", prefix="/a/")
        tab.press("Export")
        exported = tab.download().read_bytes()
    tab.follow("Import")
    tab.field("Prefix to strip").fill("/a/")
    tab.field("Prefix to add").fill("/b/")
    tab.compare("keys.json", exported)
    tab.sees("would never be released")
    tab.sees("skipped /a/session, which had a lease")
    tab.field("Include leased keys").check()
    tab.press("Compare")
    tab.sees("2 new")
    tab.field("Include leased keys").uncheck()
    tab.press("Compare")
    tab.press("Write 1 key")
    tab.confirm("Write")
    assert [kv.key for kv in root.list("/b/")] == [b"/b/color"]


def test_an_export_leaves_out_leased_keys_if_its_format_would_lose_their_leases(
    tab: Tab, root: Client
) -> None:
    root.put("color", "blue")
    root.put("session", "", ttl=600)
    tab.visit("keys")
    tab.press("Export")
    tab.field("Format").select_option("json")
    with tab.page.expect_download() as download:
        tab.press("Download", tab.dialog)
    tab.sees("left out session")
    assert json.loads(download.value.path().read_bytes()) == {"color": "blue"}


def test_an_export_warns_if_the_page_cannot_import_it(tab: Tab, root: Client) -> None:
    for number in range(13):
        root.put(f"/a/{number}", bytes(1_000_000))
    tab.visit("keys", prefix="/a/")
    tab.press("Export")
    tab.field("Strip the prefix").check()
    with tab.page.expect_download() as download:
        tab.press("Download", tab.dialog)
    tab.sees("too large to import on this page")
    assert b'{"key":"MA=="' in download.value.path().read_bytes()[:100]
    tab.confirm("Close")


def test_import_writes_the_chosen_keys_unless_they_changed(tab: Tab, root: Client) -> None:
    for key in "ABC":
        root.put(f"/env/{key}", "old")
    tab.visit("import")
    tab.compare("broken.json", b'{"a": 1,\n')
    expect(tab.main.get_by_role("alert")).to_contain_text("line 2")
    tab.field("Prefix to add").fill("/env/")
    tab.compare("app.env", "A=old\r\nB=new\r\nC=new\r\nD=new\r\nE=new\r\n".encode("utf-16"))
    tab.sees("2 new, 2 different, 1 same")
    tab.press("Diff", tab.row("/env/B"))
    expect(tab.dialog.locator("del, ins")).to_contain_text(["old", "new"])
    tab.confirm("Close")
    tab.field("Write /env/E").uncheck()
    root.put("/env/C", "theirs")
    tab.press("Write 3 keys")
    tab.confirm("Write")
    tab.sees("Skipped 1 key that changed meanwhile: /env/C")
    assert [kv.text for kv in root.list()] == ["old", "new", "theirs", "new"]


def test_a_user_with_some_rights_sees_these_keys_and_a_word_about_the_rest(
    browser: Browser, flags: list[str], root: Client
) -> None:
    for key in "/team/a", "/shared/a", "/private/a":
        root.put(key, "v")
    with Ui(*flags, "--user=ann", "--password=ann-secret") as ui, Tab(browser, ui) as tab:
        tab.sees("Signed in as ann")
        tab.sees("1 of 1 member up")
        tab.follow("Keys")
        tab.sees("2 keys")
        for view in "keys", "space":
            tab.visit(view, prefix="/")
            tab.sees(
                "User ann may read only the prefix /shared/, the prefix /team/. All other keys are hidden."
            )
            expect(tab.main.locator("td, .node").filter(has_text="team/").first).to_be_visible()
            expect(tab.main).not_to_contain_text("private")
        tab.visit("changes")
        tab.sees("Live")
        for key in "/private/b", "/team/b", "/shared/b":
            root.put(key, "v")
        expect(tab.rows).to_have_count(2)
        tab.visit("key", key="/private/a")
        tab.sees("no permission")
        tab.visit("key", key="/team/a")
        tab.sees("Version1")
        expect(tab.button("Edit")).to_have_count(0)  # no --write
        tab.follow("Access")
        expect(tab.row("the prefix /team/")).to_contain_text("read, write")
        assert tab.errors == []
