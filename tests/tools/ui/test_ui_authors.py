"""History and Undo say who made a change, if there is an archive."""

from __future__ import annotations

from contextlib import closing
from pathlib import Path

from playwright.sync_api import Browser, expect

from pyetcd import connect
from tests.clusters.cluster import until
from tests.interop.servers import Etcd
from tests.server.archive.archive_tools import archived
from tests.tools.ui.browser import Tab
from tests.tools.ui.ui_harness import SECONDS, Ui

ANN = "<b>ann<b>"


def test_history_and_undo_name_the_authors_of_readable_keys(browser: Browser, tmp_path: Path) -> None:
    flags = {"archive": tmp_path / "archive", "archive_interval": "100ms", "bcrypt_cost": 4}
    with closing(Etcd(tmp_path, **flags)) as etcd:
        archived(etcd.client_url)
        with connect(etcd.client_url, timeout=SECONDS) as client:
            for user, role in ("root", "root"), (ANN, "team"):
                client.auth.add_user(user, "secret")
                client.auth.add_role(role)
                client.auth.grant_role(user, role)
            client.auth.grant_permission("team", "readwrite", "/team/", prefix=True)
            client.auth.enable()
        with connect(etcd.client_url, user=ANN, password="secret", timeout=SECONDS) as ann:
            ann.put("/team/k", "1")
        with connect(etcd.client_url, user="root", password="secret", timeout=SECONDS) as root:
            hidden = root.put("/hidden", "1").revision
            last = root.delete("/", prefix=True).revision
        session = f"--endpoints={etcd.client_url}", f"--user={ANN}:secret"
        reading = *session, f"--from={tmp_path / 'archive'}"
        with Ui(*reading) as ui:
            asked = {"keys": ["/team/k"], "revisions": [last]}
            until(lambda: not ui.result("authors", **asked)["note"], "all is archived", SECONDS)
            assert "no permission" in ui.error("authors", keys=["/hidden"], revisions=[hidden])
            assert ui.result("authors", keys=["/team/none"], revisions=[last])["texts"] == [""]
        with Ui(*reading) as ui, Tab(browser, ui) as tab:
            authors = ["by root (deletion of a range)", f"by {ANN} (put)"]
            tab.visit("history", key="/team/k")
            expect(tab.main.locator(".pane section")).to_contain_text(authors)
            tab.visit("undo", prefix="/team/")
            expect(tab.rows).to_contain_text(authors)
            assert tab.errors == []
        with Ui(*session) as ui:
            found = ui.result("authors", **asked)
            assert (found["texts"], "give its location with --from" in found["note"]) == ([], True)
