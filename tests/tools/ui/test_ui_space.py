"""What the page says about space, compared with what the members then free. These tests need no browser."""

from __future__ import annotations

from contextlib import closing, suppress
from pathlib import Path

import pytest

from pyetcd import Client, NoSpace, connect, explore
from pyetcd.proto.rpc_pb2 import CORRUPT, NOSPACE, AlarmRequest, AlarmResponse
from pyetcd.tools.ui.cluster import disarm
from pyetcd.tools.ui.context import Context
from tests.clusters.cluster import Cluster, until
from tests.clusters.programs import GO, OURS
from tests.explore.explore_data import fill
from tests.tools.ui.ui_harness import SECONDS, Ui

HEARTBEATS = {b"/heartbeat/%02d" % number: b"1700000000" for number in range(50)}
CONFIGS = {b"/config/%03d" % number: bytes(8000) for number in range(200)}


def fill_with_heartbeats(client: Client) -> None:
    """Write a few large keys, and then rewrite small ones until the quota is reached."""
    fill(client, CONFIGS)
    with suppress(NoSpace):
        while True:
            fill(client, HEARTBEATS)


def in_use(client: Client) -> int:
    """Return the size of the data, which a defragmentation leaves without free pages."""
    client.maintenance.defragment()
    return client.maintenance.status().db_size_in_use


def test_space_reports_the_history_that_a_compaction_then_frees(kind: str, tmp_path: Path) -> None:
    with Cluster(tmp_path, [kind], unsafe_no_fsync=True, quota_backend_bytes=5_000_000) as cluster:
        url = cluster.members[0].client_url
        with connect(url, timeout=SECONDS) as client, Ui(f"--endpoints={url}", "--write") as ui:
            fill_with_heartbeats(client)
            before = in_use(client)
            found = ui.result("space", prefix="", separator="/")["result"]
            findings = ui.result("findings", thorough=True)["findings"]
            [cure] = [each["cure"] for each in findings if each["check"] == "alarms"]
            assert "delete" not in " ".join(cure).lower()
            ui.result("compact", revision=found["revision"])
            freed = before - in_use(client)
    assert [row["prefix"] for row in found["prefixes"]] == ["/heartbeat/", "/config/"]
    assert found["prefixes"][0]["history"] == found["total"]["history"]
    assert 0.85 * freed < found["total"]["history"] <= freed  # pages are filled to nine tenths


def test_no_finding_mixes_the_figures_of_a_thorough_check_with_newer_ones(tmp_path: Path) -> None:
    with Cluster(tmp_path, [OURS], unsafe_no_fsync=True, quota_backend_bytes=2_500_000) as cluster:
        url = cluster.members[0].client_url
        with connect(url, timeout=SECONDS) as client, Ui(f"--endpoints={url}", "--write") as ui:

            def with_old_figures() -> list[str]:
                report = ui.result("findings")
                told = report["findings"] + report["notes"]
                return [each["check"] for each in told if "in 250 keys" in " ".join(each["evidence"])]

            fill_with_heartbeats(client)
            ui.result("findings", thorough=True)
            assert with_old_figures() == ["size"]
            revision = client.delete("/config/", prefix=True).revision
            until(lambda: with_old_figures() == ["contents"], "the figures stand apart", SECONDS)
            ui.result("compact", revision=revision)
            until(lambda: with_old_figures() == [], "the figures are gone", SECONDS)


def test_a_defragmentation_right_after_the_compaction_frees_the_history_at_each_member(
    tmp_path: Path,
) -> None:
    slowly = {"compaction_batch_limit": 100, "compaction_sleep_interval": "100ms"}
    with Cluster(tmp_path, [OURS, GO], unsafe_no_fsync=True, election_timeout=3000, **slowly) as cluster:
        url = cluster.members[0].client_url
        with connect(url, timeout=SECONDS) as client, Ui(f"--endpoints={url}", "--write") as ui:
            fill(client, {b"%d" % number: bytes(500) for number in range(5000)})
            client.delete("", prefix=True)
            until(lambda: all(each["read_seconds"] for each in ui.result("overview")["members"]), "all serve")
            ui.result("compact", revision=client.put("last", "").revision)
            for member in reversed(cluster.members):
                ui.result("defragment", member=f"{cluster.id_of(member):x}")
                assert member.client.status().dbSize < 100_000


def test_disarming_one_alarm_leaves_the_other(tmp_path: Path) -> None:
    with Cluster(tmp_path, [OURS], unsafe_no_fsync=True) as cluster:
        [member] = cluster.members
        with connect(member.client_url) as client, Ui(f"--endpoints={member.client_url}", "--write") as ui:
            for alarm in NOSPACE, CORRUPT:
                request = AlarmRequest(
                    action=AlarmRequest.ACTIVATE, memberID=cluster.id_of(member), alarm=alarm
                )
                member.client.ask("Maintenance/Alarm", request, AlarmResponse)
            ui.result("disarm", kind="NOSPACE")
            assert [each.type for each in client.maintenance.alarms()] == ["CORRUPT"]


def test_the_tombstones_of_small_keys_are_named_and_go_with_the_alarm(kind: str, tmp_path: Path) -> None:
    with Cluster(tmp_path, [kind], unsafe_no_fsync=True, quota_backend_bytes=1_000_000) as cluster:
        [member] = cluster.members
        url, id = member.client_url, cluster.id_of(member)
        with connect(url, timeout=SECONDS) as client, Ui(f"--endpoints={url}", "--write") as ui:
            client.leases.grant(600)
            fill(client, {b"/seen/%0366d" % number: b"" for number in range(1800)})
            alarm = AlarmRequest(action=AlarmRequest.ACTIVATE, memberID=id, alarm=NOSPACE)
            member.client.ask("Maintenance/Alarm", alarm, AlarmResponse)
            deletion = client.delete("/seen/", prefix=True).revision
            ui.result("compact", revision=deletion)
            cures = {each["check"]: each["cure"] for each in ui.result("findings", thorough=True)["findings"]}
            assert f"compaction --physical {deletion + 1} " in " ".join(cures["alarms"])
            assert "Delete keys" not in " ".join(cures["alarms"])
            size = in_use(client)
            database = ui.result("space", prefix="", separator="/")["result"]["database"]
            assert (0.7 * size < database["tombstones"] < size, database["leases"] > 0) == (True, True)
            ui.result("disarm", kind="NOSPACE")
            assert (client.maintenance.status().db_size < 100_000, client.count()) == (True, 0)
            assert not client.maintenance.alarms()


def test_disarming_frees_the_tombstones_of_a_large_database_that_has_later_revisions(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("pyetcd.explore.replay.BYTES_MAX", 1000)  # so that this database counts as large
    with (
        Cluster(tmp_path, [OURS], unsafe_no_fsync=True, quota_backend_bytes=1_000_000) as cluster,
        connect(cluster.members[0].client_url, timeout=SECONDS) as client,
        closing(explore.Monitor(client)) as monitor,
    ):
        fill(client, {b"/seen/%0999d" % number: b"" for number in range(200)})
        client.compact(client.delete("/seen/", prefix=True).revision, physical=True)
        first, _ = (client.put("later", value).revision for value in ("1", "2"))
        disarm(Context(client, monitor, may_write=True), kind="NOSPACE")
        assert client.maintenance.status().db_size < 100_000
        assert client.get("later", revision=first).value == b"1"
