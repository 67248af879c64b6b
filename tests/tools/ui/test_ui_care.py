"""The page for a member with an archive, the autopilot and authentication."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest
from playwright.sync_api import Browser, expect

from pyetcd import Client, NoSpace, connect
from pyetcd.explore.fetching import fetch
from pyetcd.tools.ui.reports import ONLY_ROOT
from tests.clusters.cluster import until
from tests.interop.servers import Etcd
from tests.tools.ui.browser import Tab
from tests.tools.ui.ui_harness import SECONDS, Ui

QUOTA = 4_000_000


@pytest.fixture(scope="module")
def place(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return tmp_path_factory.mktemp("care") / "archive"


@pytest.fixture(scope="module")
def member(place: Path) -> Iterator[Etcd]:
    flags = {"archive": place, "archive_interval": "200ms", "autopilot": "true", "quota_backend_bytes": QUOTA}
    with closing(
        Etcd(place.parent, bcrypt_cost=4, prefix_quota="/app/=1kB", unsafe_no_fsync="true", **flags)
    ) as running:
        with connect(running.client_url, timeout=SECONDS) as client:
            for user in "root", "ann":
                client.auth.add_user(user, "secret")
            client.auth.grant_role("root", "root")
            client.auth.enable()
        yield running


@pytest.fixture(scope="module")
def options(member: Etcd) -> dict[str, str]:
    return {"endpoints": member.client_url, "user": "root", "password": "secret"}


@pytest.fixture(scope="module")
def shared_tab(browser: Browser, flags: list[str]) -> Iterator[Tab]:
    with Ui(*flags, "--write") as ui, Tab(browser, ui) as tab:
        yield tab


def test_undo_reads_a_compacted_revision_from_the_archive(tab: Tab, root: Client) -> None:
    tab.visit("cluster")
    expect(tab.card("Archive")).to_contain_text("Statearchiving")
    tab.sees("has had nothing to do")
    before = root.put("/work/a", "draft").revision
    root.delete("/work/a")
    last = root.put("/work/b", "stray").revision
    root.compact(last)
    expect(tab.card("Archive")).to_contain_text(f"Archivedrevision {last}")
    tab.visit("undo", prefix="/work/", revision=str(last + 100))
    expect(tab.main.get_by_role("alert")).to_contain_text("archive")
    tab.field("Back to revision").fill(str(before))
    tab.press("Show")
    tab.sees(f"Back to revision {before} of the archive: 1 to bring back, 1 to delete")
    tab.press("Undo")
    tab.field("Type /work/ to confirm").fill("/work/")
    tab.confirm("Undo")
    assert [(kv.key, kv.text) for kv in root.list()] == [(b"/work/a", "draft")]
    tab.visit("undo", prefix="/work/", revision=str(last))
    tab.sees(f"Back to revision {last}: ")
    tab.field("Read from").select_option("only the archive")
    tab.press("Show")
    tab.sees(f"Back to revision {last} of the archive: ")


def test_every_view_names_a_refused_prefix_but_public_metrics_do_not(
    tab: Tab, root: Client, member: Etcd
) -> None:
    tab.visit("keys")
    root.put("/app/a", bytes(980))
    with pytest.raises(NoSpace):
        root.put("/app/b", bytes(500))
    tab.sees('Writes under "/app/" have been refused since 20')
    expect(tab.page.locator(".status")).to_contain_text("Refusing writes")
    public = fetch(f"{member.client_url}/metrics", None, SECONDS)
    assert ('_refused_since_timestamp_seconds{reason="prefix-quota"}' in public, "/app/" in public) == (
        True,
        False,
    )
    tab.visit("space")
    expect(tab.card("Limits")).to_contain_text('the prefix "/app/" uses 99% of its live-bytes limit')
    root.delete("/app/a")
    expect(tab.page.locator(".status")).to_contain_text("Healthy")


def test_cluster_shows_the_heaviest_client_and_what_the_autopilot_did(tab: Tab, root: Client) -> None:
    tab.visit("cluster")
    heaviest_client = tab.card("Heaviest clients").locator("tbody tr").first
    for _ in range(29):  # the autopilot compacts at 70% of the quota
        root.put("busy", bytes(QUOTA // 40))

    def reader_leads() -> bool:
        root.get("busy")
        return any("MB in all" in row and "127.0.0.1:" in row for row in heaviest_client.all_inner_texts())

    until(reader_leads, "the client is listed first", SECONDS)
    expect(tab.card("Autopilot")).to_contain_text("compact")


def test_a_user_without_root_is_told_so_and_causes_no_warning_in_the_log(
    flags: list[str], member: Etcd
) -> None:
    logged = len(member.printed.text())
    with Ui(*flags, "--user=ann") as ui:
        [told] = ui.act("reports").lines[0]["result"]
        assert ui.act("findings").lines[-1] == {"end": True}
    assert told["archive"] == told["autopilot"] == {"missing": ONLY_ROOT}
    assert "permission denied" not in member.printed.text()[logged:]
