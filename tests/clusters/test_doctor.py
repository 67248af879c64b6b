"""The doctor finds each of its conditions on real members, Go's among them, and its cures work."""

from __future__ import annotations

import json
import os
import re
import shutil
import subprocess
from contextlib import ExitStack, closing, suppress
from itertools import count
from pathlib import Path
from urllib.request import urlopen

import pytest

import pyetcd
from pyetcd.explore.fetching import fetch
from pyetcd.explore.observing.observer import _status_in
from pyetcd.proto.errors import DAMAGED
from pyetcd.server.archive.layout import Timeline, timeline_name, timelines
from pyetcd.server.archive.objects import open_objects
from pyetcd.tools.doctor import Effort, costly_facts, examine
from tests.clusters.cluster import Cluster, until
from tests.clusters.conditions import PRECIOUS, damage_page, hang_disk, metrics_of, preload
from tests.clusters.conftest import Start
from tests.clusters.examining import BIN, FOUND_SECONDS, found, report_on, shell
from tests.clusters.members import Member
from tests.clusters.programs import GO, GO35, OURS
from tests.go_programs import go_program
from tests.interop.tls_servers import TlsServer
from tests.support.certificates import Authority
from tests.support.clusters.autopilot import refusal
from tests.support.clusters.corruption import changed_behind_its_back, with_history
from tests.support.clusters.secured import Secured
from tests.support.missing import missing, need_program
from tests.support.ports import free_port

pytestmark = pytest.mark.timeout(1000)  # Go etcd may have to be built first

VALUE = b"x" * 100_000


def test_a_healthy_cluster_has_no_finding_and_stays_unchanged(start: Start) -> None:
    cluster = start([GO, OURS, GO], 3, unsafe_no_fsync=True)
    cluster.members[0].client.put(b"a", b"b")
    cluster.same_hashes()
    assert set(found(cluster)) == {"migration"}
    # A new cluster adds entries of its own, such as its version. The doctor's would come with every run.
    for _ in range(5):
        index = cluster.leader().client.status().raftIndex
        done = shell(cluster, "etcdctl doctor -w json")
        if not (added := cluster.leader().client.status().raftIndex - index):
            break
    report = json.loads(done.stdout)
    assert (done.returncode, report["state"], report["findings"], report["unchecked"]) == (
        0,
        "healthy",
        [],
        [],
    )
    [note] = report["notes"]
    assert note["summary"] == "This cluster can move to pyetcd member by member, without downtime."
    assert [line.split()[0] for line in note["evidence"]] == ["m1", "m3"]
    assert added == 0


def test_history_fills_the_database_and_the_cures_free_space(start: Start) -> None:
    cluster = start([GO, OURS, GO], 3, quota_backend_bytes=8_000_000, unsafe_no_fsync=True)
    with pyetcd.connect(cluster.members[0].client_url) as client:
        for _ in range(42):
            client.put("/app/busy/key", VALUE)
        assert "never been compacted" in found(cluster, "compaction")["compaction"].summary
        with pytest.raises(pyetcd.NoSpace):  # noqa: PT012
            for _ in range(1000):
                client.put("/app/busy/key", VALUE)
        findings = found(cluster, "alarms", "size", "compaction")
        *_, under, most = findings["size"].evidence
        history = re.fullmatch(r"under /app/busy/: 100 kB in 1 key, and ([\d.]+) MB of history", under)
        written = client.get("/app/busy/key").version * len(VALUE)  # a fast writer overshoots the quota
        assert 4 <= float(history[1]) <= written / 1e6 + 0.5
        assert most.startswith("most history: /app/busy/key, ")
        assert shell(cluster, "etcdctl doctor").returncode == 2
        assert shell(cluster, *findings["alarms"].cure, *findings["size"].cure).returncode == 0
        found(cluster)
        client.put("/app/busy/key", VALUE)


def test_a_copy_that_a_new_cluster_has_outvoted_is_found(start: Start) -> None:
    cluster, survivor = with_history(start, [OURS], unsafe_no_fsync=True)
    pair = cluster.others(survivor)
    for member in pair:
        member.kill()
        shutil.rmtree(member.data)
    for member in pair:
        cluster.begin_restart(member)
    for member in pair:
        member.wait_ready()
        member.client.put(b"key", b"of the new cluster")

    def exits_and_is_heard() -> bool:
        cluster.begin_restart(survivor)
        assert survivor.wait_end(60) == 1
        return pair[0].output.has("refusing a member of another incarnation")

    until(exits_and_is_heard, "one of its requests arrives before it exits", 120)
    findings = found(cluster, "copies", "quorum")
    assert findings["copies"].summary.startswith("m2 holds another copy")
    assert all(line.startswith("#") for finding in findings.values() for line in finding.cure)


def test_missing_members_and_other_data_are_found(start: Start, monkeypatch: pytest.MonkeyPatch) -> None:
    cluster, victim = with_history(start, [OURS, GO, GO], unsafe_no_fsync=True)
    quorum = found(cluster, "quorum")["quorum"]
    assert quorum.summary == "The cluster works with 2 of 3 voters. One more failure stops it."
    assert quorum.evidence == (f"m2 does not respond: {victim.client_url}: connection refused",)

    changed_behind_its_back(victim)
    cluster.restart(victim)
    hashes = found(cluster, "hashes")["hashes"]
    assert hashes.summary == "The data of m2 differs from the majority's."
    assert " etcdctl member replace m2 " in hashes.cure[-1]

    monkeypatch.setattr(costly_facts, "HASH_BYTES_MAX", 1000)
    bounded = report_on(cluster)
    assert (bounded.state, bounded.verdict) == ("warning", "1 problem found. The hashes were not compared.")
    assert "--full" in bounded.unchecked[0]
    with pyetcd.connect(victim.client_url) as client:
        assert [each.check for each in examine(client, Effort.FULL, seconds=0).findings] == ["hashes"]

    for member in cluster.members[1:]:
        member.kill()
    until(lambda: not cluster.members[0].client.status().leader, "the leader is lost")
    assert "no quorum" in found(cluster, "quorum")["quorum"].summary
    cluster.members[0].kill()
    done = shell(cluster, "etcdctl doctor")
    assert (done.returncode, done.stdout.splitlines()[0]) == (2, "CRITICAL quorum: No member responds.")


@pytest.mark.parametrize("kind", [OURS, GO])
def test_the_leader_tells_whether_a_member_out_of_reach_keeps_up(tmp_path: Path, kind: str) -> None:
    cluster = Cluster(tmp_path, [kind, GO, GO], unsafe_no_fsync=True)
    leader, _, hidden = cluster.members
    hidden.flags["advertise-client-urls"] = f"http://127.0.0.1:{free_port()}"
    with cluster:
        cluster.move_leader(leader)
        cluster.same_hashes()
        assert report_on(cluster).verdict == "No problem found. m3 was seen only through its peers."
        hidden.freeze()
        leader.client.put(b"k", b"v")
        [finding] = report_on(cluster).findings
        assert finding.check in ("lag", "quorum")  # the leader drops a silent connection after five seconds


@pytest.mark.parametrize("kinds", [[OURS], [GO, OURS, OURS]], ids=["alone", "go leads"])
def test_hanging_disks_are_found_though_reads_work(tmp_path: Path, kinds: list[str]) -> None:
    cluster = Cluster(tmp_path, kinds, unsafe_no_fsync=True)
    leader, victims = cluster.members[0], cluster.members[-2:]
    for member in victims:
        preload(member, "hanging_syncs")
        member.flags["disk-stall-limit"] = "1h"
    with cluster, pyetcd.connect(leader.client_url) as client:
        cluster.move_leader(leader)
        client.put("a", "b")
        cluster.same_hashes()
        ends = list(map(hang_disk, victims))
        with pytest.raises(pyetcd.OutcomeUnknown):
            client.put("a", "c", timeout=1)
        assert [each.check for each in examine(client).findings] == ["commits"] + ["disk"] * len(victims)
        for end in ends:
            end()
        client.put("a", "d")
        assert report_on(cluster).state == "healthy"


@pytest.mark.parametrize("kind", [OURS, GO])
def test_hashes_are_compared_after_a_compaction_at_the_latest_revision(start: Start, kind: str) -> None:
    cluster = start([GO, GO, kind], 3, unsafe_no_fsync=True)
    with pyetcd.connect(cluster.members[2].client_url) as client:
        client.put("a", "b")
        client.compact(2, physical=True)
    cluster.members[2].stop()  # it forgets the compaction's hash
    cluster.restart(cluster.members[2])
    assert report_on(cluster).verdict == "No problem found."


def test_a_proxy_is_not_taken_for_a_member_that_is_down(start: Start) -> None:
    cluster, address = start([GO], 1, unsafe_no_fsync=True), f"127.0.0.1:{free_port()}"
    command = [go_program("etcd"), "grpc-proxy", "start", f"--endpoints={cluster.members[0].client_url}"]
    command += [f"--listen-addr={address}", f"--advertise-client-url={address}"]
    with ExitStack() as stack:
        stack.callback(stack.enter_context(subprocess.Popen(command, cwd=cluster.directory)).kill)
        client = stack.enter_context(pyetcd.connect(address))
        client.put("a", "b")
        [finding] = examine(client, seconds=0).findings
        assert finding.summary == "The quorum's margin is unknown."
        shown = shell(cluster, f"ETCDCTL_ENDPOINTS={address} etcdctl top --once --interval=100ms").stdout
        assert "\nrevision 2 " in shown


def test_what_the_autopilot_refuses_is_found_with_its_reason(start: Start) -> None:
    cluster = start([OURS], 1, autopilot=True, quota_backend_bytes=8_000_000, unsafe_no_fsync=True)
    [member], numbers = cluster.members, count()

    def refused() -> str:
        findings = examine(client, Effort.LIGHT, seconds=0).findings
        return " ".join(each.summary for each in findings if each.check == "refusals")

    def is_full() -> bool:
        """No prefix is to blame for these keys, so they may take all the room."""
        key = b"%c/%d" % (ord("a") + (number := next(numbers)) % 26, number)
        return "space exceeded" in refusal(member, key, VALUE) and "nearly full" in refused()

    def is_throttled() -> bool:
        is_full()
        told = [refusal(member, b"hot", VALUE) for _ in range(2)]
        return "too many requests" in told[-1] and "rewritten faster" in refused()

    with pyetcd.connect(member.client_url) as client:
        client.put("hot", VALUE)
        until(is_full, "the reason `space`", FOUND_SECONDS)
        until(is_throttled, "the reason `history`", FOUND_SECONDS)


def test_a_slow_disk_under_a_go_leader_is_found(start: Start) -> None:
    need_program("strace", "strace")
    cluster = start([GO, GO, GO], 3)
    leader = cluster.leader()
    assert leader.process is not None
    delay = ["-e", "trace=fdatasync", "-e", "inject=fdatasync:delay_exit=150000", "-o", "/dev/null"]
    with ExitStack() as stack:
        command = ["strace", "-f", *delay, "-p", str(leader.process.pid)]
        tracer = stack.enter_context(subprocess.Popen(command, stderr=subprocess.PIPE, text=True))
        stack.callback(tracer.terminate)
        assert tracer.stderr is not None
        if "attached" not in tracer.stderr.readline():
            missing("root", "tracing a process needs root")
        for _ in range(25):
            leader.client.put(b"k", b"v")
        leader = cluster.leader()
        slow = [each for each in report_on(cluster).findings if each.check == "disk"]
    [finding] = [each for each in slow if each.summary == f"The disk of the leader {leader.name} is slow."]
    assert shell(cluster, *finding.cure, *finding.cure).returncode == 0
    assert cluster.leader() is not leader


def test_a_certificate_that_expires_soon_is_found_at_a_go_member(tmp_path: Path) -> None:
    authority = Authority(tmp_path / "authority")
    cluster = Secured(tmp_path, [GO, GO, GO], peer_trusted_ca_file=authority.ca, unsafe_no_fsync=True)
    for member, days in zip(cluster.members, (100, 20, 100), strict=True):
        cert, key = authority.issue(member.name, ["127.0.0.1"], days=(-300, days))
        member.flags |= {"peer-cert-file": str(cert), "peer-key-file": str(key)}
    with cluster:
        finding = found(cluster, "certificates")["certificates"]
        assert (finding.severity, finding.summary) == ("warning", "The certificate CN=m2 expires in 19 days.")
        assert finding.evidence[1:] == (f"served at {cluster.members[1].peer_url}",)
        assert shell(cluster, "etcdctl doctor").returncode == 1
        authority.issue("m2", ["127.0.0.1"], days=(-1, 100))
        found(cluster)


@pytest.mark.parametrize("kind", [OURS, GO])
def test_a_member_that_demands_client_certificates_is_examined_in_full(tmp_path: Path, kind: str) -> None:
    authority = Authority(tmp_path / "authority", days=100)
    cert, key = authority.issue("server", ["127.0.0.1"], days=(-1, 100))
    tls = {"cert_file": cert, "key_file": key, "trusted_ca_file": authority.ca, "client_cert_auth": "true"}
    program = go_program("etcd") if kind == GO else None
    with closing(TlsServer(program, tmp_path / "member", unsafe_no_fsync="true", **tls)) as server:

        def report(days: int, age_days: int = 300) -> tuple[list[str], list[str]]:
            own, own_key = authority.issue("admin", days=(-age_days, days))
            flags = [f"--cacert={authority.ca}", f"--cert={own}", f"--key={own_key}", "--command-timeout=30s"]
            command = [BIN / "etcdctl", "doctor", "-w", "json", f"--endpoints={server.client_url}", *flags]
            told = json.loads(subprocess.run(command, stdout=subprocess.PIPE, check=False).stdout)
            return [each["summary"] for each in told["findings"]], told["unchecked"]

        assert report(100) == report(1, age_days=1) == ([], [])
        assert report(5) == (["The certificate CN=admin expires in 4 days."], [])


def test_a_cure_carries_the_doctors_flags_but_not_its_password(tmp_path: Path) -> None:
    authority = Authority(tmp_path / "an authority", days=100)
    cert, key = authority.issue("server", ["127.0.0.1"], days=(-1, 100))
    flags = {"cert_file": cert, "key_file": key, "trusted_ca_file": authority.ca, "bcrypt_cost": 4}
    flags |= {"client_cert_auth": "true", "unsafe_no_fsync": "true", "quota_backend_bytes": 1_000_000}
    with closing(TlsServer(go_program("etcd"), tmp_path / "member", **flags)) as server:
        tls = {
            "endpoints": server.client_url,
            "cacert": str(authority.ca),
            "cert": str(cert),
            "key": str(key),
        }
        with pyetcd.connect(**tls, user="root:secret") as client:
            client.auth.add_user("root", "secret")
            client.auth.grant_role("root", "root")
            client.auth.enable()
        with pyetcd.connect(**tls, user="root:secret") as client:
            with suppress(pyetcd.NoSpace):
                while True:
                    client.put("busy", VALUE[:20_000])
            given = [f"--{name}={value}" for name, value in tls.items()]
            command = [
                BIN / "etcdctl",
                "doctor",
                "-wjson",
                "--user=root:secret",
                "--command-timeout=1m",
                *given,
            ]
            told = subprocess.run(command, stdout=subprocess.PIPE, text=True, check=False).stdout
            assert "secret" not in told
            cure = "\n".join(json.loads(told)["findings"][0]["cure"])
            variables = {"PATH": f"{BIN}:{os.environ['PATH']}", "PASSWORD": "secret"}
            subprocess.run(["bash", "-ec", cure], env=variables, check=True)
            assert examine(client, seconds=0).state == "healthy"
        with pyetcd.connect(**tls) as client:  # the certificate names no user
            report = examine(client, seconds=0)
        assert report.state == "healthy"
        assert "log in with --user" in report.unchecked[-1]


def test_a_go_member_stores_limits_and_enforces_none(start: Start) -> None:
    cluster = start([OURS, GO], 2, unsafe_no_fsync=True)
    ours, go = cluster.members
    cluster.move_leader(ours)
    go.client.put(b".pyetcd/limits/live-bytes//a/", b'{"max": 1000}')
    go.client.put(b".pyetcd/limits/live-bytes//b/", b"1kB")
    until(
        lambda: metrics_of(ours).whole("pyetcd_limits_stored", state="ignored"), "the limits", FOUND_SECONDS
    )
    go.client.put(b"/a/1", bytes(2000))  # which our leader does not judge
    until(lambda: metrics_of(ours).whole("pyetcd_limit_use") == 2004, "its use", FOUND_SECONDS)
    with pyetcd.connect(ours.client_url, timeout=FOUND_SECONDS) as client:
        with pytest.raises(pyetcd.NoSpace):
            client.put("/a/2", "")
        summaries = [each.summary for each in examine(client, seconds=0).findings if each.check == "limits"]
    unbound = f"The stored limits do not bind the clients of {go.name}."
    assert summaries == [unbound, "Some stored limits bind nobody."]
    cluster.same_hashes()


def test_a_prefix_quota_is_not_taken_for_an_autopilot_that_compacts(start: Start) -> None:
    cluster = start([OURS], 1, quota_backend_bytes=8_000_000, prefix_quota="/a/=1MB", unsafe_no_fsync=True)
    for _ in range(42):
        cluster.members[0].client.put(b"busy", VALUE)
    assert "--autopilot" in found(cluster, "compaction")["compaction"].cure[-1]


def test_a_damaged_member_says_so_until_its_database_is_replaced(start: Start) -> None:
    cluster = start([OURS], 1, unsafe_no_fsync=True)
    [member] = cluster.members
    database = member.data / "member/snap/db"

    def failing() -> list[str]:
        paths = "/readyz", "/health", "/livez", "/health?serializable=true", "/readyz?exclude=data_corruption"
        texts = {path: fetch(member.client_url + path, None, FOUND_SECONDS) for path in paths}
        return [path for path, text in texts.items() if text != "ok\n" and '"true"' not in text]

    with pyetcd.connect(member.client_url) as client:
        client.put("a", PRECIOUS + bytes(2000))
        client.maintenance.defragment()
        damage_page(member)
        assert [each.check for each in report_on(cluster).findings] == ["damage"]
        assert (failing(), client.maintenance.status().errors) == (["/readyz", "/health"], [DAMAGED])
        assert metrics_of(member).value("pyetcd_database_damaged") == 1
        assert _status_in(metrics_of(member)).errors == [DAMAGED], "where nobody can log in"
        with database.open("r+b") as file:  # the fault was a passing one
            file.seek(file.read().index(b"THE precious"))
            file.write(PRECIOUS)
        client.maintenance.defragment()
        assert (failing(), report_on(cluster).state) == ([], "healthy")
        assert metrics_of(member).value("pyetcd_database_damaged") == 0


def test_a_second_timeline_of_the_archive_is_found(start: Start, tmp_path: Path) -> None:
    place = tmp_path / "archive"
    cluster = start([OURS], 1, archive=place, archive_interval="100ms", unsafe_no_fsync=True)
    until(lambda: "\npyetcd_archive_healthy 1" in _metrics(cluster.members[0]), "the archive is healthy")
    [first] = timelines(objects := open_objects(str(place)))
    Timeline(objects, timeline_name(first.cluster_id, 2)).write_segment(first.header(1), ())
    assert found(cluster, "archive")["quorum"].severity == "note"
    status = shell(cluster, "etcdctl archive status")
    assert (status.returncode, "has two timelines" in status.stdout) == (1, True)


def test_etcd_3_5_1_gets_a_warning_and_its_own_way_to_move(start: Start) -> None:
    findings = found(start([GO35], 1), "versions")
    assert "can lose a write" in findings["versions"].summary
    assert "by snapshot" in findings["migration"].summary


def test_with_authentication_it_says_what_it_may_not_check_and_needs_no_quorum(start: Start) -> None:
    cluster = start([GO], 3, unsafe_no_fsync=True, bcrypt_cost=4)
    with pyetcd.connect(cluster.members[0].client_url) as client:
        for user in ("root", "guest"):
            client.auth.add_user(user, "secret")
        client.auth.grant_role("root", "root")
        client.auth.enable()
    found(cluster, user="root:secret")
    assert report_on(cluster, "root:secret").unchecked == ()
    assert report_on(cluster, "guest:secret").unchecked == (
        "The hashes were not compared: etcdserver: permission denied "
        "(user 'guest' lacks a permission for Range on ['\\x00', '\\x00')).",
        "The roles were not read: etcdserver: permission denied "
        "(user 'guest' lacks a permission for RoleList).",
    )
    assert "root role" in shell(cluster, "etcdctl member replace m3 --user guest:secret").stderr
    assert shell(cluster, "etcdctl doctor --user root:wrong").returncode == 3
    for member in cluster.members[1:]:
        member.kill()
    until(lambda: "etcd_server_has_leader 0" in _metrics(cluster.members[0]), "the leader is lost")
    assert "no quorum" in found(cluster, "quorum", user="root:secret")["quorum"].summary


def test_a_permission_that_go_failed_to_lower_is_found_and_our_member_lowers_it(start: Start) -> None:
    cluster = start([GO, OURS, GO], 3, unsafe_no_fsync=True)
    with pyetcd.connect(cluster.members[0].client_url) as go, go.at(cluster.members[1].client_url) as ours:
        go.auth.add_role("app")
        go.auth.grant_permission("app", "write", "/a")
        go.auth.grant_permission("app", "readwrite", "/a", prefix=True)
        go.auth.grant_permission("app", "read", "/a", prefix=True)
        finding = found(cluster, "permissions")["permissions"]
        assert finding.evidence == ("app has readwrite and read for /a --prefix",)
        ours.auth.grant_permission("app", "read", "/a", prefix=True)
        for client in go, ours:
            assert client.auth.permissions("app") == [("write", b"/a", b""), ("read", b"/a", b"/b")]
    assert "permissions" not in found(cluster)


def _metrics(member: Member) -> str:
    with urlopen(member.client_url + "/metrics", timeout=20) as answer:
        return answer.read().decode()
