"""The page stays true and usable while the cluster changes under it: locks, compactions and outages."""

from __future__ import annotations

import re
import shutil
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from pathlib import Path
from threading import Event

from playwright.sync_api import Browser, Route, expect

from pyetcd import Client, connect
from pyetcd.explore.changes import READS_MAX
from pyetcd.proto.rpc_pb2 import NOSPACE, AlarmRequest, AlarmResponse
from tests.clusters.cluster import Cluster
from tests.clusters.programs import OURS
from tests.explore.explore_data import contents
from tests.interop.servers import Etcd
from tests.server.archive.archive_tools import archived
from tests.server.archive.bucket_servers import moto
from tests.tools.ui.browser import Tab
from tests.tools.ui.ui_harness import SECONDS, Ui

IMPATIENT = "--command-timeout=5s"


def test_leases_follows_who_holds_a_lock(tab: Tab, root: Client) -> None:
    inner, outer = root.leases.grant(600), root.leases.grant(600)
    root.put(f"/db/users/{inner:x}", "", lease=inner)
    root.put(f"/db/{outer:x}", "", lease=outer)
    tab.visit("leases")
    holders = tab.card("Locks and elections").locator("td[data-label=Holder]")
    waits = holders.filter(has_text=f"All wait for the older key /db/users/{inner:x}")
    expect(waits).to_have_count(1)
    expect(holders.get_by_role("button")).to_have_count(1)
    root.leases.revoke(inner)
    expect(holders.filter(has_text="released")).to_have_count(1)
    tab.press(f"Revoke lease {outer:016x}")
    expect(tab.dialog.locator("pre")).to_have_text(f"/db/{outer:x}")


def test_a_long_key_leaves_the_id_of_its_lease_on_one_line(tab: Tab, root: Client) -> None:
    root.put("long" * 200, "", ttl=600)
    tab.visit("leases")
    id = tab.main.locator("td[data-label=ID] code")
    assert id.evaluate("id => id.getClientRects().length") == 1


def test_a_version_from_before_a_compaction_is_shown_and_put_back(tab: Tab, root: Client) -> None:
    old = root.put("k", '{"a":1}').revision
    tab.visit("key", key="k")
    tab.sees('"a": 1')
    root.compact(root.put("other", "").revision)
    tab.press("Text")
    expect(tab.main.locator("pre")).to_have_text('{"a":1}')
    root.put("k", "new")
    tab.visit("history", key="k")
    tab.press(f"Put back revision {old}")
    tab.confirm("Put back")
    assert root.get("k").text == '{"a":1}'


def test_the_filter_of_changes_sees_whole_values_and_the_sidebar_leads_back(tab: Tab, root: Client) -> None:
    tab.visit("changes", prefix="/feed/")
    tab.sees("Live")
    root.put("/feed/a", "x" * 5000 + "Needle")
    root.put("/feed/b", "x" * 5000)
    expect(tab.rows).to_have_count(2)
    tab.field("Filter").fill("needle")
    expect(tab.rows).to_have_count(1)
    tab.follow("/feed/a")
    tab.sees("Version1")
    tab.follow("Changes")
    tab.sees("2 events")
    expect(tab.rows).to_contain_text(["created/feed/a"])


def test_watching_the_same_prefix_again_ends_an_error(
    browser: Browser, flags: list[str], root: Client
) -> None:
    with Ui(*flags, "--user=ann", "--password=ann-secret") as ui, Tab(browser, ui) as tab:
        tab.page.route("**/api/changes*", lambda route: route.abort(), times=1)
        tab.visit("changes", prefix="/team/")
        tab.sees("Not live")
        tab.press("Watch")
        expect(tab.card("Events").get_by_text("Live", exact=True)).to_be_visible()
        root.put("/team/a", "")
        expect(tab.rows).to_have_count(1)


@contextmanager
def compacting(client: Client) -> Iterator[None]:
    """Write a key and compact at its revision, over and over."""
    stop = Event()

    def run() -> None:
        while not stop.wait(0.01):
            client.compact(client.put("/busy/key", "").revision)

    with ThreadPoolExecutor() as pool:
        running = pool.submit(run)
        try:
            yield
        finally:
            stop.set()
        running.result()


def test_the_views_work_on_a_cluster_that_compacts_all_the_time(tab: Tab, root: Client) -> None:
    root.put("/app/config", '{"a":1}')
    root.put("/app/gone", "last words")
    with compacting(root):
        for view, parameters, text in (
            ("space", {}, "takes the most"),
            ("undo", {"prefix": "/app/"}, "No change was found"),
            ("keys", {"layout": "deleted", "prefix": "/app/"}, "0 deleted keys"),
            ("keys", {"text": "words"}, "1 key found"),
            ("history", {"key": "/app/config"}, "Older versions have been compacted"),
            ("leases", {}, "Nobody holds a lock"),
        ):
            tab.visit(view, **parameters)
            tab.sees(text)
            expect(tab.main.locator("progress, [role=alert]")).to_have_count(0)
        tab.visit("key", key="/app/config")
        tab.press("Bytes")
        tab.sees("7b 22 61")
        tab.press("Edit")
        tab.field("Value").fill('{"a":2}')
        root.put("/app/config", '{"a":1,"b":1}')
        tab.press("Save", tab.dialog)
        tab.confirm("Save both changes")
        tab.visit("keys", prefix="/app/gone")
        tab.press("Delete keys")
        tab.field("Type /app/gone to confirm").fill("/app/gone")
        tab.confirm("Delete")
    assert contents(root) == {b"/app/config": b'{"a":2,"b":1}', b"/busy/key": b""}


def test_undo_reads_from_an_archive_in_a_bucket(browser: Browser, tmp_path: Path) -> None:
    with (
        moto(tmp_path) as bucket,
        closing(Etcd(tmp_path, archive=bucket.new_place(), archive_interval="200ms")) as member,
        connect(member.client_url, timeout=SECONDS) as client,
        Ui(f"--endpoints={member.client_url}", "--write") as ui,
        Tab(browser, ui) as tab,
    ):
        expect(tab.card("Archive")).to_contain_text("Places3://backups/")
        archived(member.client_url)
        before = client.put("/work/a", "draft").revision
        client.delete("/work/a")
        last = client.put("/work/a2", "other").revision
        archived(member.client_url, last)
        client.compact(last)
        tab.visit("undo", prefix="/work/a", revision=str(before), one_key="true")
        tab.sees(f"Back to revision {before} of the archive: 1 to bring back")
        tab.press("Undo")
        tab.undo("/work/a")
        assert contents(client) == {b"/work/a": b"draft", b"/work/a2": b"other"}
        assert tab.errors == []


def test_an_import_that_loses_its_member_says_how_far_it_came(browser: Browser, tmp_path: Path) -> None:
    with (
        closing(Etcd(tmp_path, max_txn_ops=READS_MAX)) as member,  # the import then takes many requests
        connect(member.client_url, timeout=SECONDS) as client,
        Ui(f"--endpoints={member.client_url}", "--write", IMPATIENT) as ui,
        Tab(browser, ui) as tab,
    ):

        def kill_after_some_writes(route: Route) -> None:
            if member.process.poll() is None and client.count() > 2 * READS_MAX:
                member.close()
            route.continue_()

        tab.visit("import")
        tab.compare("keys.env", b"".join(b"k%d=v\n" % number for number in range(10_000)))
        tab.press("Write 10,000 keys")
        tab.page.route("**/api/more*", kill_after_some_writes)
        tab.confirm("Write")
        tab.page.unroute_all(behavior="wait")
        told = re.search(r"Stopped after (?:at least )?([\d,]+) keys", tab.main.inner_text())
        member.start()
        assert client.count() - READS_MAX <= int(told[1].replace(",", "")) <= client.count() < 10_000
        tab.press("Compare again")
        tab.sees(f"0 different, {client.count():,} same")


def test_a_tab_is_signed_out_when_another_process_takes_its_port(browser: Browser, tmp_path: Path) -> None:
    with (
        closing(Etcd(tmp_path)) as member,
        connect(member.client_url, timeout=SECONDS) as client,
        Ui(f"--endpoints={member.client_url}", "--write") as ui,
        Tab(browser, ui) as first,
    ):
        client.auth.add_user("bob", None)
        first.visit("access")
        first.press("Delete user bob")
        ui.process.kill()
        ui.process.wait()
        with Ui(f"--endpoints={member.client_url}", "--write", f"--port={ui.port}") as successor:
            second = first.page.context.new_page()
            second.goto(successor.address)
            expect(second.locator("h1")).to_have_text("Cluster")
            first.press("Delete", first.dialog)
            expect(first.dialog.get_by_role("alert")).to_contain_text("no session")
            first.sees("The etcdctl ui that this tab belongs to has ended.")
        assert client.auth.users() == ["bob"]
        assert first.errors == []


def test_a_tab_is_signed_out_when_another_cluster_takes_its_endpoint(
    browser: Browser, tmp_path: Path
) -> None:
    with Cluster(tmp_path, [OURS], unsafe_no_fsync=True) as cluster:
        [member] = cluster.members
        with Ui(f"--endpoints={member.client_url}", "--write") as ui, Tab(browser, ui) as tab:
            tab.sees("1 of 1 member up")
            member.kill()
            shutil.rmtree(member.data)
            member.flags["initial-cluster-token"] = "other"
            cluster.restart(member)
            tab.sees("The endpoints now serve another cluster.")
            tab.page.reload()
            tab.sees("1 of 1 member up")


def test_space_says_that_the_alarm_stops_writes(browser: Browser, tmp_path: Path) -> None:
    with Cluster(tmp_path, [OURS], unsafe_no_fsync=True) as cluster:
        [member] = cluster.members
        alarm = AlarmRequest(action=AlarmRequest.ACTIVATE, memberID=cluster.id_of(member), alarm=NOSPACE)
        member.client.ask("Maintenance/Alarm", alarm, AlarmResponse)
        with Ui(f"--endpoints={member.client_url}") as ui, Tab(browser, ui) as tab:
            tab.visit("space")
            expect(tab.main.get_by_role("alert")).to_contain_text("The alarm NOSPACE stops writes.")


def test_a_stopped_endpoint_is_named_and_the_view_returns_with_it(
    browser: Browser, kind: str, tmp_path: Path
) -> None:
    with Cluster(tmp_path, [kind] * 3, unsafe_no_fsync=True, election_timeout=3000) as cluster:
        asked = cluster.follower()
        with Ui(f"--endpoints={asked.client_url}", IMPATIENT) as ui, Tab(browser, ui) as tab:
            tab.sees("3 of 3 members up")
            asked.kill()
            tab.sees("2 of 3 members up")
            tab.visit("keys")
            tab.sees(f"The endpoint {asked.client_url} refuses connections, so it is probably not running.")
            cluster.restart(asked)
            tab.sees("There are no keys yet.")


def test_a_user_with_a_password_sees_a_lost_quorum_saves_a_snapshot_and_gets_the_view_back(
    browser: Browser, kind: str, tmp_path: Path
) -> None:
    with Cluster(tmp_path, [kind] * 2, unsafe_no_fsync=True, bcrypt_cost=4) as cluster:
        survivor, other = cluster.members
        with connect(survivor.client_url, timeout=SECONDS) as client:
            client.put("key", "the survivor's value")
            client.auth.add_user("root", "secret")
            client.auth.grant_role("root", "root")
            client.auth.enable()
        flags = f"--endpoints={survivor.client_url}", "--user=root:secret", IMPATIENT
        with Ui(*flags) as ui, Tab(browser, ui) as tab:
            tab.sees("2 of 2 members up")
            other.kill()
            tab.sees("The cluster has no quorum")
            with Ui(*flags) as late:
                assert late.result("overview")["trouble"]["state"] == "No quorum"
            tab.press("Save snapshot")
            expect(tab.dialog).to_contain_text("may lack the latest writes")
            assert b"the survivor's value" in tab.download().read_bytes()
            tab.visit("access")
            expect(tab.button("Try again")).to_be_visible()
            cluster.restart(other)
            expect(tab.row("root")).to_be_visible()
