"""The view Cluster through a tunnel and through a round-robin balancer."""

from __future__ import annotations

from pathlib import Path

import pytest
from playwright.sync_api import Browser, expect

from tests.clusters.from_afar import hidden_cluster, route_to
from tests.tools.ui.browser import Tab
from tests.tools.ui.ui_harness import Ui

pytestmark = pytest.mark.timeout(1000)  # Go etcd may have to be built first


def test_members_that_only_their_peers_see_are_up_and_that_is_said_once(
    browser: Browser, tmp_path: Path
) -> None:
    with hidden_cluster(tmp_path) as cluster:
        for count in 1, 3:
            with (
                route_to(*cluster.members[:count]) as url,
                Ui(f"--endpoints={url}", "--write") as ui,
                Tab(browser, ui) as tab,
            ):
                tab.sees("Healthy3 of 3 members up")
                expect(tab.card("Reads per second at m")).to_contain_text("peak 0, now0")
                expect(tab.card("Archive")).not_to_contain_text("Loading")
                expect(tab.main.locator(".bad, .warn")).to_have_count(0)
                expect(tab.main.get_by_text("only through")).to_have_count(1)
                expect(tab.main).not_to_contain_text("No response")
                expect(tab.button("Defragment")).to_have_count(1)
                assert tab.errors == []


def test_a_member_that_nobody_tells_about_is_unknown(browser: Browser, tmp_path: Path) -> None:
    with hidden_cluster(tmp_path, separate_http=True) as cluster, route_to(cluster.members[0]) as url:
        cluster.move_leader(cluster.members[1])
        with Ui(f"--endpoints={url}", "--write") as ui, Tab(browser, ui) as tab:
            tab.sees("Partly unknown2 of 3 members up, 1 unknown")
            expect(tab.main.locator(".bad")).to_have_count(0)
            expect(tab.button("Make leader")).to_have_count(0)
