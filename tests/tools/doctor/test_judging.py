"""The doctor's findings for states that are hard to bring about in a real cluster."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from pyetcd.client.admin_results import KvHash, Member, Permission, Status
from pyetcd.explore import KeyHistory, Progress, Space, Stretch, Usage
from pyetcd.explore.metrics import Scrape
from pyetcd.explore.observing.facts import Certificate, Sample, Seen
from pyetcd.proto.errors import DAMAGED, DOES_NOT_VOTE
from pyetcd.tools.doctor import Finding, Observed, judge
from pyetcd.tools.ui.cluster import FAILURE_SECONDS, report_on
from pyetcd.tools.ui.context import Context

NOW, DAY, MB = 2_000_000_000, 86400, 1_000_000
HEALTHY = Status(0, 0xC1, 50, "3.7.5", 1, 10 * MB, 9 * MB, 2000 * MB, 2, 70, 70, False, [], "3.7.0")
AT_ALL, AT_TWO = "ETCDCTL_ENDPOINTS=m1:2379,m2:2379,m3:2379", "ETCDCTL_ENDPOINTS=m1:2379,m2:2379"
CROWDED = {"db_size": 1700 * MB, "db_size_in_use": 1700 * MB}


def member(id: int, metrics: str = "", *, name: str = "", **status: Any) -> Seen:
    told = HEALTHY._replace(member_id=id, **status)
    sample = Sample(
        told,
        Scrape.parse(f"etcd_server_has_leader 1\n{metrics}", NOW),
        read_seconds=None if told.is_learner else 0.001,
    )
    return Seen(Member(id, name or f"m{id}", [], [], told.is_learner), f"m{id}:2379", sample, replace(sample))


def three(metrics: str = "", **status: Any) -> tuple[Seen, ...]:
    return tuple(member(id, metrics, **status) for id in (1, 2, 3))


def problems(*members: Seen, **more: Any) -> dict[str, Finding]:
    return {each.check: each for each in judge(Observed(NOW, members, **more)).findings}


def only(*members: Seen, **more: Any) -> Finding:
    [finding] = judge(Observed(NOW, members, **more)).findings
    return finding


def test_a_healthy_cluster_has_an_empty_report() -> None:
    report = judge(Observed(NOW, three()))
    assert (report.findings, report.notes, report.unchecked) == ((), (), ())


@pytest.mark.parametrize(
    ("error", "whom", "cure"),
    [
        (
            "memberID:2 alarm:CORRUPT ",
            "m2",
            (f"{AT_ALL} etcdctl alarm disarm", f"{AT_ALL} etcdctl member replace m2 --old-id 2"),
        ),
        (
            "memberID:2  alarm:CORRUPT",
            "m2",
            (f"{AT_ALL} etcdctl alarm disarm", f"{AT_ALL} etcdctl member replace m2 --old-id 2"),
        ),
        (
            "alarm:CORRUPT ",
            "an unknown member",
            (f"{AT_ALL} etcdctl alarm disarm", "# etcdctl member replace NAME"),
        ),
    ],
)
def test_the_alarm_corrupt_names_the_member_to_replace(error: str, whom: str, cure: tuple[str, ...]) -> None:
    finding = only(*three(errors=[error]))
    assert (finding.check, finding.severity) == ("alarms", "critical")
    assert (finding.evidence, finding.cure[1:]) == ((f"CORRUPT for {whom}",), cure)


def test_a_disk_without_space_for_a_defragmentation_is_a_warning() -> None:
    metrics = 'pyetcd_disk_free_bytes{directory="data"} 20e6\npyetcd_defrag_missing_bytes 53e6'
    finding = only(*three("pyetcd_defrag_missing_bytes 0")[:2], member(3, metrics))
    assert (finding.check, finding.severity) == ("free-space", "warning")
    assert finding.evidence == ("m3: 20 MB free, 73 MB needed",)


@pytest.mark.parametrize(
    ("cause", "cure"), [("disk", "free disk space"), ("writes", "--quota-backend-bytes")]
)
def test_snapshots_that_give_way_are_reported_with_their_cure(cause: str, cure: str) -> None:
    finding = only(member(1, f'pyetcd_snapshot_obstacle{{cause="{cause}"}} 1'), *three()[1:])
    assert (finding.check, finding.summary) == ("snapshots", "Snapshots of m1 do not get through.")
    assert cure in finding.cure[0]


def test_a_short_log_is_reported_only_while_a_member_waits_for_it() -> None:
    leader, second, third = member(1, 'pyetcd_snapshot_obstacle{cause="log"} 1'), *three()[1:]
    assert not problems(leader, second, third)
    waiting = replace(third.last, read_seconds=None)
    found = problems(leader, second, replace(third, first=waiting, last=waiting))
    assert "--max-wals" in found["snapshots"].cure[0]


def test_the_hashes_overrule_an_alarm_that_names_a_sound_member() -> None:
    hashes = {1: KvHash(8, 50, 0), 2: KvHash(7, 50, 0), 3: KvHash(7, 50, 0)}
    found = problems(*three(errors=["memberID:2 alarm:CORRUPT "]), hashes=hashes)
    assert found["alarms"].cure[1:] == (
        f"{AT_ALL} etcdctl alarm disarm",
        f"{AT_ALL} etcdctl member replace m1 --old-id 1",
    )


def test_alarms_are_said_to_be_unknown_if_every_status_came_from_metrics() -> None:
    [sentence] = judge(Observed(NOW, three(cluster_id=0))).unchecked
    assert "alarms are unknown" in sentence
    assert not judge(Observed(NOW, (*three()[:2], member(3, cluster_id=0)))).unchecked


def test_a_member_that_does_not_vote_counts_against_the_quorum() -> None:
    finding = only(*three()[:2], member(3, errors=[DOES_NOT_VOTE]))
    assert (finding.check, finding.severity) == ("quorum", "critical")
    assert finding.evidence[0].startswith("m3 does not vote")
    assert finding.cure[-1] == f"{AT_ALL} etcdctl member replace m3 --old-id 3"


def beside_an_unstarted_founder(metrics: str) -> dict[str, Finding]:
    absent = Sample(error="it has not started")
    return problems(*three(metrics)[:2], Seen(Member(3, "m3", [], [], False), "", absent, absent))


def test_no_command_runs_that_would_discard_another_copy() -> None:
    found = beside_an_unstarted_founder('pyetcd_other_copy{Remote="3"} 1')
    assert "start" not in str(found["quorum"]).lower()
    assert found["copies"].summary.startswith("m3 holds another copy")
    assert found["copies"].cure[-1] == "# To discard its data: etcdctl member replace m3 --old-id 3"
    assert all(line.startswith("#") for finding in found.values() for line in finding.cure)


def test_the_replacement_of_a_founder_that_has_never_served_comes_with_a_warning() -> None:
    *_, warning, command = beside_an_unstarted_founder("")["quorum"].cure
    assert "may hold the only copy" in warning
    assert "member replace m3" in command


def test_a_dead_learner_is_a_warning_and_a_ready_one_a_note() -> None:
    absent = Sample(error="connection refused")
    dead = Seen(Member(0xAB, "m4", [], [], True), "", absent, absent)
    finding = only(*three(), dead)
    assert (finding.check, finding.severity) == ("learners", "warning")
    assert finding.evidence == ("m4 does not respond: connection refused",)
    assert finding.cure[-1] == f"{AT_ALL} etcdctl member remove ab 2>&1 | sed '/member not found/d'"
    assert not problems(*three('etcd_network_active_peers{Local="1",Remote="ab"} 1'), dead)
    [note] = judge(Observed(NOW, (*three(), member(4, is_learner=True)))).notes
    assert note.cure[0].startswith(f"{AT_ALL} etcdctl member promote 4 ")


def test_no_command_promotes_a_learner_that_exceeds_its_quota() -> None:
    report = judge(Observed(NOW, (*three(), member(4, is_learner=True, db_size_quota=8 * MB))))
    [finding], [note] = report.findings, report.notes
    assert (finding.check, finding.severity) == ("size", "critical")
    assert "m4 exceeds its quota" in note.summary
    assert all(line.startswith("#") for line in note.cure)


def test_a_learner_that_is_out_of_reach_is_not_said_to_have_caught_up() -> None:
    hidden = Seen(Member(4, "m4", [], [], True))
    assert not judge(Observed(NOW, (*three('etcd_network_active_peers{Remote="4"} 1'), hidden))).notes


def round_trips(to: int, *seconds: float) -> str:
    name = "etcd_network_peer_round_trip_time_seconds"
    lines = [f'{name}_count{{To="{to}"}} {len(seconds)}', f'{name}_sum{{To="{to}"}} {sum(seconds)}']
    for bound in ("0.0512", "0.1024", "0.2048", "0.4096", "+Inf"):
        within = sum(each <= float(bound) for each in seconds)
        lines.append(f'{name}_bucket{{To="{to}",le="{bound}"}} {within}')
    return "\n".join(lines) + "\n"


def test_only_the_slow_links_are_named() -> None:
    finding = only(
        member(1, round_trips(2, 0.01, 0.01) + round_trips(3, *[0.3] * 10)),
        member(2, round_trips(1, 0.01, 0.01) + round_trips(3, *[0.2] * 10)),
        member(3, round_trips(1, 0.01, 0.01) + round_trips(2, 0.01, 0.01)),
    )
    assert finding.summary == "The network to m3 is slow."
    assert finding.evidence == (
        "from m1 to m3, 10 of 10 round trips took more than 102 ms, and the mean is 300 ms",
        "from m2 to m3, 10 of 10 round trips took more than 102 ms, and the mean is 200 ms",
    )


@pytest.mark.parametrize(
    ("slow", "fast", "is_found"),
    [
        ([0.1] * 10, 0, False),
        ([0.9] * 8, 0, False),  # one slow probe after the start stays in the moving average
        ([0.15] * 10, 10, True),
        ([0.15] * 10, 11, False),
        ([0.3] * 10, 990, True),
        ([0.3] * 10, 991, False),
    ],
)
def test_fast_round_trips_outweigh_slow_ones(slow: list[float], fast: int, is_found: bool) -> None:
    found = problems(member(1, round_trips(2, *slow, *[0.01] * fast)), member(2), member(3))
    assert ("network" in found) == is_found


def test_a_file_of_mostly_free_pages_is_found_once_they_are_many() -> None:
    finding = only(*three()[:2], member(3, db_size=500 * MB, db_size_in_use=200 * MB))
    assert finding.evidence == ("m3: 500 MB in the file, 200 MB in use, quota 2.0 GB",)
    assert finding.cure == (f"{AT_ALL} ETCDCTL_COMMAND_TIMEOUT=10m etcdctl defrag",)
    assert not problems(*three(db_size=90 * MB, db_size_in_use=MB))
    assert not problems(*three(db_size=500 * MB, db_size_in_use=300 * MB))


def test_another_revision_at_the_same_index_is_a_difference_though_the_hashes_agree() -> None:
    hashes = dict.fromkeys((1, 2, 3), KvHash(7, 49, 0))
    finding = only(*three()[:2], member(3, revision=49), hashes=hashes)
    assert (finding.severity, finding.summary) == ("critical", "The data of m3 differs from the majority's.")
    assert finding.evidence == ("m1, m2: revision 50 at index 70", "m3: revision 49 at index 70")
    assert finding.cure[-1] == f"{AT_ALL} etcdctl member replace m3 --old-id 3"
    assert "no majority" in only(*(member(id, revision=id) for id in (1, 2, 3))).summary


def test_a_member_that_applies_during_the_examination_is_not_compared_by_revision() -> None:
    busy = Seen(member(3).member, "m3:2379", member(3, revision=40).first, member(3, revision=49).last)
    assert not problems(*three()[:2], busy)


def test_a_learner_that_differs_does_not_outvote_the_only_voter() -> None:
    finding = only(member(2, is_learner=True, revision=49), member(1))
    assert finding.summary == "The data of m2 differs from the majority's."


def test_a_shadow_at_another_revision_fails_the_trial_and_not_the_cluster() -> None:
    shadow = member(4, "pyetcd_shadow_comparisons_total 3", name="shadow:a", is_learner=True, revision=49)
    finding = only(*three(), shadow)
    assert (finding.check, finding.severity) == ("trial", "warning")
    assert "at index 70 it is at revision 49, and m1, m2, m3 at 50" in finding.evidence


def scanned(size: int, history: int, *, read: int = 1000, whole: bool = True) -> Progress[Space]:
    """Return what was found in the first `read` of 1000 keys."""
    total, row = (Usage(prefix, read, size, read, history) for prefix in (b"", b"/a/"))
    most = [KeyHistory(b"/a/b", history)] if history else []
    return Progress(
        read, 1000, Space(total, [row], [], [], 50, False, most, Stretch(1, 1 if whole else 9, 50))
    )


@pytest.mark.parametrize(
    ("space", "must_delete"),
    [
        (scanned(MB, 1500 * MB), False),
        (scanned(MB, 1500 * MB, read=100), False),
        (scanned(256 * MB, 100 * MB, read=200), True),
        (scanned(600 * MB, 0), True),
        (None, False),
    ],
)
def test_deleting_is_advised_only_if_current_keys_are_known_to_fill_the_database(
    space: Progress[Space] | None, must_delete: bool
) -> None:
    cure = problems(*three(**CROWDED), space=space)["size"].cure
    assert cure[0].startswith("# Delete keys") == must_delete
    assert "compaction --physical 50 " in cure[-2]


@pytest.mark.parametrize(("history", "is_named"), [(1500 * MB, True), (0, False)])
def test_a_retention_is_named_if_history_fills_the_database_despite_the_autopilot(
    history: int, is_named: bool
) -> None:
    members = three('pyetcd_autopilot_actions_total{action="compact"} 0', **CROWDED)
    cure = problems(*members, space=scanned(MB, history))["size"].cure
    assert any("--auto-compaction-retention" in line for line in cure) == is_named


def test_history_that_was_only_sampled_is_called_an_estimate() -> None:
    space = scanned(MB, 1500 * MB, read=100, whole=False)
    assert problems(*three(**CROWDED), space=space)["size"].evidence[3:] == (
        "current values: 1.0 MB in the first 100 keys of 1,000",
        "history, which a compaction frees: about 1.5 GB",
        "under /a/: 1.0 MB in 100 keys, and about 1.5 GB of history",
        "most history: /a/b, about 1.5 GB",
    )


@pytest.mark.parametrize(("action", "checks"), [("compact", []), ("refuse", ["compaction"])])
def test_only_an_autopilot_that_compacts_excuses_a_long_history(action: str, checks: list[str]) -> None:
    metrics = f'pyetcd_autopilot_actions_total{{action="{action}"}} 0'
    assert list(problems(*three(metrics, db_size=1200 * MB, db_size_in_use=1200 * MB))) == checks


def test_certificate_files_in_the_metrics_are_reported_without_duplicates() -> None:
    ends = {"peer-trusted-ca-file": 3, "cert-file": 20, "peer-cert-file": 40, "clients": 1}
    metrics = "\n".join(
        f'pyetcd_certificate_expiry_timestamp_seconds{{of="{of}"}} {NOW + days * DAY}'
        for of, days in ends.items()
    )
    served = (Certificate("CN=etcd", "served at https://m1:2379", NOW + 20 * DAY),)
    authority, leaf = judge(Observed(NOW, three(metrics), certificates=served)).findings
    assert authority.summary == "The certificate in --peer-trusted-ca-file expires in 3 days."
    assert authority.evidence[1:] == ("loaded by m1", "loaded by m2", "loaded by m3")
    assert leaf.summary == "The certificate CN=etcd expires in 20 days."


def changed(seen: Seen, **fields: Any) -> Seen:
    return replace(seen, first=replace(seen.first, **fields), last=replace(seen.last, **fields))


HIDDEN, CONNECTED = (
    changed(member(3), status=None, read_seconds=None),
    'etcd_network_active_peers{Remote="3"} 1',
)


def test_a_voter_that_knows_a_leader_must_serve_one_of_two_reads() -> None:
    stuck = changed(member(3), read_seconds=None, error="context deadline exceeded")
    finding = only(*three()[:2], stuck)
    assert finding.evidence == ("m3 serves no read: context deadline exceeded",)
    assert all(line.startswith("#") for line in finding.cure)
    assert not problems(*three()[:2], replace(stuck, first=member(3).first))


def test_a_member_out_of_reach_is_healthy_only_if_the_leader_sees_it_keep_up() -> None:
    report = judge(Observed(NOW, (changed(member(1, CONNECTED), progress={3: 70}), member(2), HIDDEN)))
    assert report.verdict == "No problem found. m3 was seen only through its peers."
    behind = only(changed(member(1, CONNECTED), progress={3: 60}), member(2), HIDDEN)
    assert behind.summary == "m3 is at least 10 entries behind."
    assert only(member(1), member(2, CONNECTED), HIDDEN).check == "quorum"


def test_a_member_lags_unless_it_confirms_a_read_promptly() -> None:
    ahead, late = [changed(each) for each in three()[:2]], member(3, raft_applied_index=60)
    assert not problems(*ahead, late)
    assert only(*ahead, changed(late, read_seconds=3.0)).summary == "m3 is at least 10 entries behind."


def test_a_learner_among_the_endpoints_takes_no_writes() -> None:
    members = (*three(), member(4, is_learner=True))
    assert only(*members, endpoints=members).summary == "Clients cannot write through m4:2379."


def test_a_split_brain_is_found_though_the_ids_are_equal() -> None:
    forced = changed(member(3, leader=3), members=[member(3).member])
    assert only(*three()[:2], forced).check == "clusters"
    assert not problems(*three()[:2], member(3, leader=3)), "an election"
    one, twin = (
        member(1, f'etcd_server_id{{server_id="1"}} 1\nprocess_start_time_seconds {t}') for t in "12"
    )
    assert only(one, endpoints=(one, replace(twin, endpoint="other:2379"))).check == "clusters"
    assert not problems(one, endpoints=(one, replace(one, endpoint="alias:2379")))


def test_the_cure_for_nospace_leaves_out_a_member_that_is_down() -> None:
    cure = problems(*three(errors=["alarm:NOSPACE"], **CROWDED)[:2], HIDDEN)["alarms"].cure
    assert not any("m3:2379" in line or "--cluster" in line for line in cure)
    assert cure[-1] == f"{AT_TWO} etcdctl alarm disarm"


def test_a_damaged_member_is_not_replaced_without_a_sound_majority() -> None:
    assert "member replace m3" in only(*three(), unreadable=(3,)).cure[-1]
    [advice] = only(member(1, errors=[DAMAGED])).cure
    assert advice.startswith("# Too few sound voters")


def test_a_member_is_replaced_before_another_cure_waits_for_it() -> None:
    members = three(errors=["alarm:NOSPACE"])
    assert list(problems(*members, unreadable=(3,))) == ["damage", "alarms"]


def test_one_sample_does_not_show_that_a_member_is_idle() -> None:
    members = (*three()[:2], member(3, revision=49))
    assert not problems(*(replace(seen, first=seen.last) for seen in members))


def test_a_load_balancer_may_give_the_metrics_of_a_member_out_of_reach() -> None:
    report = judge(Observed(NOW, (member(1, 'etcd_server_id{server_id="3"} 1'), member(2), HIDDEN)))
    assert (
        report.verdict
        == "No problem found. m3 was seen only through its peers. The metrics of m1 were not read."
    )


def test_an_entry_that_others_have_committed_is_no_stall() -> None:
    stall = "pyetcd_commit_stall_seconds 3"
    assert only(*three()[:2], member(3, stall)).check == "commits"
    assert not problems(*three()[:2], member(3, stall, raft_index=69))


def test_a_member_that_serves_ahead_of_a_hanging_disk_does_not_count_towards_the_quorum() -> None:
    finding = only(*three()[:2], member(3, "pyetcd_log_stall_seconds 3"))
    assert finding.summary == "The cluster works with 2 of 3 voters. One more failure stops it."
    assert finding.evidence == ("m3 acknowledges no entries, because its disk hangs",)
    assert not problems(*three()[:2], member(3, "pyetcd_log_stall_seconds 0.6"))


def test_a_hanging_database_is_reported_whatever_the_limit_of_its_member() -> None:
    stall = "pyetcd_database_stall_seconds 3\npyetcd_disk_stall_limit_seconds "
    finding = only(*three()[:2], member(3, stall + "10"))
    assert finding.evidence == ("m3 cannot write its database, because its disk hangs",)
    assert only(member(1, stall + "10")).summary == "The disk of m1 hangs."
    assert only(*three()[:2], member(3, stall + "600")) == finding


def without_reads(id: int, metrics: str = "", *, links: int = 2) -> Seen:
    peers = [peer for peer in (1, 2, 3) if peer != id]
    lines = [f'etcd_network_known_peers{{Remote="{peer}"}} 1' for peer in (1, 2, 3)]
    lines += [f'etcd_network_active_peers{{Remote="{peer}"}} 1' for peer in peers[:links]]
    seen = member(id, "\n".join([*lines, metrics]))
    sample = replace(seen.last, read_seconds=None, error="timed out")
    return replace(seen, first=sample, last=sample)


def test_hanging_disks_are_named_although_no_login_succeeds() -> None:
    hung = [without_reads(id, "pyetcd_log_stall_seconds 9") for id in (2, 3)]
    cure = problems(without_reads(1), *hung, is_listed=False)["quorum"].cure
    assert cure == ("# Mend the disk that hangs at m2.", "# Mend the disk that hangs at m3.")
    assert "hanging disk" in problems(without_reads(1), is_listed=False)["quorum"].cure[0]
    assert "missing members" in problems(without_reads(1, links=0), is_listed=False)["quorum"].cure[0]


def unserving(seen: Seen) -> Seen:
    return changed(seen, read_seconds=None, error="timed out")


HUNG_DATABASE, ALONE = "pyetcd_database_stall_seconds 20", 'etcd_network_known_peers{Remote="1"} 1'


@pytest.mark.parametrize("is_listed", [True, False])
@pytest.mark.parametrize("stall", [HUNG_DATABASE, "pyetcd_log_stall_seconds 20"])
def test_a_sole_member_whose_disk_hangs_lacks_no_quorum(stall: str, is_listed: bool) -> None:
    finding = only(unserving(member(1, f"{ALONE}\n{stall}")), is_listed=is_listed)
    assert (finding.severity, finding.summary) == ("critical", "Requests fail, because the disk of m1 hangs.")
    assert finding.cure == ("# Mend the disk that hangs at m1.",)


def test_a_learner_that_knows_the_leader_does_not_hide_its_hanging_disk() -> None:
    finding = only(unserving(member(1, HUNG_DATABASE)), member(2, is_learner=True))
    assert finding.summary == "Requests fail, because the disk of m1 hangs."


def test_hanging_disks_are_the_cause_with_or_without_a_leader() -> None:
    for leader in 0, 1:
        members = member(1, leader=leader), *(member(id, HUNG_DATABASE, leader=leader) for id in (2, 3))
        assert only(*map(unserving, members)).summary == "Requests fail, because the disks of m2, m3 hang."


def test_a_hanging_disk_is_the_cause_at_the_only_member_in_reach() -> None:
    in_reach = without_reads(1, HUNG_DATABASE)
    finding = only(in_reach, changed(member(2), status=None, read_seconds=None), HIDDEN)
    assert finding.summary == "Requests fail, because the disk of m1 hangs."
    assert finding.cure == ("# Mend the disk that hangs at m1.",)


def test_a_cluster_that_has_a_leader_and_serves_nothing_lacks_no_quorum() -> None:
    for members in (member(1),), three():
        assert only(*map(unserving, members)).summary == "Requests fail, although the cluster has a leader."


def test_a_hanging_disk_is_not_blamed_if_mending_it_would_give_no_quorum() -> None:
    down = [changed(member(id), status=None, read_seconds=None) for id in (2, 3)]
    assert "no quorum" in only(unserving(member(1, HUNG_DATABASE, leader=0)), *down).summary
    apart = member(1, HUNG_DATABASE, leader=0), *three(leader=0)[1:]
    assert "no quorum" in only(*map(unserving, apart)).summary


@pytest.mark.parametrize(("links", "words"), [(2, "starved CPU"), (1, "Mend the links")])
def test_the_links_are_blamed_only_if_one_is_down(links: int, words: str) -> None:
    [advice] = problems(without_reads(1, links=links), *three()[1:])["quorum"].cure
    assert words in advice


def test_no_command_removes_the_learner_that_replaces_a_voter() -> None:
    found = problems(*three()[:2], Seen(Member(4, "", [], [], True)))
    assert found.keys() == {"quorum", "learners"}
    assert all(line.startswith("#") for each in found.values() for line in each.cure)


def test_a_check_that_failed_once_does_not_keep_the_ui_degraded() -> None:
    context = Context(None, None, False, thorough=Observed(NOW, three(), failed=("No hashes: too large.",)))
    assert report_on(context, Observed(NOW, three()))["state"] == "warning"
    later = report_on(context, Observed(NOW + FAILURE_SECONDS + 1, three()))
    assert later["verdict"] == "No problem found. No hashes."


def test_no_cure_removes_a_member_whose_state_is_unknown() -> None:
    blind = [changed(seen, metrics=Scrape()) for seen in (*three()[:2], HIDDEN)]
    learners = Seen(Member(4, "m4", [], [], True)), Seen(Member(5, "shadow:a", [], [], True))
    found = problems(*blind, *learners, unreadable=(2,))
    assert found["quorum"].summary == "Only 2 of 3 voters are known to work."
    commands = [line for each in found.values() for line in each.cure if not line.startswith("#")]
    assert commands == [f"{AT_TWO} etcdctl member replace m2 --old-id 2"]


@pytest.mark.parametrize(
    ("hours", "state"), [(23, "healthy"), (7, "healthy"), (5, "warning"), (2, "critical")]
)
def test_a_certificate_for_one_day_is_judged_by_its_lifetime(hours: int, state: str) -> None:
    end = NOW + hours * 3600
    served = Observed(NOW, three(), certificates=(Certificate("CN=a", "served", end, DAY),))
    metrics = (
        f'pyetcd_certificate_expiry_timestamp_seconds{{of="cert-file"}} {end}\n'
        f'pyetcd_certificate_lifetime_seconds{{of="cert-file"}} {DAY}'
    )
    assert judge(served).state == judge(Observed(NOW, three(metrics))).state == state


@pytest.mark.parametrize(
    ("uptime", "errors", "checks"), [(5, 0, []), (5, 1, ["archive"]), (61, 0, ["archive"])]
)
def test_an_archive_gets_a_minute_to_start(uptime: int, errors: int, checks: list[str]) -> None:
    metrics = f"pyetcd_archive_healthy 0\npyetcd_archive_errors_total {errors}\n"
    assert list(problems(*three(f"{metrics}process_start_time_seconds {NOW - uptime}"))) == checks


@pytest.mark.parametrize(("errors", "check"), [(["alarm:NOSPACE"], "alarms"), ([], "size")])
def test_only_one_finding_has_the_commands_that_free_space(errors: list[str], check: str) -> None:
    found = problems(*three(errors=errors, **CROWDED))
    assert set(found) == {check, "size", "compaction"}
    assert [name for name, each in found.items() if "etcdctl" in "".join(each.cure)] == [check]


def test_the_alarm_comes_before_the_finding_that_refers_to_its_cure() -> None:
    assert list(problems(*three(errors=["alarm:NOSPACE"], db_size=2000 * MB))) == ["alarms", "size"]


def test_two_permissions_for_one_range_are_a_problem_if_they_differ() -> None:
    reading = Permission("read", b"/a", b"/b")
    writing = reading._replace(access="write")
    assert only(*three(), roles={"app": [writing, reading]}).evidence == (
        "app has write and read for /a --prefix",
    )
    report = judge(Observed(NOW, three(), roles={"app": [reading, reading], "other": [writing]}))
    assert (report.state, [each.check for each in report.notes]) == ("healthy", ["permissions"])


def test_a_name_that_cannot_be_resolved_is_a_warning_unless_its_member_is_down() -> None:
    failing = 'pyetcd_peer_lookup_failing{To="3"} 1'
    finding = only(member(1, failing), *three()[1:])
    assert (finding.check, finding.evidence) == ("names", ("m1 cannot look up m3",))
    assert list(beside_an_unstarted_founder(failing)) == ["quorum"]


def linked(id: int, *peers: int, serves: bool = True) -> Seen:
    """A member that is connected to these peers."""
    lines = [f'etcd_network_active_peers{{Remote="{peer}"}} 1' for peer in peers]
    seen = member(id, "\n".join([f'etcd_server_id{{server_id="{id}"}} 1', *lines]), leader=int(serves))
    sample = seen.last if serves else replace(seen.last, read_seconds=None)
    return Seen(
        seen.member._replace(peer_urls=[f"http://m{id}:2380"]), seen.endpoint, sample, replace(sample)
    )


def test_a_running_member_without_peers_needs_no_start_and_its_links_are_named() -> None:
    found = problems(linked(1, 2), linked(2, 1), linked(3, serves=False))
    assert found["quorum"].cure[0].startswith("# m3 runs.")
    assert "start" not in str(found["quorum"].cure).lower()
    assert found["links"].evidence == (
        "between m1 (http://m1:2380) and m3 (http://m3:2380)",
        "between m2 (http://m2:2380) and m3 (http://m3:2380)",
    )


def test_running_members_without_a_quorum_need_no_start() -> None:
    found = problems(*(linked(id, serves=False) for id in (1, 2, 3)))
    assert "start" not in str(found["quorum"].cure).lower()
    assert found["links"].summary == "3 peer links are down between running members."


def test_a_link_between_followers_is_named_although_all_serve() -> None:
    finding = only(linked(1, 2, 3), linked(2, 1), linked(3, 1))
    assert finding.evidence == ("between m2 (http://m2:2380) and m3 (http://m3:2380)",)


def test_no_link_is_blamed_for_a_member_that_is_down_or_has_just_started() -> None:
    absent = Sample(error="connection refused")
    starting = replace(linked(3), first=absent)
    assert "links" not in problems(linked(1, 2), linked(2, 1), starting)
    assert "links" not in problems(linked(1, 2), linked(2, 1), replace(starting, last=absent))


def replica(metrics: str = "", *, limit: int = 2, **status: Any) -> Seen:
    metrics = f"pyetcd_is_replica 1\npyetcd_learners_max {limit}\n{metrics}"
    return changed(member(4, metrics, name="replica:r", is_learner=True, **status), read_seconds=0.001)


def test_a_replica_is_shown_with_its_lag_and_no_promotion_is_advised() -> None:
    members = (member(1), replica())
    report = judge(Observed(NOW, members, endpoints=members))
    assert not report.findings
    assert [(note.summary, note.evidence) for note in report.notes if note.check == "replicas"] == [
        ("replica:r is a replica.", ("lag: 0 entries",))
    ]
    assert "promote" not in str(report)
    assert "catch up" not in str(report)
    late = changed(replica(raft_applied_index=60), read_seconds=3.0)
    assert only(*map(changed, three()), late).summary == "replica:r is at least 10 entries behind."


def test_the_cure_for_a_lost_voter_neither_promotes_nor_removes_a_replica() -> None:
    assert "replica:r" not in str(only(*three()[:2], HIDDEN, replica()).cure)


def test_replicas_that_leave_no_room_for_a_learner_are_a_warning() -> None:
    assert only(*three(), replica(limit=1)).evidence[1:] == ("replica:r allows 1 learner",)
    finding = only(changed(member(1), learners_max=1), *three()[1:], replica())
    assert finding.cure == ("# Restart all members, one at a time, with --max-learners=2.",)
    assert not problems(changed(member(1), learners_max=1), *three()[1:])


def test_a_replica_may_be_far_away_and_its_quota_stops_nobody() -> None:
    assert not problems(*three(round_trips(4, *[0.3] * 20)), replica(**CROWDED))
    finding = only(*three(), replica(db_size=2100 * MB, db_size_in_use=2100 * MB))
    assert (finding.check, finding.severity) == ("replicas", "warning")


@pytest.mark.parametrize("is_listed", [True, False])
def test_a_replica_that_is_cut_off_does_not_prove_that_the_quorum_is_lost(is_listed: bool) -> None:
    voters = [changed(seen, status=None, read_seconds=None) for seen in three()] * is_listed
    found = problems(*voters, unserving(replica(leader=0)), is_listed=is_listed)
    assert found["quorum"].summary.endswith("The voters may still work.")
    assert found["replicas"].evidence == ("replica:r knows no leader",)
