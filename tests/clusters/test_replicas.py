"""A replica serves as a follower does, stays a learner, and harms the voters with none of its faults."""

from __future__ import annotations

import json
import shutil
import threading
from urllib.error import HTTPError
from urllib.request import ProxyHandler, build_opener

import grpc
import pytest

import pyetcd
from pyetcd.proto.rpc_pb2 import (
    NOSPACE,
    AlarmRequest,
    AlarmResponse,
    WatchCreateRequest,
    WatchRequest,
    WatchResponse,
)
from pyetcd.tools.doctor import Finding, examine
from tests.clusters.cluster import Cluster, until
from tests.clusters.conditions import hang_disk, preload
from tests.clusters.conftest import Start
from tests.clusters.examining import report_on, shell
from tests.clusters.members import Member
from tests.clusters.programs import GO, OURS
from tests.clusters.proxies import State
from tests.support.clusters.autopilot import SECONDS, is_healed, refusal
from tests.support.clusters.corruption import (
    alarms,
    changed_behind_its_back,
    compact_everywhere,
    hashes_computed,
)
from tests.support.clusters.replicas import add_replica

QUICK = {"unsafe_no_fsync": True, "strict_reconfig_check": False, "bcrypt_cost": 4, "max_learners": 2}
PROMOTED = "this replica has been promoted, and serves as a voter"


def http(member: Member, path: str, body: object = None, token: str = "") -> tuple[int, str]:
    opener = build_opener(ProxyHandler({}))
    opener.addheaders = [("Authorization", token)] if token else []
    try:
        with opener.open(member.client_url + path, body and json.dumps(body).encode(), SECONDS) as response:
            return response.status, response.read().decode()
    except HTTPError as error:
        with error:
            return error.code, error.read().decode()


def roles(witness: Member) -> dict[str, bool]:
    """Return for each member's name whether it is a learner."""
    return {each.name: each.isLearner for each in witness.client.members().members}


def told(cluster: Cluster, words: str) -> Finding:
    """Wait until the doctor reports a problem with these words, and return it."""
    found: list[Finding] = []

    def is_told() -> bool:
        found[:] = [each for each in report_on(cluster).findings if words in each.summary]
        return bool(found)

    until(is_told, f"a finding with {words!r}", SECONDS)
    return found[0]


@pytest.mark.parametrize("kind", [GO, OURS])
def test_a_replica_serves_what_a_follower_serves(start: Start, kind: str) -> None:
    cluster = start([kind], 1, **QUICK)
    [voter] = cluster.members
    replica = add_replica(cluster)
    assert roles(replica) == {"m1": False, "replica:m2": True}
    with pyetcd.connect(replica.client_url) as client:
        client.auth.add_user("root", "secret")
        client.auth.grant_role("root", "root")
        client.auth.add_user("app", "secret")
        client.auth.add_role("app")
        client.auth.grant_permission("app", "readwrite", "app/", prefix=True)
        client.auth.grant_role("app", "app")
        client.auth.enable()
    with (
        pyetcd.connect(voter.client_url, user="root:secret", timeout=SECONDS) as root,
        pyetcd.connect(replica.client_url, user="app:secret", timeout=SECONDS) as app,
    ):
        with app.watch("app/", prefix=True) as events:
            root.put("app/key", "from the voter")
            assert app.get_text("app/key") == "from the voter"
            assert next(iter(events)).value == b"from the voter"
        lease = app.leases.grant(600)
        app.put("app/leased", "from the replica", lease=lease)
        assert root.get_text("app/leased") == "from the replica"
        assert app.leases.renew(lease) == 600
        assert app.leases.info(lease, keys=True).keys == [b"app/leased"]
        with app.lock("app/lock"):
            assert root.count("app/lock") == 1
        status, text = http(replica, "/v3/kv/range", {"key": "YXBwL2tleQ=="}, app.auth.token())
        assert (status, json.loads(text)["count"]) == (200, "1")
        assert [http(replica, path)[0] for path in ("/health", "/livez", "/readyz")] == [200] * 3

        root.auth.revoke_role("app", "app")
        with pytest.raises(pyetcd.PermissionDenied):
            app.get("app/key")

    with pyetcd.connect(replica.client_url, user="root:secret", timeout=SECONDS) as client:
        report = examine(client, seconds=0.1)
    assert not report.findings
    assert "replica:m2 is a replica." in [note.summary for note in report.notes]
    assert "promote" not in str(report)
    top = shell(cluster, "ETCDCTL_USER=root:secret etcdctl top --once").stdout
    assert any(line.startswith("replica:m2") and " replica " in line for line in top.splitlines())


def test_without_the_flag_a_learner_serves_as_little_as_before(start: Start) -> None:
    learner = start([OURS], 1, **QUICK).add(OURS, learner=True)
    assert refusal(learner, b"key") == "etcdserver: rpc not supported for learner"
    assert http(learner, "/readyz")[0] == 503


@pytest.mark.parametrize("kind", [GO, OURS])
def test_a_replica_that_is_cut_off_is_stranded_and_confirms_no_read(start: Start, kind: str) -> None:
    cluster = start([kind], 1, proxied=True, **QUICK)
    [voter] = cluster.members
    replica = add_replica(cluster)
    replica.client.put(b"key", b"old")
    ended = threading.Event()

    def requests() -> object:
        yield WatchRequest(create_request=WatchCreateRequest(key=b"key"))
        ended.wait()

    watch = replica.client.stream("Watch/Watch", requests(), WatchResponse, SECONDS, (("hasleader", "true"),))
    assert next(watch).created
    cluster.isolate(replica, State.STALLED)
    voter.client.put(b"key", b"new")
    with pytest.raises(grpc.RpcError):
        replica.client.get(b"key", seconds=1)
    with pytest.raises(grpc.RpcError, match="no leader"):
        next(watch)
    ended.set()
    assert replica.output.wait("this member is stranded")
    assert replica.client.status().leader == 0
    assert http(replica, "/health") == (503, '{"health":"false","reason":"RAFT NO LEADER"}\n')
    assert replica.client.get(b"key", serializable=True) == b"old"
    assert "knows no leader" in told(cluster, "The replica replica:m2 does not serve.").evidence[0]

    replica.stop()
    cluster.begin_restart(replica)
    assert replica.output.wait("failed to publish local member", SECONDS)
    with pytest.raises(grpc.RpcError):
        replica.client.get(b"key", serializable=True, seconds=1)
    cluster.heal()
    replica.wait_ready()
    assert replica.client.get(b"key", serializable=True) == b"new"


def test_no_write_waits_for_replicas_that_outnumber_the_voters(start: Start) -> None:
    cluster = start([OURS], 1, **QUICK)
    [voter] = cluster.members
    frozen = add_replica(cluster)
    hung = cluster.announce(OURS, learner=True)
    hung.flags["replica"] = "true"
    preload(hung, "hanging_syncs")
    cluster.join(hung)
    frozen.freeze()
    hang_disk(hung)
    for number in range(100):  # more than the window of one follower
        voter.client.put(b"%d" % number, bytes(1_000_000))
    assert voter.client.get(b"99")


def test_a_replica_obeys_alarms_and_raises_none_for_its_own_quota(start: Start) -> None:
    cluster = start([GO], 1, **QUICK)
    [go] = cluster.members
    replica = add_replica(cluster, quota_backend_bytes=200_000)
    for member in (go, replica) * 3:
        member.client.put(b"key", bytes(200_000))
    assert replica.output.wait("this replica's database exceeds its quota")
    replica.stop()
    go.client.put(b"key", bytes(200_000))
    cluster.restart(replica)
    replica.client.put(b"key", b"value")
    assert alarms(go) == []
    assert told(cluster, "exceeds its quota").severity == "warning"
    assert report_on(cluster).state == "warning"

    raising = AlarmRequest(action=AlarmRequest.ACTIVATE, memberID=cluster.id_of(go), alarm=NOSPACE)
    go.client.ask("Maintenance/Alarm", raising, AlarmResponse)
    assert refusal(replica, b"key") == "etcdserver: mvcc: database space exceeded"
    assert "ALARM NOSPACE" in http(replica, "/health")[1]


def test_a_replica_that_differs_withholds_its_hashes_from_a_go_leader(start: Start) -> None:
    cluster = start([GO], 1, corrupt_check_time="300ms", **QUICK)
    [go] = cluster.members
    go.client.put(b"first", b"value")
    replica = add_replica(cluster)
    replica.stop()
    changed_behind_its_back(replica)
    cluster.restart(replica)
    asked = replica.log.read_text().count("a replica withholds its hashes")
    until(
        lambda: replica.log.read_text().count("a replica withholds") > asked + 1, "two checks by the leader"
    )
    assert alarms(go) == []
    assert told(cluster, "differs").summary == "The data of replica:m2 differs from the majority's."


def test_a_replica_stops_if_the_hashes_that_go_has_cached_outvote_it(start: Start) -> None:
    cluster = start([GO], 3, **QUICK)
    go = cluster.leader()
    go.client.put(b"first", b"value")
    replica = add_replica(cluster, compact_hash_check_time="200ms", corrupt_check_time="200ms")
    replica.stop()
    changed_behind_its_back(replica)
    cluster.restart(replica)
    with pyetcd.connect(go.client_url) as client:
        compact_everywhere(cluster, lambda: client.compact(client.put("tick", "tock").revision))
        client.compact(client.put("tick", "tock").revision)
    assert replica.wait_end(SECONDS) == 1
    assert replica.output.has("a quorum agrees on other data")
    assert alarms(go) == []
    assert [hashes_computed(member) for member in cluster.others(replica)] == [0, 0, 0]


def test_a_replica_that_differs_from_our_voters_does_not_start(start: Start) -> None:
    cluster = start([OURS], 1, **QUICK)
    [voter] = cluster.members
    voter.client.put(b"first", b"value")
    replica = add_replica(cluster)
    replica.stop()
    changed_behind_its_back(replica)
    cluster.begin_restart(replica)
    assert replica.wait_end(SECONDS) == 1
    assert replica.output.has("found data inconsistency with peers")
    assert alarms(voter) == []
    assert "cluster's version" in told(cluster, "is absent").summary


def test_a_leader_promotes_a_learner_but_not_the_replica_beside_it(start: Start) -> None:
    cluster = start([OURS], 1, auto_promote_learners=True, **QUICK)
    add_replica(cluster)
    learner = cluster.add(OURS, learner=True)
    until(lambda: not learner.client.status().isLearner, "the promotion")
    assert roles(learner) == {"m1": False, "replica:m2": True, "m3": False}


def test_the_autopilot_heals_a_replica_as_a_replica_and_a_voter_beside_it(start: Start) -> None:
    cluster = start([OURS], 3, autopilot=True, **QUICK)
    witness, victim, _ = cluster.members
    witness.client.put(b"key", b"value")
    replica = add_replica(cluster)
    for member in replica, victim:
        old_id = cluster.id_of(member)
        member.kill()
        shutil.rmtree(member.data)
        cluster.restart(member)
        assert cluster.id_of(member) != old_id
    is_healed(cluster, victim, old_id, witness)
    assert roles(witness) == {"m1": False, "m2": False, "m3": False, "replica:m4": True}
    assert replica.client.get(b"key") == b"value"


def test_a_promoted_replica_serves_and_restarts_as_a_voter_and_says_so(start: Start) -> None:
    cluster = start([GO], 1, **QUICK)
    [go] = cluster.members
    replica = add_replica(cluster, quota_backend_bytes=1_000_000)
    cluster.promote(replica)
    assert replica.output.wait(PROMOTED)
    replica.stop()
    cluster.restart(replica)
    assert replica.output.wait(PROMOTED)
    cluster.move_leader(replica)
    assert told(cluster, "was promoted").summary.startswith("replica:m2 ")
    until(lambda: refusal(replica, b"key"), "its quota")
    until(lambda: [alarm.memberID for alarm in alarms(go)] == [cluster.id_of(replica)], "its alarm")


def test_the_doctor_warns_if_a_go_voter_has_no_room_beside_the_replica(start: Start) -> None:
    cluster = start([GO], 1, unsafe_no_fsync=True)
    add_replica(cluster, max_learners=2)
    assert told(cluster, "no room").evidence == ("learners that stay: replica:m2", "m1 allows 1 learner")


def test_member_replace_brings_a_replica_back_as_one(start: Start) -> None:
    cluster = start([GO], 1, **QUICK)
    replica = add_replica(cluster)
    old_id = cluster.id_of(replica)
    replica.kill()
    told(cluster, "is absent")
    [voter, _] = cluster.members

    def start_again() -> None:
        until(lambda: "" in roles(voter), "the new learner", SECONDS)
        cluster.join(replica)

    starter = threading.Thread(target=start_again)
    starter.start()
    done = shell(cluster, f"etcdctl member replace m2 --data-dir {replica.data}")
    starter.join()
    assert "--replica --initial-cluster-state existing" in done.stdout
    assert done.stdout.splitlines()[-1] == "5/5 m2 stays a learner."
    assert roles(replica) == {"m1": False, "replica:m2": True}
    assert cluster.id_of(replica) != old_id


def test_a_member_that_was_added_as_a_voter_refuses_the_flag(start: Start) -> None:
    cluster = start([GO], 1, **QUICK)
    added = cluster.announce(OURS)
    added.flags["replica"] = "true"
    added.begin(cluster.initial(), "new")  # the flag implies `existing`
    assert added.wait_end() == 1
    assert added.output.has("was added as a voter, and --replica is only for a learner")
