"""Clusters with `--autopilot` get out of trouble without a person, while a client goes on writing.

The client's writes must all succeed or be retried a few times. AUTOPILOT_GAP_SECONDS=2 also bounds the
time between two of them, which needs an idle machine.
"""

from __future__ import annotations

import json
import math
import os
import re
import shutil
import subprocess
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import count
from pathlib import Path
from urllib.request import ProxyHandler, build_opener

import grpc
import pytest

import pyetcd
from pyetcd.proto.rpc_pb2 import AlarmRequest, AlarmResponse, DeleteRangeRequest, DeleteRangeResponse
from pyetcd.server.autopilot.decisions import Applicant
from pyetcd.server.autopilot.id_requests import ID_REQUEST, IdRequest
from tests.clusters.cluster import Cluster, until
from tests.clusters.conftest import Start
from tests.clusters.examining import shell
from tests.clusters.members import Member
from tests.clusters.programs import GO, OURS
from tests.support.certificates import Authority
from tests.support.clusters.autopilot import SECONDS, VALUE, is_healed, refusal
from tests.support.clusters.secured import Secured

QUOTA_BYTES = 16 << 20
GAP_SECONDS = float(os.environ.get("AUTOPILOT_GAP_SECONDS", math.inf))
FAILURES_MAX = 10  # in a row
NO_SPACE = "etcdserver: mvcc: database space exceeded"

pytestmark = pytest.mark.timeout(900)


@contextmanager
def writing(member: Member) -> Iterator[None]:
    """Create a key through `member` ten times a second. All that were acknowledged must exist afterwards."""
    ended, written, troubles = threading.Event(), [], []
    prefix = b"/good/%d/" % member.client.status().header.revision

    def write() -> None:
        since, failures = time.monotonic(), 0
        for number in count():
            try:
                member.client.put(key := prefix + b"%d" % number, b"value", seconds=min(GAP_SECONDS / 4, 5.0))
            except grpc.RpcError as error:
                failures += 1
                troubles.extend([error.details()] * (failures > FAILURES_MAX))
            else:
                written.append(key)
                if (gap := time.monotonic() - since) > GAP_SECONDS:
                    troubles.append(f"a gap of {gap:.1f} s")
                since, failures = time.monotonic(), 0
            if ended.is_set() and (troubles or not failures):
                return
            ended.wait(0.1)

    thread = threading.Thread(target=write)
    thread.start()
    try:
        yield
    finally:
        ended.set()
        thread.join()
    assert troubles == []
    assert set(written) <= {kv.key for kv in member.client.range(prefix, prefix + b"\xff").kvs}


def fetch(url: str, body: bytes | None = None) -> str:
    with build_opener(ProxyHandler({})).open(url, body, timeout=SECONDS) as response:
        return response.read().decode()


def done(member: Member, action: str) -> list[str]:
    """The sentences of one kind in the member's report."""
    return [
        row["reason"]
        for row in json.loads(fetch(member.client_url + "/pyetcd/autopilot/actions"))["actions"]
        if row["action"] == action
    ]


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """Three members whose disks can be made slow. Each test leaves them healthy."""
    directory = tmp_path_factory.mktemp("autopilot")
    source, library = Path(__file__).with_name("slow_syncs.c"), directory / "slow_syncs.so"
    subprocess.run(["cc", "-shared", "-fPIC", "-o", library, source], check=True)
    cluster = Cluster(directory, [OURS] * 3, autopilot=True, quota_backend_bytes=QUOTA_BYTES)
    for member in cluster.members:
        member.variables["LD_PRELOAD"] = str(library)
    with cluster:
        yield cluster


def test_a_key_is_rewritten_until_its_history_has_passed_the_quota_three_times(cluster: Cluster) -> None:
    leader, follower = cluster.leader(), cluster.follower()
    with writing(follower):
        for _ in range(3 * QUOTA_BYTES // len(VALUE)):
            until(lambda: not refusal(leader, b"hot"), "a rewrite")
    compactions = sum(
        float(re.findall(r'actions_total\{action="compact"\} (.+)', fetch(member.client_url + "/metrics"))[0])
        for member in cluster.members
    )
    assert compactions >= 3
    assert all(member.client.status().dbSize <= QUOTA_BYTES for member in cluster.members)


def test_only_the_writer_that_keeps_creating_keys_is_refused(cluster: Cluster) -> None:
    greedy, other = cluster.members[:2]
    keys = (b"/junk/%06d" % number for number in count())
    greedy.client.put(b"/junk/status", b"1")
    raised = sum(member.log.read_text().count("raising alarm") for member in cluster.members)
    with writing(greedy):
        for member in (greedy, other):
            refused = 0
            while refused < 100:
                refused = refused + 1 if refusal(member, next(keys), VALUE[:20_000]) == NO_SPACE else 0
                time.sleep(0.01 * bool(refused))
            assert any('prefix "/junk/' in sentence for sentence in done(member, "refuse"))
        assert refusal(greedy, b"/junk/status", b"22") == ""
    assert sum(member.log.read_text().count("raising alarm") for member in cluster.members) == raised
    assert not greedy.client.ask("Maintenance/Alarm", AlarmRequest(), AlarmResponse).alarms
    request = DeleteRangeRequest(key=b"/junk/", range_end=b"/junk0")
    assert greedy.client.ask("KV/DeleteRange", request, DeleteRangeResponse).deleted > 300
    until(lambda: not refusal(greedy, b"/junk/again"), "room", SECONDS)


def test_an_id_request_that_the_member_does_not_confirm_removes_nobody(cluster: Cluster) -> None:
    follower = cluster.follower()
    ids = {each.ID for each in follower.client.members().members}
    applicant = Applicant(follower.name, (follower.peer_url,))
    assert "upgrade that member" in fetch(
        cluster.leader().peer_url + ID_REQUEST, IdRequest(applicant, "earlier version").encoded()
    )
    cluster_id = follower.client.status().header.cluster_id
    id_request = IdRequest(
        applicant._replace(lost_id=cluster.id_of(follower), cluster_id=cluster_id), "outdated"
    ).encoded()
    until(
        lambda: "does not reach" in fetch(cluster.leader().peer_url + ID_REQUEST, id_request),
        "a refusal",
        SECONDS,
    )
    assert {each.ID for each in follower.client.members().members} == ids


def damage_page(member: Member) -> None:
    database = member.data / "member/snap/db"
    database.write_bytes(database.read_bytes().replace(b"the precious value", b"the damaged value!"))


@pytest.mark.parametrize(("place", "mishap"), [(0, "deleted"), (1, "damaged"), (2, "rolled back")])
def test_a_member_heals_itself(cluster: Cluster, place: int, mishap: str, tmp_path: Path) -> None:
    member = cluster.members[place]
    witness, old_id = cluster.others(member)[0], cluster.id_of(member)
    cluster.move_leader(witness)
    with writing(witness):
        if mishap == "rolled back":
            member.kill()
            shutil.copytree(member.data, tmp_path / "image")
            cluster.restart(member)
        member.client.put(b"precious", b"the precious value")
        member.stop()
        if mishap == "damaged":
            damage_page(member)
        else:
            shutil.rmtree(member.data)
        if mishap == "rolled back":
            shutil.copytree(tmp_path / "image", member.data)
        cluster.begin_restart(member)
        is_healed(cluster, member, old_id, witness)
    assert member.client.get(b"precious") == b"the precious value"
    kept = [path.read_bytes() for path in member.data.glob("member.aside-*/snap/db")]
    assert [b"the damaged value!" in each for each in kept] == {"deleted": [], "damaged": [True]}.get(
        mishap, [False]
    )
    assert len(done(member, "join")) == 1


def test_the_leadership_leaves_a_disk_whose_syncs_take_300_ms(cluster: Cluster) -> None:
    leader, follower = cluster.leader(), cluster.follower()
    assert leader.process is not None
    with writing(follower):
        (switch := cluster.directory / f"slow-{leader.process.pid}").touch()
        until(lambda: bool(done(leader, "move-leader")), "a move", SECONDS)
        assert cluster.leader() is not leader
    switch.unlink()


def test_a_cluster_whose_alarm_nospace_is_raised_gets_out_of_it(start: Start) -> None:
    cluster = start([OURS], 3, quota_backend_bytes=QUOTA_BYTES // 4, unsafe_no_fsync=True)
    raiser = cluster.members[0]
    raiser.client.put(b"precious", b"the precious value")
    until(lambda: refusal(raiser, b"hot") == NO_SPACE, "a full database", SECONDS)
    until(lambda: refusal(cluster.members[1], b"small", b"") == NO_SPACE, "the alarm")
    for member in cluster.members:
        member.kill()
        member.flags["autopilot"] = "true"
    for member in cluster.members:
        cluster.begin_restart(member)
    for member in cluster.members:
        member.wait_ready()
    seconds = min(GAP_SECONDS, SECONDS)
    until(lambda: not any(refusal(member, b"hot") for member in cluster.members), "room", seconds)
    for action in ("compact", "defragment", "disarm"):
        assert any(done(member, action) for member in cluster.members), action
    assert raiser.client.get(b"precious") == b"the precious value"


def test_among_go_members_it_names_the_command_and_then_goes_on_by_itself(start: Start) -> None:
    cluster = start([GO, GO, OURS], 3, unsafe_no_fsync=True)
    go, _, member = cluster.members
    old_id = cluster.id_of(member)
    go.client.put(b"precious", b"the precious value")
    member.stop()
    shutil.rmtree(member.data)
    member.flags["autopilot"] = "true"
    cluster.begin_restart(member)
    command = "etcdctl member replace m3"
    until(lambda: f"runs the autopilot; run {command}" in member.log.read_text(), "its advice", SECONDS)
    assert (
        shell(cluster, f"ETCDCTL_ENDPOINTS={go.client_url} ETCDCTL_COMMAND_TIMEOUT=5s {command}").returncode
        == 0
    )
    is_healed(cluster, member, old_id, go)
    assert member.client.get(b"precious") == b"the precious value"


def test_healing_needs_no_user_and_works_over_tls_beside_a_go_leader(tmp_path: Path) -> None:
    authority = Authority(tmp_path / "authority")
    cert, key = authority.issue("member", ["127.0.0.1"])
    flags = {"cert_file": cert, "key_file": key, "trusted_ca_file": authority.ca, "client_cert_auth": True}
    cluster = Secured(
        tmp_path, [GO, OURS, OURS], bcrypt_cost=4, **{f"peer_{name}": flags[name] for name in flags}
    )
    go, _, member = cluster.members
    for each in cluster.others(go):
        each.flags |= {"autopilot": "true", "wal-dir": str(tmp_path / f"{each.name}.wal")}
    with cluster:
        cluster.move_leader(go)
        old_id = cluster.id_of(member)
        with pyetcd.connect(go.client_url) as client:
            client.put("key", "value")
            client.auth.add_user("root", "secret")
            client.auth.grant_role("root", "root")
            client.auth.enable()
        member.stop()
        shutil.rmtree(member.data)  # the log is left
        (tmp_path / f"{member.name}.wal" / f"{0:016x}-{0:016x}.wal").write_bytes(b"not a log" * 1000)
        cluster.begin_restart(member)
        with pyetcd.connect(go.client_url, user="root", password="secret") as client:

            def votes() -> bool:
                listed = [each for each in client.cluster.members() if each.name == member.name]
                return any(each.id != old_id and not each.is_learner for each in listed)

            until(votes, "a new voter", SECONDS)
        with pyetcd.connect(member.client_url, user="root", password="secret") as client:
            assert client.get("key").value == b"value"
        [kept] = (tmp_path / f"{member.name}.wal").glob("*.wal.aside-*")
        assert kept.read_bytes().startswith(b"not a log")


def test_a_learner_that_exceeds_its_quota_raises_the_alarm_only_once_it_votes(start: Start) -> None:
    cluster = start([OURS], 1, unsafe_no_fsync=True)
    [voter] = cluster.members
    voter.client.put(b"large", VALUE)  # the learner applies this before it knows that it is one
    learner = cluster.announce(OURS, learner=True)
    learner.flags |= {"autopilot": "true", "quota-backend-bytes": str(len(VALUE))}
    voter.client.put(b"large", VALUE)
    cluster.join(learner)  # an alarm of its own would be proposed as it applies those puts
    assert not learner.output.has("raising alarm")
    assert refusal(voter, b"large") == ""
    cluster.promote(learner)
    until(lambda: refusal(voter, b"large") == NO_SPACE, "the alarm")
