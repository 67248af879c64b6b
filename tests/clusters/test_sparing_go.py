"""A Go member answers nothing while it hashes, so nothing of ours makes it do that unasked."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest

import pyetcd
from pyetcd.explore.observing.observer import Observer
from pyetcd.tools.doctor import Effort, costly_facts, examine
from tests.clusters.cluster import Cluster, until
from tests.clusters.conftest import Start
from tests.clusters.examining import report_on
from tests.clusters.members import Member
from tests.clusters.programs import GO, OURS
from tests.server.scrape import scrape_url
from tests.support.certificates import Authority
from tests.support.clusters.autopilot import is_healed
from tests.support.clusters.corruption import (
    ask_to_compare,
    changed_behind_its_back,
    compact_everywhere,
    hashes_computed,
)
from tests.support.clusters.shadows import ROOT, announced
from tests.support.ports import free_port

SECONDS = 120


def hashes_by_go(cluster: Cluster) -> float:
    return sum(hashes_computed(member) for member in cluster.members if member.kind == GO)


def score(shadow: Member, name: str) -> float:
    return scrape_url(shadow.client_url).values[f"pyetcd_shadow_{name}_total"]


def write_and_compact(cluster: Cluster, client: pyetcd.Client) -> None:
    compact_everywhere(cluster, lambda: client.compact(client.put("tick", "tock").revision))


def restart_as(cluster: Cluster, member: Member, kind: str) -> None:
    assert hashes_by_go(cluster) == 0  # the restart resets a count
    member.stop()
    cluster.restart(member, kind)


def test_go_members_compute_no_hash_during_a_trial_a_migration_and_the_way_back(start: Start) -> None:
    cluster = start([GO], 3, unsafe_no_fsync=True, strict_reconfig_check=False)
    first, second, third = cluster.members
    with pyetcd.connect(third.client_url) as client:
        lease = client.leases.grant(3600)
        for number in range(300):  # several pages, of which some end at a large value
            client.put(b"\xff%d" % number, bytes(300_000 if number in (7, 8) else number), lease=lease)
        shadow = announced(cluster)
        cluster.join(shadow)
        until(lambda: client.put("k", "v") and score(shadow, "revisions"), "a verdict", SECONDS)
        write_and_compact(cluster, client)
        write_and_compact(cluster, client)
    assert score(shadow, "differences") == 0
    cluster.remove(shadow)

    for member, kind in (first, OURS), (second, OURS), (first, GO), (third, OURS), (first, OURS):
        restart_as(cluster, member, kind)
        for each in cluster.members:
            if each.kind == OURS:
                ask_to_compare(each)
        assert "hashes" not in {finding.check for finding in report_on(cluster).findings}
    cluster.same_hashes()


def test_a_shadow_that_may_not_read_compares_the_hashes_that_go_has_cached(start: Start) -> None:
    cluster = start([GO], 1, unsafe_no_fsync=True, bcrypt_cost=4)
    [go] = cluster.members
    go.client.put(b"first", b"value")
    shadow = announced(cluster)
    with pyetcd.connect(go.client_url) as client:
        client.auth.add_user("root", "secret")
        client.auth.grant_role("root", "root")
        client.auth.enable()
    cluster.join(shadow)
    assert shadow.output.wait("keys not compared with a Go member", SECONDS)
    with pyetcd.connect(go.client_url, user=ROOT, timeout=SECONDS) as client:
        write_and_compact(cluster, client)
        restart_as(cluster, go, GO)  # that empties its cache
        write_and_compact(cluster, client)
        assert go.output.wait("failed to get hashKV", SECONDS)
        assert score(shadow, "comparisons") == 0

        for is_changed in False, True:
            assert score(shadow, "differences") == 0
            shadow.stop()
            if is_changed:
                changed_behind_its_back(shadow)
            cluster.restart(shadow)
            for _ in range(2):
                write_and_compact(cluster, client)
            until(lambda: score(shadow, "comparisons"), "a comparison", SECONDS)
    assert score(shadow, "differences") > 0
    assert hashes_by_go(cluster) == 0


def test_a_shadow_finds_a_difference_by_reading_keys_with_its_peer_certificate(
    start: Start, tmp_path: Path
) -> None:
    authority = Authority(tmp_path / "authority")
    cert, key = authority.issue("member", ["127.0.0.1"])
    tls = {"cert-file": str(cert), "key-file": str(key), "trusted-ca-file": str(authority.ca)}
    cluster = start([GO], 1, unsafe_no_fsync=True)
    [go] = cluster.members
    go.client.put(b"on the last page", b"value")
    go.client.put(b"a full page", bytes(300_000))
    url = f"https://127.0.0.1:{free_port()}"
    go.flags |= {"listen-client-urls": f"{go.client_url},{url}", "advertise-client-urls": url, **tls}
    restart_as(cluster, go, GO)
    shadow = announced(cluster, **{f"peer-{name}": path for name, path in tls.items()})
    cluster.join(shadow)
    shadow.stop()
    changed_behind_its_back(shadow)
    cluster.restart(shadow)
    until(lambda: score(shadow, "differences"), "the difference", SECONDS)
    assert hashes_by_go(cluster) == 0


def test_healing_makes_no_go_member_hash(start: Start) -> None:
    cluster = start([OURS, GO, OURS], 3, unsafe_no_fsync=True)
    healer, go, victim = cluster.members
    go.client.put(b"k", b"v")
    old_id = cluster.id_of(victim)
    healer.flags["autopilot"] = victim.flags["autopilot"] = "true"
    restart_as(cluster, healer, OURS)
    victim.stop()
    shutil.rmtree(victim.data)
    cluster.begin_restart(victim)
    is_healed(cluster, victim, old_id, go)
    assert hashes_by_go(cluster) == 0


def test_the_doctor_has_go_members_hash_only_with_full(start: Start, monkeypatch: pytest.MonkeyPatch) -> None:
    cluster = start([GO, OURS, GO], 3, unsafe_no_fsync=True)
    go, ours, _ = cluster.members
    cluster.wait_revision(go.client.put(b"k", b"v"))
    monkeypatch.setattr(costly_facts, "_PAGED_BYTES_MAX", 1000)
    report = report_on(cluster)
    assert (report.state, report.verdict) == ("healthy", "No problem found. The hashes were not compared.")

    def roll_back_after_watching(observer: Observer, seconds: float, watch=Observer.watch) -> object:
        observed = watch(observer, seconds)
        restart_as(cluster, ours, GO)
        return observed

    with monkeypatch.context() as patch:
        patch.setattr(Observer, "watch", roll_back_after_watching)
        assert "m2 has stopped or restarted" in report_on(cluster).unchecked[-1]
    assert hashes_by_go(cluster) == 0
    with pyetcd.connect(go.client_url) as client:
        assert examine(client, Effort.FULL, seconds=0).unchecked == ()
    assert hashes_by_go(cluster) == 3
